//! OffsetCommit, OffsetFetch and OffsetDelete for active, empty and unknown groups.

use bytes::{BufMut, BytesMut};
use harness::requests::text;
use kafka_protocol::messages::{
    GroupId, OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic},
    offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics},
};
use uuid::Uuid;

use super::{
    group_members::{Member, lead},
    producing::create,
};
use crate::peer::Peer;

/// A commit of offsets, each with its topic and partition.
pub fn commit(peer: &Peer, group: &str, member: &Member, offsets: &[(&str, i32, i64)]) -> OffsetCommitRequest {
    let topics = offsets.iter().map(|(topic, partition, offset)| {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(*partition)
            .with_committed_offset(*offset)
            .with_committed_metadata(Some(text("note")));
        OffsetCommitRequestTopic::default().with_name(peer.topic(topic)).with_partitions(vec![partition])
    });
    OffsetCommitRequest::default()
        .with_group_id(GroupId(peer.text(group)))
        .with_generation_id_or_member_epoch(member.generation)
        .with_member_id(text(&member.id))
        .with_group_instance_id(member.instance.map(text))
        .with_topics(topics.collect())
}

/// Fetches the offsets of partitions 0 to 2 of these topics, or of all topics with `None`.
fn fetch(peer: &Peer, group: &str, topics: Option<&[&str]>, version: i16) -> OffsetFetchRequest {
    if version < 8 {
        let topic = |topic: &&str| {
            OffsetFetchRequestTopic::default().with_name(peer.topic(topic)).with_partition_indexes(vec![0, 1, 2])
        };
        let topics = topics.map(|topics| topics.iter().map(topic).collect());
        return OffsetFetchRequest::default().with_group_id(GroupId(peer.text(group))).with_topics(topics);
    }
    let topic = |topic: &&str| {
        OffsetFetchRequestTopics::default().with_name(peer.topic(topic)).with_partition_indexes(vec![0, 1, 2])
    };
    let topics = topics.map(|topics| topics.iter().map(topic).collect());
    let group = OffsetFetchRequestGroup::default().with_group_id(GroupId(peer.text(group))).with_topics(topics);
    OffsetFetchRequest::default().with_groups(vec![group])
}

fn delete(peer: &Peer, group: &str, partitions: &[(&str, i32)]) -> OffsetDeleteRequest {
    let topics = partitions.iter().map(|(topic, partition)| {
        let partition = OffsetDeleteRequestPartition::default().with_partition_index(*partition);
        OffsetDeleteRequestTopic::default().with_name(peer.topic(topic)).with_partitions(vec![partition])
    });
    OffsetDeleteRequest::default().with_group_id(GroupId(peer.text(group))).with_topics(topics.collect())
}

pub fn run(peer: &mut Peer) {
    let id = create(peer, "committed", 3, &[]);
    create(peer, "committed-too", 1, &[]);
    commits(peer);
    fetches(peer);
    by_id(peer, id);
    deletes(peer);
}

