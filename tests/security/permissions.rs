//! Sends every API of the dispatch table without and with exactly the permissions that it needs.

use std::collections::BTreeSet;

use harness::{Broker, Connection};
use tidemark_client::wire::{
    append::*,
    backup::{AlterRestoreRequest, ExportMetadataRequest, PauseCommitsRequest, RestoreAppendRequest},
    broker::DescribeBrokerRequest,
    continuation::{ContinueCopyRequest, DescribeContinuationsRequest},
    copy_history::DescribeCopyHistoryRequest,
    devices::ManageDevicesRequest,
    edge::{AlterNamespaceRequest, OpenStreamRequest, TO_ALTER, TO_DESCRIBE, TO_SERVICE},
    health::{ACKNOWLEDGE, AlterLossesRequest, FindLostOriginalsRequest, RECORD, ReleasePartitionsRequest},
    mirror::*,
    mqtt::{self, ManageMqttRequest},
    progress::{ExportQueueRequest, ImportProgressRequest, PartitionProgress},
    queue::{
        DescribeQueueRequest, ReceiveRecordsRequest, RedriveRecordsRequest, SettleRecordsRequest,
        UpdateQueueStateRequest,
    },
    queue_admin::{AcquireDeadRequest, ManageQueueRequest, PeekDeadRequest, REDRIVE, SurveyQueuesRequest},
    queue_links::{
        AcceptInTransactionRequest, AcquireRecordsRequest, PeekRecordsRequest, UpdateQueueTransactionRequest,
    },
    retries::{CompareStampsRequest, DescribeRetentionRequest, SkipSequenceRequest},
    route::{AlterRouteRequest, DescribeRoutesRequest},
    share::TopicPartitions,
    tiering::{AlterStoreRequest, DescribeStoreRequest, ExportSlicesRequest, RestoreSlicesRequest},
    undo::{DescribeSetAsideRequest, PurgeTopicRequest, ReadSetAsideRequest, RestoreTopicRequest},
};
use tidemark_messages::{
    access::AlterAccessRequest,
    repair::ManageRepairRequest,
    store_upkeep::{NoteDamageRequest, SurveyStoreRequest},
    table::{AlterTableRequest, DescribeTablesRequest, LoadTableRequest},
    totals::SumUpPartitionsRequest,
};
use uuid::Uuid;

use super::api_cases::{case::*, scenario};
use crate::program;

/// A topic that is a mirror's copy. The suite `edge` gives its prefix to an edge.
const COPY: Resource = (2, "other.replica");

/// Starts a broker with ACLs on, and with the resources of [`scenario::prepare`].
pub fn prepared_broker() -> (Broker, Uuid) {
    let options = program::broker().http();
    let broker = scenario::SETTINGS.iter().fold(options, |options, (key, value)| options.set(key, value)).start();
    let topic_id = scenario::prepare(&mut broker.connect());
    (broker, topic_id)
}

pub fn alter_mirror(name: &str, action: i8) -> AlterMirrorsRequest {
    build(|request: &mut AlterMirrorsRequest| {
        let topic = add(&mut request.topics);
        (topic.topic, topic.action, topic.partitions) = (name.into(), action, 1);
        (topic.source_cluster_id, topic.source_topic) = ("source".into(), "original".into());
        topic.source_topic_id = Uuid::from_u128(7);
    })
}

