//! Tests the consumer protocol, and groups with members of both protocols.

use std::collections::BTreeSet;

use harness::{Broker, requests::text, until};
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, GroupId, IncrementalAlterConfigsRequest, TopicName, UpdateFeaturesRequest,
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    update_features_request::FeatureUpdateKey,
};

use super::{
    broker_with,
    consumer::{CONSUMER_PROTOCOL, Event, Member, await_shares, write},
    create, options,
    raw::Group,
};

const GROUP: &str = "group";
const NEW: &[(&str, &str)] = &[CONSUMER_PROTOCOL];
const OLD: &[(&str, &str)] = &[("partition.assignment.strategy", "cooperative-sticky")];

/// The group's type according to `tidemark group list`.
fn group_type(broker: &Broker) -> String {
    crate::program::cli(broker, "group list --json").json()["type"].as_str().unwrap().to_owned()
}

/// A member's first heartbeat.
fn joins(member_id: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_member_id(text(member_id))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![TopicName(text("t"))]))
        .with_topic_partitions(Some(Vec::new()))
}

fn records(partitions: i32, offsets: std::ops::Range<i64>) -> BTreeSet<(i32, i64)> {
    (0..partitions).flat_map(|partition| offsets.clone().map(move |offset| (partition, offset))).collect()
}

#[test]
fn members_come_and_go_and_keep_what_is_not_taken_from_them() {
    let broker = broker_with("t", 4);
    let bootstrap = broker.kafka().to_string();
    write(&bootstrap, "t", (0..40).map(|n| n % 4));
    let first = Member::join(&bootstrap, GROUP, "t", true, NEW);
    await_shares(&[&first], &[4]);
    let second = Member::join(&bootstrap, GROUP, "t", true, NEW);
    await_shares(&[&first, &second], &[2, 2]);
    let revoked: Vec<_> = first.events().into_iter().filter(|event| matches!(event, Event::Revoked(_))).collect();
    assert_eq!(revoked, [Event::Revoked(second.holds())], "only the reassigned partitions were revoked");
    assert_eq!(group_type(&broker), "consumer");
    write(&bootstrap, "t", (0..40).map(|n| n % 4));
    let both = [&first, &second];
    until("every record is read", || {
        let read: BTreeSet<_> = both.iter().flat_map(|member| member.read()).collect();
        read == records(4, 0..20)
    });
    second.leave();
    await_shares(&[&first], &[4]);
    first.leave();
    let mut group = Group::of(&broker, GROUP);
    assert_eq!(group.committed("t", 4), [20; 4]);
    let late = Member::join(&bootstrap, GROUP, "t", true, NEW);
    await_shares(&[&late], &[4]);
    write(&bootstrap, "t", 0..4);
    until("the member resumes at the group's offsets", || late.read() == records(4, 20..21));
}

#[test]
fn the_partitions_of_a_dead_member_are_reassigned() {
    let options = options().set("group.consumer.min.session.timeout.ms", "100");
    let broker = options.set("group.consumer.session.timeout.ms", "5000").start();
    create(&broker, "t", 4);
    let joined = Group::of(&broker, GROUP).connection.ask(&joins("dies"), 1);
    let held: usize = joined.assignment.expect("all").topic_partitions.iter().map(|topic| topic.partitions.len()).sum();
    assert_eq!(held, 4);
    let other = Member::join(&broker.kafka().to_string(), GROUP, "t", false, NEW);
    await_shares(&[&other], &[4]);
}

#[test]
fn a_returning_static_member_keeps_its_assignment() {
    let broker = broker_with("t", 4);
    let bootstrap = broker.kafka().to_string();
    let name = |name: &'static str| [CONSUMER_PROTOCOL, ("group.instance.id", name)];
    let one = Member::join(&bootstrap, GROUP, "t", false, &name("one"));
    let two = Member::join(&bootstrap, GROUP, "t", false, &name("two"));
    await_shares(&[&one, &two], &[2, 2]);
    let (held, events) = (two.holds(), one.events());
    two.leave();
    let two = Member::join(&bootstrap, GROUP, "t", false, &name("two"));
    until("the member has its previous assignment", || two.holds() == held);
    assert_eq!(one.events(), events, "the other member saw no rebalance");
}

