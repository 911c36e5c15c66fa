//! `__consumer_offsets` as the group coordinator writes it: Kafka's tool reads every key and value of it.

use std::{path::Path, sync::Arc};

use bytes::Bytes;
use harness::apache;
use tidemark_server::{
    group::{
        CommitOffsets, ConsumerHeartbeat, GroupConfig, GroupCoordinator, GroupError, JoinGroup, JoinResponse, LEAVES,
        LeavingMember, OFFSETS_TOPIC, PartitionCommit, Partitions as Assignment, SyncGroup, TopicCommit,
    },
    metadata::{Image, MetadataRecord, first_replicas, topic_config::BrokerDefaults},
    os::{clock::Clock, disk::RealDisk, random::Random},
    partition::{CleanerConfig, Partitions, PartitionsConfig},
    raft::{ReplicaKind, Storage, StorageConfig},
};
use tokio::sync::watch;
use uuid::Uuid;

const GROUP: &str = "readers";
const TOPIC_ID: Uuid = Uuid::from_u128(7);
const READ_ID: Uuid = Uuid::from_u128(8);

/// A broker's partitions with one partition of offsets, and its coordinator.
fn open(dir: &Path) -> (Arc<Storage>, Arc<GroupCoordinator>, watch::Sender<bool>) {
    let (clock, random) = (Clock::manual(1_800_000_000_000), Random::seeded(1));
    let config = StorageConfig { reserve_bytes: 0, ..StorageConfig::new(dir.to_owned(), 1) };
    let storage = Storage::open(Arc::new(RealDisk), &config, &random).unwrap();
    let config = PartitionsConfig {
        open_clock: |_| Ok(None),
        node_id: 1,
        retention_check_interval_ms: 1000,
        producer_id_expiration_ms: 1000,
        metadata_segment_bytes: 1 << 20,
        replica_lag_ms_max: 30_000,
        broker_defaults: BrokerDefaults::default(),
        cleaner: CleanerConfig::default(),
    };
    let partitions = Partitions::new(config, storage.clone(), clock.clone(), ReplicaKind::Solo).unwrap();
    partitions.start(&Image::default(), &|_| false).unwrap();
    let mut image = Image::default();
    image.apply(&MetadataRecord::CreateTopic { topic_id: TOPIC_ID, name: OFFSETS_TOPIC.to_owned() });
    let replicas = first_replicas(&[1]);
    image.apply(&MetadataRecord::CreatePartition { topic_id: TOPIC_ID, partition: 0, replicas });
    partitions.apply(&Image::default(), &image);
    image.apply(&MetadataRecord::CreateTopic { topic_id: READ_ID, name: "t".to_owned() });
    let replicas = first_replicas(&[2]);
    image.apply(&MetadataRecord::CreatePartition { topic_id: READ_ID, partition: 0, replicas });
    let config = GroupConfig { initial_rebalance_delay_ms: 0, ..GroupConfig::default() };
    let (coordinator, stop) =
        (GroupCoordinator::new(config, Arc::new(partitions), clock, random), watch::Sender::new(false));
    coordinator.start(stop.subscribe());
    coordinator.follow(&Image::default(), &image);
    (storage, coordinator, stop)
}

fn commit(joined: Option<&JoinResponse>, offset: i64, retention_time_ms: Option<i64>) -> CommitOffsets {
    let metadata = Some("a note".to_owned());
    let commit = PartitionCommit { partition: 3, offset, leader_epoch: 9, metadata };
    CommitOffsets {
        group_id: GROUP.to_owned(),
        generation_id: joined.map_or(-1, |joined| joined.generation_id),
        supports_member_epochs: true,
        member_id: joined.map(|joined| joined.member_id.clone()).unwrap_or_default(),
        group_instance_id: None,
        retention_time_ms,
        topics: vec![TopicCommit { topic: "t".to_owned(), topic_id: Uuid::from_u128(51), partitions: vec![commit] }],
        transaction: None,
    }
}