/// Sends version 10, which names topics by id. The requests are encoded by hand, because kafka-protocol lacks it.
fn by_id(peer: &mut Peer, id: Uuid) {
    let unknown = Uuid::from_u128(7);
    peer.await_group("by-id");
    let group = peer.text("by-id");
    let begin = |key: i16| {
        let mut out = BytesMut::new();
        out.put_slice(&[0, key as u8, 0, 10, 0, 0, 0, 7, 0xff, 0xff, 0]);
        out
    };
    let string = |out: &mut BytesMut, text: &str| {
        out.put_u8(text.len() as u8 + 1);
        out.put_slice(text.as_bytes());
    };
    let commit = |topics: &[(Uuid, i32, i64)]| {
        let mut out = begin(8);
        string(&mut out, &group);
        out.put_i32(-1);
        string(&mut out, "");
        out.put_u8(0);
        out.put_u8(topics.len() as u8 + 1);
        for (id, partition, offset) in topics {
            out.put_slice(id.as_bytes());
            out.put_u8(2);
            out.put_i32(*partition);
            out.put_i64(*offset);
            out.put_i32(-1);
            string(&mut out, "note");
            out.put_slice(&[0, 0]);
        }
        out.put_u8(0);
        out
    };
    let fetch = |topics: Option<&[Uuid]>| {
        let mut out = begin(9);
        out.put_u8(2);
        string(&mut out, &group);
        out.put_u8(0);
        out.put_i32(-1);
        out.put_u8(topics.map_or(0, |topics| topics.len() as u8 + 1));
        for id in topics.unwrap_or_default() {
            out.put_slice(id.as_bytes());
            out.put_slice(&[3, 0, 0, 0, 0, 0, 0, 0, 2, 0]);
        }
        out.put_slice(&[0, 0, 0]);
        out
    };
    for (case, topics) in [
        ("one", [(id, 0, 5)].as_slice()),
        ("an unknown one", &[(unknown, 0, 5)]),
        ("both and an unknown partition", &[(unknown, 0, 5), (id, 1, 6), (id, 9, 7)]),
        ("none", &[]),
    ] {
        peer.ask_bytes::<OffsetCommitRequest>(&format!("OffsetCommit v10, {case}"), &commit(topics), 10);
    }
    for (case, topics) in [
        ("one", Some([id].as_slice())),
        ("an unknown one", Some([unknown].as_slice())),
        ("both", Some([unknown, id].as_slice())),
        ("none", Some([].as_slice())),
        ("all", None),
    ] {
        peer.ask_bytes::<OffsetFetchRequest>(&format!("OffsetFetch v10, {case}"), &fetch(topics), 10);
    }
}

fn commits(peer: &mut Peer) {
    let outside = Member::outside();
    for version in 2..=9 {
        let group = format!("simple-{version}");
        peer.await_group(&group);
        let offsets = [("committed", 0, 7), ("committed", 9, 8), ("unknown", 0, 9), ("committed-too", 0, 10)];
        let mut request = commit(peer, &group, &outside, &offsets);
        if version < 5 {
            request = request.with_retention_time_ms(60_000);
        }
        if version >= 6 {
            request.topics[0].partitions[0].committed_leader_epoch = peer.epoch(0);
        }
        peer.ask(&format!("OffsetCommit v{version}"), &request, version);
        peer.ask(&format!("OffsetFetch after OffsetCommit v{version}"), &fetch(peer, &group, None, 7), 7);
    }
    for group in ["many", "led", "nobody"] {
        peer.await_group(group);
    }
    let (leader, _) = lead(peer, "led", &Member::new());
    let unknown = Member { id: "stranger".to_owned(), ..leader };
    let later = Member { generation: leader.generation + 1, ..leader.clone() };
    let nameless = Member { id: String::new(), ..leader };
    let out = Member { generation: -1, ..leader.clone() };
    let members = [
        ("a member", &leader),
        ("a stranger", &unknown),
        ("later", &later),
        ("no id", &nameless),
        ("no generation", &out),
        ("nobody", &outside),
    ];
    for (case, member) in members {
        for group in ["led", "nobody"] {
            if group == "nobody" && member.generation < 0 {
                continue;
            }
            for version in [2, 8, 9] {
                let request = commit(peer, group, member, &[("committed", 0, 1)]);
                peer.ask(&format!("OffsetCommit v{version} to {group}, {case}"), &request, version);
            }
        }
    }
    let mut long = commit(peer, "many", &outside, &[("committed", 0, 1), ("committed", 1, 2), ("committed", 2, 3)]);
    for (topic, note) in long.topics.iter_mut().zip([Some("x".repeat(4096)), Some("x".repeat(4097)), None]) {
        topic.partitions[0].committed_metadata = note.as_deref().map(text);
    }
    peer.ask("OffsetCommit, long notes and none", &long, 8);
    peer.ask("OffsetFetch, long notes and none", &fetch(peer, "many", Some(&["committed"]), 8), 8);
    let notes = "€".repeat(4096);
    let partition = commit(peer, "many", &outside, &[("committed", 0, 1)]).topics.remove(0).partitions.remove(0);
    let partition = partition.with_committed_metadata(Some(text(&notes)));
    let mut long = commit(peer, "many", &outside, &[("committed", 0, 1)]);
    long.topics[0].partitions = vec![partition; 90];
    peer.ask("OffsetCommit, more notes than a batch holds", &long, 8);
    let negative = commit(peer, "many", &outside, &[("committed", 0, -5)]);
    peer.ask("OffsetCommit, a negative offset", &negative, 8);
    peer.ask("OffsetFetch, a negative offset", &fetch(peer, "many", Some(&["committed"]), 8), 8);
    peer.ask("OffsetCommit, nothing", &commit(peer, "many", &outside, &[]), 8);
    peer.ask("OffsetCommit, only what is unknown", &commit(peer, "many", &outside, &[("unknown", 0, 1)]), 8);
    let unnamed = commit(peer, "many", &outside, &[("committed", 0, 1)]).with_group_id(GroupId(text("")));
    peer.ask("OffsetCommit, an empty group", &unnamed, 8);
    let twice = commit(peer, "many", &outside, &[("committed", 0, 11), ("committed", 0, 12)]);
    peer.ask("OffsetCommit, one partition twice", &twice, 8);
    peer.ask("OffsetFetch, one partition committed twice", &fetch(peer, "many", Some(&["committed"]), 8), 8);
}