/// The cases of the APIs that only Tidemark has.
pub fn own_cases(admin: &mut Connection) -> Vec<Case> {
    let copy_id = admin.ask(&alter_mirror(COPY.1, CLAIM), 0).topics[0].topic_id;
    let mut cases = vec![
        case::<MirrorAppendRequest>(move |request, _| add(&mut request.partitions).topic_id = copy_id)
            .needs(WRITE, COPY),
        case::<ReportMirroredRequest>(move |request, _| request.topic_id = copy_id).needs(ALTER, COPY),
        case::<DescribeMirrorsRequest>(|_, _| {}).lists(COPY),
        case(|request, _| *request = alter_mirror("new", CLAIM)).needs(ALTER, (2, "new")).needs(CREATE, (2, "new")),
        case(|request, _| *request = alter_mirror(COPY.1, PROMOTE)).needs(ALTER, COPY),
        case(|request, _| *request = alter_mirror(COPY.1, RECREATE))
            .needs(ALTER, COPY)
            .needs(DELETE, COPY)
            .needs(CREATE, COPY),
        case::<DescribeCopyHistoryRequest>(|request, _| request.topic = COPY.1.into()).needs(READ, COPY),
        case::<DigestBatchesRequest>(|request, _| request.topic = TOPIC.1.into()).needs(READ, TOPIC),
        case::<ConditionalAppendRequest>(|request, _| request.topic = TOPIC.1.into()).needs(WRITE, TOPIC),
        case::<IdempotentAppendRequest>(|request, _| request.topic = TOPIC.1.into()).needs(WRITE, TOPIC),
        case::<DescribeSequenceRequest>(|request, _| request.topic = TOPIC.1.into()).needs(WRITE, TOPIC),
        case::<CompareStampsRequest>(|request, _| request.topic = TOPIC.1.into()).needs(WRITE, TOPIC),
        case::<SkipSequenceRequest>(|request, _| request.topic = TOPIC.1.into()).needs(WRITE, TOPIC),
        case::<DescribeRetentionRequest>(|request, _| request.topic = TOPIC.1.into()).needs(WRITE, TOPIC),
        case::<AlterRouteRequest>(|request, _| (request.source, request.target) = (TOPIC.1.into(), COPY.1.into()))
            .needs(READ, TOPIC)
            .needs(WRITE, COPY),
        case::<DescribeRoutesRequest>(|_, _| {}),
        case::<ManageMqttRequest>(|request, _| request.action = mqtt::CLIENTS).needs(DESCRIBE, CLUSTER),
        case::<ManageMqttRequest>(|request, _| request.action = mqtt::ADD_BRIDGE).needs(ALTER, CLUSTER),
        case::<ManageDevicesRequest>(|request, _| {
            (request.method, request.resource) = ("GET".into(), "tenants".into())
        })
        .needs(ALTER, CLUSTER),
        case::<OpenStreamRequest>(|request, _| request.purpose = TO_DESCRIBE).needs(DESCRIBE, CLUSTER),
        case::<OpenStreamRequest>(|request, _| request.purpose = TO_ALTER).needs(ALTER, CLUSTER),
        case::<OpenStreamRequest>(|request, _| (request.purpose, request.service) = (TO_SERVICE, "other/hmi".into()))
            .needs(ALTER, (2, "service.other.hmi")),
        case::<DescribeReadinessRequest>(|_, _| {}),
        case::<DescribeBrokerRequest>(|request, _| request.broker_id = 1).needs(DESCRIBE, CLUSTER),
        case::<SumUpPartitionsRequest>(|request, _| request.broker_id = 1).needs(DESCRIBE, CLUSTER),
    ];
    cases.extend(queue_cases(copy_id));
    cases.extend(administrators_cases());
    cases
}

fn queue_cases(copy_id: Uuid) -> Vec<Case> {
    let (queue, copy) = ((3, "jobs"), move || TopicPartitions { topic_id: copy_id, partitions: vec![0] });
    vec![
        case::<ReceiveRecordsRequest>(move |request, _| {
            (request.group_id, request.lock_ms, request.topic) = (queue.1.into(), -1, copy())
        })
        .needs(READ, queue)
        .needs(READ, COPY),
        case::<SettleRecordsRequest>(move |request, _| {
            (request.group_id, request.topic_id) = (queue.1.into(), copy_id)
        })
        .needs(READ, queue)
        .needs(READ, COPY),
        case::<RedriveRecordsRequest>(move |request, _| {
            (request.group_id, request.topic_id) = (queue.1.into(), copy_id)
        })
        .needs(READ, queue)
        .needs(READ, COPY),
        case::<FindLostOriginalsRequest>(move |FindLostOriginalsRequest { redrive: request }, _| {
            (request.group_id, request.topic_id) = (queue.1.into(), copy_id)
        })
        .needs(READ, queue)
        .needs(READ, COPY),
        case::<PeekRecordsRequest>(move |request, _| {
            (request.group_id, request.topic_id, request.cursors) = (queue.1.into(), copy_id, vec![Default::default()])
        })
        .needs(READ, queue)
        .needs(READ, COPY),
        case::<AcquireRecordsRequest>(move |AcquireRecordsRequest { receive, .. }, _| {
            (receive.group_id, receive.topic, receive.lock_ms) = (queue.1.into(), copy(), -1)
        })
        .needs(READ, queue)
        .needs(READ, COPY),
        case::<ManageQueueRequest>(move |request, _| {
            (request.group_id, request.topic_id, request.action) = (queue.1.into(), copy_id, REDRIVE)
        })
        .needs(READ, queue)
        .needs(READ, COPY),
        case::<PeekDeadRequest>(move |PeekDeadRequest { peek, .. }, _| {
            (peek.group_id, peek.topic_id, peek.cursors) = (queue.1.into(), copy_id, vec![Default::default()])
        })
        .needs(READ, queue)
        .needs(READ, COPY),
        case::<AcquireDeadRequest>(move |request, _| {
            let receive = &mut request.acquire.receive;
            (receive.group_id, receive.topic, receive.lock_ms) = (queue.1.into(), copy(), -1)
        })
        .needs(READ, queue)
        .needs(READ, COPY),
        case::<SurveyQueuesRequest>(|_, _| {}),
        case::<AcceptInTransactionRequest>(move |request, _| request.transaction.group_id = queue.1.into())
            .needs(CLUSTER_ACTION, CLUSTER)
            .needs(READ, queue),
        case::<UpdateQueueTransactionRequest>(move |request, _| request.transaction.group_id = queue.1.into())
            .needs(CLUSTER_ACTION, CLUSTER)
            .needs(READ, queue),
        case::<DescribeQueueRequest>(move |request, _| {
            *request = DescribeQueueRequest { group_id: queue.1.into(), creates: true, topics: vec![copy()] }
        })
        .needs(DESCRIBE, queue)
        .needs(DESCRIBE, COPY)
        .needs(CLUSTER_ACTION, CLUSTER),
        case::<UpdateQueueStateRequest>(move |request, _| request.group_id = queue.1.into())
            .needs(CLUSTER_ACTION, CLUSTER)
            .needs(READ, queue),
        case(move |request, _| {
            *request =
                harness::requests::alter_request((32, queue.1), "errors.deadletterqueue.topic.name", Some("dlq.a"))
        })
        .needs(ALTER_CONFIGS, queue)
        .needs(WRITE, (2, "dlq.a")),
    ]
}