#[test]
fn topics_are_found_by_a_regular_expression_and_read_as_they_come() {
    let broker = broker_with("orders-eu", 1);
    let bootstrap = broker.kafka().to_string();
    create(&broker, "payments", 1);
    let member = Member::join(&bootstrap, GROUP, "^orders-.*", false, NEW);
    write(&bootstrap, "orders-eu", 0..1);
    until("the topic is read", || member.read().len() == 1);
    create(&broker, "orders-us", 2);
    write(&bootstrap, "orders-us", 1..2);
    until("a new topic is read", || member.read().contains(&(1, 0)));
    assert_eq!(member.holds(), BTreeSet::from([0, 1]));
}

#[test]
fn a_group_goes_from_one_protocol_to_the_other_and_back_while_it_reads() {
    let broker = broker_with("t", 4);
    let bootstrap = broker.kafka().to_string();
    write(&bootstrap, "t", (0..40).map(|n| n % 4));
    let old = Member::join(&bootstrap, GROUP, "t", true, OLD);
    await_shares(&[&old], &[4]);
    assert_eq!(group_type(&broker), "classic");
    let new = Member::join(&bootstrap, GROUP, "t", true, NEW);
    await_shares(&[&old, &new], &[2, 2]);
    assert_eq!(group_type(&broker), "consumer");
    write(&bootstrap, "t", (0..40).map(|n| n % 4));
    let second_old = Member::join(&bootstrap, GROUP, "t", true, OLD);
    await_shares(&[&old, &new, &second_old], &[1, 1, 2]);
    let mut seen = BTreeSet::new();
    until("every record is read", || {
        seen.extend([&old, &new, &second_old].into_iter().flat_map(Member::read));
        seen == records(4, 0..20)
    });
    new.leave();
    await_shares(&[&old, &second_old], &[2, 2]);
    assert_eq!(group_type(&broker), "classic");
    write(&bootstrap, "t", (0..40).map(|n| n % 4));
    until("every record is read", || {
        seen.extend([&old, &second_old].into_iter().flat_map(Member::read));
        seen == records(4, 0..30)
    });
}

#[test]
fn a_group_uses_its_own_settings() {
    // Without the group's override, the session would outlast the test.
    let options = options().set("group.consumer.min.session.timeout.ms", "100");
    let options = options.set("group.consumer.max.session.timeout.ms", "600000");
    let broker = options.set("group.consumer.session.timeout.ms", "600000").start();
    create(&broker, "t", 4);
    let mut group = Group::of(&broker, GROUP);
    let mut set = |settings: &[(&str, &str)]| {
        let config =
            |(key, value): &(&str, &str)| AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(32)
            .with_resource_name(text(GROUP))
            .with_configs(settings.iter().map(config).collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        group.connection.ask(&request, 1).responses[0].error_code
    };
    assert_eq!(set(&[("consumer.session.timeout.ms", "50")]), 40, "the value is below the broker's minimum");
    assert_eq!(set(&[("consumer.session.timeout.ms", "150")]), 40, "the value is below the heartbeat interval");
    assert_eq!(set(&[("consumer.session.timeout.ms", "3000"), ("consumer.heartbeat.interval.ms", "300")]), 0);
    let joined = group.connection.ask(&joins("dies"), 1);
    assert_eq!((joined.error_code, joined.heartbeat_interval_ms), (0, 300));
    let other = Member::join(&broker.kafka().to_string(), GROUP, "t", false, NEW);
    await_shares(&[&other], &[4]);
}

#[test]
fn a_cluster_without_the_feature_has_no_consumer_groups() {
    let broker = broker_with("t", 1);
    let set = |broker: &Broker, level, upgrade_type| {
        let update = FeatureUpdateKey::default()
            .with_feature(text("group.version"))
            .with_max_version_level(level)
            .with_upgrade_type(upgrade_type);
        let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]).with_timeout_ms(30_000);
        assert_eq!(broker.connect().ask(&request, 1).error_code, 0);
    };
    let join = |broker: &Broker| Group::of(broker, GROUP).connection.ask(&joins("m"), 1).error_code;
    assert_eq!(join(&broker), 0);
    set(&broker, 0, 2);
    assert_eq!(join(&broker), 35);
    let broker = broker.restart();
    assert_eq!(join(&broker), 35, "the setting persists");
    set(&broker, 1, 1);
    assert_eq!(join(&broker), 0);
}
