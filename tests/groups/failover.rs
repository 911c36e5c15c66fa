//! Three brokers: the one that coordinates a group is killed, and the group continues.

use std::collections::{BTreeMap, BTreeSet};

use harness::{
    requests::{create_request, metadata_request, text},
    until,
    wait::{TIMEOUT, eventually},
};
use kafka_protocol::messages::FindCoordinatorRequest;

use super::{
    consumer::{CONSUMER_PROTOCOL, Event, Member, await_shares, write},
    raw::Group,
    setup::for_groups,
};
use crate::brokers::ThreeBrokers;

/// Starts three brokers with the settings of this suite.
pub fn start() -> ThreeBrokers {
    ThreeBrokers::start_with(|_, options| for_groups(options))
}

impl ThreeBrokers {
    /// The id of a group's coordinator according to the running brokers.
    pub(super) fn coordinator(&self, group: &str) -> usize {
        eventually("the group has a coordinator", TIMEOUT, || {
            let request = FindCoordinatorRequest::default().with_key(text(group));
            let found = self.all_running().next()?.connect().ask(&request, 3);
            let id = usize::try_from(found.node_id.0).ok()?;
            (found.error_code == 0 && self.running(id).is_some()).then_some(id)
        })
    }
}

pub fn create(three: &ThreeBrokers, topic: &str, partitions: i32) {
    let request = create_request(topic, partitions, 3, &[]);
    eventually("the topic is created", TIMEOUT, || {
        let created = three.all_running().next()?.connect().ask(&request, 7);
        matches!(created.topics[0].error_code, 0 | 36).then_some(())
    });
}

/// The highest offset of each partition that was acknowledged to any of them.
pub fn acknowledged(members: &[&Member]) -> BTreeMap<i32, i64> {
    let mut last: BTreeMap<i32, i64> = BTreeMap::new();
    for event in members.iter().flat_map(|member| member.events()) {
        if let Event::Committed(offsets) = event {
            for (partition, offset) in offsets {
                let known = last.entry(partition).or_default();
                *known = (*known).max(offset);
            }
        }
    }
    last
}

#[test]
fn a_group_continues_when_its_coordinator_is_killed_and_no_offset_goes_back() {
    continues(&[]);
}

#[test]
fn a_consumer_group_continues_when_its_coordinator_is_killed_and_no_offset_goes_back() {
    continues(&[CONSUMER_PROTOCOL]);
}

fn continues(settings: &[(&str, &str)]) {
    let mut three = start();
    create(&three, "t", 4);
    let bootstrap = three.bootstrap();
    let each = 30;
    write(&bootstrap, "t", (0..4 * each).map(|n| (n % 4) as i32));
    let members: Vec<_> = (0..2).map(|_| Member::join(&bootstrap, "group", "t", true, settings)).collect();
    let both: Vec<_> = members.iter().collect();
    await_shares(&both, &[2, 2]);
    for round in 1..=2_i64 {
        until("something is committed", || acknowledged(&both).values().sum::<i64>() > (round - 1) * 4 * each);
        let coordinator = three.coordinator("group");
        three.kill(coordinator);
        let before = acknowledged(&both);
        write(&bootstrap, "t", (0..4 * each).map(|n| (n % 4) as i32));
        let end = (round + 1) * each;
        let all: BTreeSet<_> = (0..4).flat_map(|partition| (0..end).map(move |offset| (partition, offset))).collect();
        eventually("all records are read", 2 * TIMEOUT, || {
            let read: BTreeSet<_> = both.iter().flat_map(|member| member.read()).collect();
            all.is_subset(&read).then_some(())
        });
        eventually("all offsets are committed again", 2 * TIMEOUT, || {
            let last = acknowledged(&both);
            (0..4).all(|partition| last.get(&partition) == Some(&end)).then_some(())
        });
        let now = three.coordinator("group");
        assert_ne!(now, coordinator, "another broker coordinates it");
        let committed = Group::of(three.broker(now), "group").committed("t", 4);
        for (partition, offset) in before {
            assert!(committed[partition as usize] >= offset, "partition {partition}: {committed:?} below {offset}");
        }
        assert_eq!(committed, [end; 4]);
        three.start_again(&[coordinator]);
    }
}

#[test]
fn the_offsets_topic_is_created_on_demand_with_three_replicas() {
    let three = start();
    let request = metadata_request("__consumer_offsets");
    let mut connection = three.all_running().next().unwrap().connect();
    assert_eq!(connection.ask(&request, 9).topics[0].error_code, 3, "the topic was not needed yet");
    three.coordinator("group");
    let topic = eventually("the topic exists", TIMEOUT, || {
        let topic = connection.ask(&request, 9).topics.remove(0);
        (topic.error_code == 0 && topic.partitions.iter().all(|one| one.leader_id.0 > 0)).then_some(topic)
    });
    assert_eq!((topic.is_internal, topic.partitions.len()), (true, 8));
    assert!(topic.partitions.iter().all(|partition| partition.replica_nodes.len() == 3), "{topic:?}");
    // All brokers must name the same coordinator, once leaders have stopped moving.
    let keys: Vec<_> = (0..40).map(|n| text(&format!("group-{n}"))).collect();
    let request = FindCoordinatorRequest::default().with_coordinator_keys(keys);
    until("all brokers agree on the coordinators", || {
        let reported = three.all_running().map(|broker| broker.connect().ask(&request, 4).coordinators);
        let reported: Vec<_> =
            reported.map(|all| all.iter().map(|one| (one.error_code, one.node_id.0)).collect()).collect();
        let all_led = |one: &Vec<(i16, i32)>| one.iter().all(|(code, id)| *code == 0 && *id > 0);
        reported.iter().all(all_led) && reported.windows(2).all(|two| two[0] == two[1])
    });
}
