//! Members join, leave and rejoin without any record being skipped.

use std::collections::BTreeSet;

use harness::until;
use rdkafka::types::RDKafkaErrorCode;

use super::{
    broker_with,
    consumer::{Event, Member, await_shares, write},
};

const GROUP: &str = "group";

#[test]
fn partitions_are_reassigned_when_members_join_and_leave() {
    let broker = broker_with("t", 4);
    let bootstrap = broker.kafka().to_string();
    write(&bootstrap, "t", (0..40).map(|n| n % 4));
    let first = Member::join(&bootstrap, GROUP, "t", true, &[]);
    await_shares(&[&first], &[4]);
    let second = Member::join(&bootstrap, GROUP, "t", true, &[]);
    await_shares(&[&first, &second], &[2, 2]);
    write(&bootstrap, "t", (0..40).map(|n| n % 4));
    let third = Member::join(&bootstrap, GROUP, "t", true, &[]);
    await_shares(&[&first, &second, &third], &[1, 1, 2]);
    second.leave();
    await_shares(&[&first, &third], &[2, 2]);
    first.leave();
    await_shares(&[&third], &[4]);
    write(&bootstrap, "t", (0..40).map(|n| n % 4));
    let last: BTreeSet<(i32, i64)> =
        (0..4).flat_map(|partition| (20..30).map(move |offset| (partition, offset))).collect();
    until("the remaining member reads all new records", || last.is_subset(&third.read()));
    // Each member resumes from the committed offsets, so only uncommitted records are read again.
    let again = third.read().iter().filter(|(_, offset)| *offset < 10).count();
    assert!(again < 40, "the last member has read all records again");
}

#[test]
fn every_record_is_read_by_one_of_the_members() {
    let broker = broker_with("t", 6);
    let bootstrap = broker.kafka().to_string();
    write(&bootstrap, "t", (0..300).map(|n| n % 6));
    let members: Vec<_> = (0..3).map(|_| Member::join(&bootstrap, GROUP, "t", true, &[])).collect();
    let all: BTreeSet<(i32, i64)> =
        (0..6).flat_map(|partition| (0..50).map(move |offset| (partition, offset))).collect();
    until("every record is read", || {
        let read: BTreeSet<_> = members.iter().flat_map(Member::read).collect();
        read == all
    });
}

#[test]
fn a_cooperative_member_keeps_what_is_not_taken_from_it() {
    let broker = broker_with("t", 4);
    let bootstrap = broker.kafka().to_string();
    let cooperative = [("partition.assignment.strategy", "cooperative-sticky")];
    let first = Member::join(&bootstrap, GROUP, "t", false, &cooperative);
    await_shares(&[&first], &[4]);
    let second = Member::join(&bootstrap, GROUP, "t", false, &cooperative);
    await_shares(&[&first, &second], &[2, 2]);
    let revoked: Vec<_> = first.events().into_iter().filter(|event| matches!(event, Event::Revoked(_))).collect();
    assert_eq!(revoked, [Event::Revoked(second.holds())], "only the reassigned partitions were revoked");
    second.leave();
    await_shares(&[&first], &[4]);
    let revoked = first.events().into_iter().filter(|event| matches!(event, Event::Revoked(_))).count();
    assert_eq!(revoked, 1, "nothing was revoked when the other member left");
}

#[test]
fn a_returning_static_member_causes_no_rebalance() {
    let broker = broker_with("t", 4);
    let bootstrap = broker.kafka().to_string();
    let name = |name: &'static str| [("group.instance.id", name)];
    let one = Member::join(&bootstrap, GROUP, "t", false, &name("one"));
    let two = Member::join(&bootstrap, GROUP, "t", false, &name("two"));
    await_shares(&[&one, &two], &[2, 2]);
    let (held, events) = (two.holds(), one.events());
    // A static member does not send LeaveGroup when it closes.
    two.leave();
    let two = Member::join(&bootstrap, GROUP, "t", false, &name("two"));
    until("the member has its previous assignment", || two.holds() == held);
    assert_eq!(one.events(), events, "the other member saw no rebalance");
    // A second one of the same name takes its place.
    let impostor = Member::join(&bootstrap, GROUP, "t", false, &name("two"));
    until("the new member has the old one's assignment", || impostor.holds() == held);
    until("the other is fenced", || two.events().contains(&Event::Fatal(RDKafkaErrorCode::FencedInstanceId)));
    assert_eq!(one.events(), events, "the first member saw no rebalance");
}