fn administrators_cases() -> [Case; 29] {
    let queue = (3, "importers");
    [
        case::<PauseCommitsRequest>(|_, _| {}).needs(ALTER, CLUSTER),
        case::<ExportMetadataRequest>(|_, _| {}).needs(ALTER, CLUSTER),
        case::<AlterRestoreRequest>(|_, _| {}).needs(ALTER, CLUSTER),
        case::<RestoreAppendRequest>(|_, _| {}).needs(ALTER, CLUSTER),
        case::<ExportSlicesRequest>(|_, _| {}).needs(ALTER, CLUSTER),
        case::<RestoreSlicesRequest>(|_, _| {}).needs(ALTER, CLUSTER),
        case::<AlterStoreRequest>(|_, _| {}).needs(ALTER, CLUSTER),
        case::<DescribeSetAsideRequest>(|_, _| {}).needs(ALTER, CLUSTER),
        case::<ReadSetAsideRequest>(|_, _| {}).needs(ALTER, CLUSTER),
        case::<RestoreTopicRequest>(|_, _| {}).needs(ALTER, CLUSTER),
        case::<ManageRepairRequest>(|request, _| request.action = tidemark_messages::repair::TURN_ON)
            .needs(ALTER, CLUSTER),
        case::<AlterAccessRequest>(|request, _| request.name = "other".into()).needs(ALTER, CLUSTER),
        case::<AlterTableRequest>(|_, _| {}).needs(ALTER, CLUSTER),
        case::<DescribeTablesRequest>(|_, _| {}),
        case::<LoadTableRequest>(|_, _| {}),
        case::<NoteDamageRequest>(|_, _| {}).needs(ALTER, CLUSTER),
        case::<SurveyStoreRequest>(|_, _| {}).needs(ALTER, CLUSTER),
        case::<PurgeTopicRequest>(|request, _| request.name = "purged".into()).needs(DELETE, (2, "purged")),
        case::<DescribeStoreRequest>(|_, _| {}).needs(DESCRIBE, CLUSTER),
        case::<ReleasePartitionsRequest>(|_, _| {}).needs(ALTER, CLUSTER),
        case::<ReleasePartitionsRequest>(|request, _| request.only_lists = true).needs(DESCRIBE, CLUSTER),
        case::<AlterLossesRequest>(|_, _| {}).needs(DESCRIBE, CLUSTER),
        case::<AlterLossesRequest>(|request, _| request.action = RECORD).needs(ALTER, CLUSTER),
        case::<AlterLossesRequest>(|request, _| request.action = ACKNOWLEDGE).needs(ALTER, CLUSTER),
        case::<ContinueCopyRequest>(|request, _| request.topic = COPY.1.into()).needs(ALTER, COPY),
        case::<DescribeContinuationsRequest>(|request, _| request.topics = vec![Name { name: COPY.1.into() }])
            .lists(COPY),
        case::<ExportQueueRequest>(move |request, _| request.group_id = queue.1.into()).needs(DESCRIBE, queue),
        case::<ImportProgressRequest>(move |request, _| {
            request.group_id = queue.1.into();
            request.partitions = vec![PartitionProgress { topic: COPY.1.into(), ..Default::default() }];
        })
        .needs(READ, queue)
        .needs(READ, COPY),
        case::<AlterNamespaceRequest>(|_, _| {}).needs(ALTER, CLUSTER),
    ]
}

#[test]
fn every_api_needs_exactly_its_permissions() {
    let (broker, topic_id) = prepared_broker();
    let mut cases = own_cases(&mut broker.connect());
    cases.extend(scenario::kafka_cases(topic_id));
    let outcomes = scenario::run(broker.kafka(), &cases);
    let unexpected = outcomes.iter().filter(|outcome| !outcome.is_as_expected);
    let unexpected: Vec<_> = unexpected.map(|outcome| format!("{}: {}", outcome.name, outcome.response)).collect();
    assert!(unexpected.is_empty(), "{}", unexpected.join("\n"));

    // The broker has one series for each row of its dispatch table, including the rows that ApiVersions does not list.
    let metrics = broker.metrics();
    let rows =
        metrics.lines().filter_map(|line| line.strip_prefix("tidemark_requests_total{api=\"")?.split('"').next());
    let (rows, tested): (BTreeSet<_>, BTreeSet<_>) = (rows.collect(), cases.iter().map(|case| case.api).collect());
    let unmatched: Vec<_> = rows.symmetric_difference(&tested).collect();
    assert!(unmatched.is_empty(), "every row of the dispatch table needs a case in tests/security: {unmatched:?}");
}