fn fetches(peer: &mut Peer) {
    peer.await_group("silent");
    for version in 1..=9 {
        for (case, topics) in [
            ("some topics", Some(["committed", "committed-too", "unknown"].as_slice())),
            ("no topics", Some([].as_slice())),
            ("all topics", None),
        ] {
            if topics.is_none() && version < 2 {
                continue;
            }
            for group in ["simple-8", "silent"] {
                let request = fetch(peer, group, topics, version);
                peer.ask(&format!("OffsetFetch v{version}, {case} of {group}"), &request, version);
            }
        }
    }
    let mut several = fetch(peer, "simple-8", None, 9);
    several.groups.extend(fetch(peer, "simple-9", Some(&["committed"]), 9).groups);
    several.groups.extend(fetch(peer, "silent", None, 9).groups);
    peer.ask("OffsetFetch, several groups", &several, 9);
    several.groups.push(several.groups[0].clone());
    peer.ask("OffsetFetch, one group twice", &several.with_require_stable(true), 9);
    peer.ask("OffsetFetch, no group", &OffsetFetchRequest::default(), 9);
    let member = OffsetFetchRequestGroup::default()
        .with_group_id(GroupId(peer.text("led")))
        .with_member_id(Some(text("stranger")))
        .with_member_epoch(3)
        .with_topics(None);
    peer.ask("OffsetFetch, as a member of an epoch", &OffsetFetchRequest::default().with_groups(vec![member]), 9);
}

fn deletes(peer: &mut Peer) {
    for (case, group, partitions) in [
        ("one of a simple group", "simple-8", [("committed", 0)].as_slice()),
        ("again", "simple-8", &[("committed", 0)]),
        ("unknown ones", "simple-8", &[("committed", 9), ("unknown", 0), ("committed-too", 0)]),
        ("only unknown ones", "simple-8", &[("unknown", 0)]),
        ("only unknown ones of no group", "silent", &[("unknown", 0)]),
        ("of no group", "silent", &[("committed", 0)]),
        ("nothing of no group", "silent", &[]),
        ("of a group with members whose subscription is none", "led", &[("committed", 0)]),
    ] {
        let request = delete(peer, group, partitions);
        peer.ask(&format!("OffsetDelete, {case}"), &request, 0);
    }
    let unnamed = delete(peer, "silent", &[("committed", 0)]).with_group_id(GroupId(text("")));
    peer.ask("OffsetDelete, an empty group", &unnamed, 0);
    peer.ask("OffsetFetch, after OffsetDelete", &fetch(peer, "simple-8", None, 8), 8);
}