/// A member joins, commits and leaves; then its group is deleted. Returns the member's id.
async fn live(coordinator: &GroupCoordinator) -> String {
    let request = JoinGroup {
        group_id: GROUP.to_owned(),
        member_id: String::new(),
        group_instance_id: Some("one".to_owned()),
        client_id: "client".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        session_timeout_ms: 45_000,
        rebalance_timeout_ms: 300_000,
        protocol_type: "consumer".to_owned(),
        protocols: vec![("range".to_owned(), Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff"))],
        reason: None,
        requires_known_member_id: true,
        supports_skipping_assignment: true,
    };
    let joined = loop {
        match coordinator.join(request.clone()).await {
            Ok(joined) => break joined,
            Err(refused) => {
                assert!(matches!(refused.error, GroupError::NotCoordinator | GroupError::CoordinatorLoadInProgress))
            }
        }
        tokio::task::yield_now().await;
    };
    let sync = SyncGroup {
        group_id: GROUP.to_owned(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        group_instance_id: Some("one".to_owned()),
        protocol_type: None,
        protocol_name: None,
        // Version 0, partition 3 of t, no data.
        assignments: vec![(
            joined.member_id.clone(),
            Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x03\xff\xff\xff\xff"),
        )],
    };
    coordinator.sync(sync).await.unwrap();
    coordinator.commit_offsets(commit(Some(&joined), 42, None)).await.unwrap();
    let member_id = joined.member_id.clone();
    let leaving = LeavingMember { member_id, group_instance_id: Some("one".to_owned()), reason: None };
    coordinator.leave(GROUP, vec![leaving]).unwrap();
    coordinator.commit_offsets(commit(None, 43, Some(60_000))).await.unwrap();
    coordinator.delete_group(GROUP).await.unwrap();
    joined.member_id
}

#[test]
fn kafkas_tool_reads_what_the_coordinator_writes() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let member_id = runtime.block_on(async {
        let (storage, coordinator, stop) = open(&data);
        let member_id = live(&coordinator).await;
        stop.send_replace(true);
        storage.close().unwrap();
        member_id
    });
    let output = dumped(&data);
    let (group, offset) = (
        r#""type":"2","data":{"group":"readers"}} payload: "#,
        r#""type":"1","data":{"group":"readers","topic":"t","partition":3}} payload: "#,
    );
    let member = format!(
        r#"{{"memberId":"{member_id}","groupInstanceId":"one","clientId":"client","clientHost":"/127.0.0.1","rebalanceTimeout":300000,"sessionTimeout":45000,"subscription":{{"topics":["t"],"userData":null}},"assignment":{{"assignedPartitions":[{{"topic":"t","partitions":[3]}}],"userData":null}}}}"#
    );
    let expected = [
        format!(
            r#"{group}{{"version":"3","data":{{"protocolType":"consumer","generation":1,"protocol":"range","leader":"{member_id}","currentStateTimestamp":1800000000000,"members":[{member}]}}}}"#
        ),
        format!(
            r#"{offset}{{"version":"4","data":{{"offset":42,"leaderEpoch":9,"metadata":"a note","commitTimestamp":1800000000000,"topicId":"AAAAAAAAAAAAAAAAAAAAMw"}}}}"#
        ),
        format!(
            r#"{group}{{"version":"3","data":{{"protocolType":"consumer","generation":2,"protocol":null,"leader":null,"currentStateTimestamp":1800000000000,"members":[]}}}}"#
        ),
        format!(
            r#"{offset}{{"version":"1","data":{{"offset":43,"metadata":"a note","commitTimestamp":1800000000000,"expireTimestamp":1800000060000}}}}"#
        ),
        format!("{offset}<DELETE>"),
        format!("{group}<DELETE>"),
    ];
    assert_eq!(output, expected);
}

/// The keys and values as Kafka's tool prints them, without each key's opening brace.
fn dumped(data: &Path) -> Vec<String> {
    let segment = data.join(format!("{OFFSETS_TOPIC}-0")).join("00000000000000000000.log");
    let segment = segment.display().to_string();
    let arguments = ["kafka-dump-log", "--offsets-decoder", "--files", &segment];
    let output = apache::tool(Path::new(env!("CARGO_MANIFEST_DIR")), &arguments);
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    let records = text.lines().filter(|line| line.starts_with("| offset:"));
    records.filter_map(|line| Some(line.split_once("key: {")?.1.to_owned())).collect()
}

/// A member joins a group under the consumer protocol, reads by name and by a regular expression, and leaves.
async fn live_under_the_consumer_protocol(coordinator: &GroupCoordinator) {
    let join = ConsumerHeartbeat {
        describable_topics: None,
        group_id: GROUP.to_owned(),
        member_id: "m".to_owned(),
        member_epoch: 0,
        instance_id: Some("one".to_owned()),
        rack_id: None,
        rebalance_timeout_ms: Some(300_000),
        topics: Some(vec!["t".to_owned()]),
        regex: Some("u.*".to_owned()),
        assignor: Some("range".to_owned()),
        owned: Some(Assignment::new()),
        client_id: "client".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
    };
    let joined = loop {
        match coordinator.consumer_heartbeat(join.clone()).await {
            Ok(joined) => break joined,
            Err(error) => {
                assert!(matches!(error, GroupError::NotCoordinator | GroupError::CoordinatorLoadInProgress));
            }
        }
        tokio::task::yield_now().await;
    };
    assert_eq!(joined.assignment.unwrap().len(), 1, "partition 0 of t");
    let leave = ConsumerHeartbeat { member_epoch: LEAVES, ..join };
    coordinator.consumer_heartbeat(leave).await.unwrap();
    coordinator.delete_group(GROUP).await.unwrap();
}

#[test]
fn kafkas_tool_reads_groups_under_the_consumer_protocol() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    harness::block_on(async {
        let (storage, coordinator, stop) = open(&data);
        live_under_the_consumer_protocol(&coordinator).await;
        stop.send_replace(true);
        storage.close().unwrap();
    });
    let output = dumped(&data);
    let member = r#""type":"5","data":{"groupId":"readers","memberId":"m"}} payload: {"version":"0","data":{"instanceId":"one","rackId":null,"clientId":"client","clientHost":"/127.0.0.1","subscribedTopicNames":["t"],"subscribedTopicRegex":"u.*","rebalanceTimeoutMs":300000,"serverAssignor":"range","classicMemberMetadata":null}}"#;
    assert!(output.iter().any(|line| line == member), "{output:#?}");
    let current = r#""memberEpoch":2,"previousMemberEpoch":0,"state":0,"assignedPartitions":[{"topicId":"AAAAAAAAAAAAAAAAAAAACA","partitions":[0],"assignmentEpochs":[2]}],"partitionsPendingRevocation":[]"#;
    assert!(output.iter().any(|line| line.contains(r#""type":"8""#) && line.contains(current)), "{output:#?}");
    // Each kind of record (group, member, target epoch, target, current assignment) is written, decoded and deleted.
    for kind in [3, 5, 6, 7, 8] {
        let of_kind: Vec<_> = output.iter().filter(|line| line.starts_with(&format!(r#""type":"{kind}""#))).collect();
        assert!(of_kind.first().is_some_and(|line| line.contains(r#""version":"0""#)), "{kind}: {of_kind:?}");
        assert!(of_kind.last().is_some_and(|line| line.ends_with("<DELETE>")), "{kind}: {of_kind:?}");
    }
}
