//! The table of APIs, and the dispatcher that parses a request's header, validates its shape and calls its handler.
//!
//! Each row has an API's versions, shape and handler, and ApiVersions lists the rows. Each handler checks its own
//! permissions, and `tests/security` fails for a row that has no test of them.

use std::{net::IpAddr, str::FromStr, sync::Arc, time::Duration};

use bytes::Bytes;
use kafka_protocol::{
    messages::{
        AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddRaftVoterRequest, AlterClientQuotasRequest,
        AlterConfigsRequest, AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest,
        AlterShareGroupOffsetsRequest, AlterUserScramCredentialsRequest, ApiKey, ApiVersionsRequest,
        ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, CreateAclsRequest, CreatePartitionsRequest,
        CreateTopicsRequest, DeleteAclsRequest, DeleteGroupsRequest, DeleteRecordsRequest,
        DeleteShareGroupOffsetsRequest, DeleteTopicsRequest, DescribeAclsRequest, DescribeClientQuotasRequest,
        DescribeClusterRequest, DescribeConfigsRequest, DescribeGroupsRequest, DescribeLogDirsRequest,
        DescribeProducersRequest, DescribeQuorumRequest, DescribeTopicPartitionsRequest, DescribeTransactionsRequest,
        DescribeUserScramCredentialsRequest, ElectLeadersRequest, EndTxnRequest, FetchRequest, FindCoordinatorRequest,
        HeartbeatRequest, IncrementalAlterConfigsRequest, InitProducerIdRequest, JoinGroupRequest, LeaveGroupRequest,
        ListConfigResourcesRequest, ListGroupsRequest, ListOffsetsRequest, ListPartitionReassignmentsRequest,
        ListTransactionsRequest, MetadataRequest, OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest,
        OffsetForLeaderEpochRequest, ProduceRequest, RemoveRaftVoterRequest, SaslAuthenticateRequest,
        SaslHandshakeRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest, SyncGroupRequest,
        TxnOffsetCommitRequest, UnregisterBrokerRequest, UpdateFeaturesRequest, WriteTxnMarkersRequest,
    },
    protocol::{Decodable, Message, Request, StrBytes},
};
use tidemark_messages::{
    access::AlterAccessRequest,
    repair::ManageRepairRequest,
    store_upkeep::{NoteDamageRequest, SurveyStoreRequest},
    table::{AlterTableRequest, DescribeTablesRequest, LoadTableRequest},
    totals::SumUpPartitionsRequest,
};
use tidemark_wire::{
    append::{ConditionalAppendRequest, DescribeReadinessRequest, DescribeSequenceRequest, IdempotentAppendRequest},
    backup::{AlterRestoreRequest, ExportMetadataRequest, PauseCommitsRequest, RestoreAppendRequest},
    broker::DescribeBrokerRequest,
    continuation::{ContinueCopyRequest, DescribeContinuationsRequest},
    copy_history::DescribeCopyHistoryRequest,
    devices::ManageDevicesRequest,
    edge::{AlterNamespaceRequest, OpenStreamRequest},
    health::{AlterLossesRequest, FindLostOriginalsRequest, ReleasePartitionsRequest},
    mirror::{
        AlterMirrorsRequest, DescribeMirrorsRequest, DigestBatchesRequest, MirrorAppendRequest, ReportMirroredRequest,
    },
    mqtt::ManageMqttRequest,
    newest::{ApiVersionsRequestV5, DeleteGroupsRequestV3, TxnOffsetCommitRequestV6},
    progress::{ExportQueueRequest, ImportProgressRequest},
    queue::{
        DescribeQueueRequest, ReceiveRecordsRequest, RedriveRecordsRequest, SettleRecordsRequest,
        UpdateQueueStateRequest,
    },
    queue_admin::{AcquireDeadRequest, ManageQueueRequest, PeekDeadRequest, SurveyQueuesRequest},
    queue_links::{
        AcceptInTransactionRequest, AcquireRecordsRequest, PeekRecordsRequest, UpdateQueueTransactionRequest,
    },
    retries::{CompareStampsRequest, DescribeRetentionRequest, SkipSequenceRequest},
    route::{AlterRouteRequest, DescribeRoutesRequest},
    shape::{self, Shape},
    share::{DescribeShareGroupOffsetsRequest, ShareAcknowledgeRequest, ShareFetchRequest},
    streams::{StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest},
    tiering::{AlterStoreRequest, DescribeStoreRequest, ExportSlicesRequest, RestoreSlicesRequest},
    undo::{DescribeSetAsideRequest, PurgeTopicRequest, ReadSetAsideRequest, RestoreTopicRequest},
};

use super::{
    context::{BrokerServices, ConnectionInfo, RequestContext},
    forwarded::{ControllerRequest, WAIT_DEFAULT_MS},
    handlers::{
        accept_in_transaction, acquire_dead, acquire_records, add_offsets_to_txn, add_partitions_to_txn,
        add_raft_voter, alter_access, alter_client_quotas, alter_configs, alter_losses, alter_mirrors, alter_namespace,
        alter_partition_reassignments, alter_replica_log_dirs, alter_restore, alter_route, alter_share_group_offsets,
        alter_store, alter_table, alter_user_scram_credentials, api_versions, compare_stamps, conditional_append,
        consumer_group_describe, consumer_group_heartbeat, continue_copy, create_acls, create_partitions,
        create_topics, delete_acls, delete_groups, delete_records, delete_share_group_offsets, delete_topics,
        describe_acls, describe_broker, describe_client_quotas, describe_cluster, describe_configs,
        describe_continuations, describe_copy_history, describe_groups, describe_log_dirs, describe_mirrors,
        describe_producers, describe_queue, describe_quorum, describe_readiness, describe_retention, describe_routes,
        describe_sequence, describe_set_aside, describe_share_group_offsets, describe_store, describe_tables,
        describe_topic_partitions, describe_transactions, describe_user_scram_credentials, digest_batches,
        elect_leaders, end_txn, export_metadata, export_queue, export_slices, fetch, find_coordinator,
        find_lost_originals, heartbeat, idempotent_append, import_progress, incremental_alter_configs,
        init_producer_id, join_group, leave_group, list_config_resources, list_groups, list_offsets,
        list_partition_reassignments, list_transactions, load_table, manage_devices, manage_mqtt, manage_queue,
        manage_repair, metadata, mirror_append, note_damage, offset_commit, offset_delete, offset_fetch,
        offset_for_leader_epoch, open_stream, pause_commits, peek_dead, peek_records, produce, purge_topic,
        read_set_aside, receive_records, redrive_records, release_partitions, remove_raft_voter, report_mirrored,
        restore_append, restore_slices, restore_topic, sasl_authenticate, sasl_handshake, settle_records,
        share_acknowledge, share_fetch, share_group_describe, share_group_heartbeat, skip_sequence,
        streams_group_describe, streams_group_heartbeat, sum_up_partitions, survey_queues, survey_store, sync_group,
        txn_offset_commit, unregister_broker, update_features, update_queue_state, update_queue_transaction,
        write_txn_markers,
    },
    header::{FixedHeader, take_client_id},
    refusal::Refusal,
    reply::{HandlerAction, Part, ReplyHeader},
    throttle,
    topic_ids::{self, TOPIC_IDS_SINCE},
};
use crate::{
    metrics::{Counter, Histogram, Registry},
    quota::Quota,
};

/// Reads the timeout in milliseconds from a request body.
type TimeoutOf = fn(Bytes, i16) -> Result<i32, String>;

/// One served API.
#[derive(Debug)]
pub(super) struct Api {
    pub(super) name: &'static str,
    /// The API key.
    pub(super) key: i16,
    /// The lowest version that ApiVersions lists.
    pub(super) advertised_since: i16,
    /// The lowest and highest supported versions.
    pub(super) versions: (i16, i16),
    pub(super) shape: &'static Shape,
    /// Set if the controller handles the request.
    pub(super) forwarded: Option<TimeoutOf>,
    /// Decodes and handles a body whose shape is valid.
    handle: fn(&RequestContext, Bytes) -> Result<HandlerAction, String>,
    /// Only decodes such a body.
    decode: fn(Bytes, i16) -> Result<(), String>,
    /// Decodes, encodes and decodes again.
    #[cfg(test)]
    pub(super) round_trip: fn(Bytes, i16) -> Result<(), String>,
}

/// Builds a row from the API's name, its handler module and its request type. There are five forms:
///
/// ```text
/// api!(Fetch, fetch, FetchRequest)
/// api!(CreateTopics, create_topics, CreateTopicsRequest, within |request| request.timeout_ms)
/// api!(ListOffsets, list_offsets, ListOffsetsRequest, up to list_offsets::VERSION_MAX)
/// api!(OffsetFetch, offset_fetch, OffsetFetchRequest, version TOPIC_IDS_SINCE by topic_ids::offset_fetch)
/// api!(DeleteGroups, delete_groups, DeleteGroupsRequest, then DeleteGroupsRequestV3)
/// ```
///
/// `within` forwards the request to the controller with that timeout. `up to` adds versions that have the same request
/// as kafka-protocol's newest. `version … by` adds one version with its own decoder. `then` adds one with its own type,
/// for which the module has `handle_newest`.
macro_rules! api {
    ($name:ident, $file:ident, $request:ty) => {
        Api {
            name: stringify!($name),
            key: <$request as Request>::KEY,
            advertised_since: <$request as Message>::VERSIONS.min,
            versions: (<$request as Message>::VERSIONS.min, <$request as Message>::VERSIONS.max),
            shape: &$file::REQUEST,
            forwarded: None,
            handle: |context, body| Ok($file::handle(context, decoded::<$request>(body, context.version)?)),
            decode: |body, version| decoded::<$request>(body, version).map(drop),
            #[cfg(test)]
            round_trip: tests::round_trip::<$request>,
        }
    };
    ($name:ident, $file:ident, $request:ty, version $version:ident by $decoded:path) => {
        Api {
            versions: (<$request as Message>::VERSIONS.min, $version),
            handle: |context, body| {
                let request = if context.version < $version { decoded(body, context.version) } else { $decoded(&body) };
                Ok($file::handle(context, request?))
            },
            decode: |body, version| match version {
                ..$version => decoded::<$request>(body, version).map(drop),
                _ => $decoded(&body).map(drop),
            },
            #[cfg(test)]
            round_trip: |body, version| match version {
                ..$version => tests::round_trip::<$request>(body, version),
                _ => $decoded(&body).map(drop),
            },
            ..api!($name, $file, $request)
        }
    };
    ($name:ident, $file:ident, $request:ty, then $newest:ty) => {{
        const NEWEST: i16 = <$request as Message>::VERSIONS.max + 1;
        Api {
            versions: (<$request as Message>::VERSIONS.min, NEWEST),
            handle: |context, body| match context.version {
                NEWEST => Ok($file::handle_newest(context, decoded::<$newest>(body, NEWEST)?)),
                version => Ok($file::handle(context, decoded::<$request>(body, version)?)),
            },
            decode: |body, version| match version {
                NEWEST => decoded::<$newest>(body, version).map(drop),
                _ => decoded::<$request>(body, version).map(drop),
            },
            #[cfg(test)]
            round_trip: |body, version| match version {
                NEWEST => tests::round_trip::<$newest>(body, version),
                _ => tests::round_trip::<$request>(body, version),
            },
            ..api!($name, $file, $request)
        }
    }};
    ($name:ident, $file:ident, $request:ty, up to $version:path) => {
        Api {
            versions: (<$request as Message>::VERSIONS.min, $version),
            handle: |context, body| {
                let version = context.version.min(<$request as Message>::VERSIONS.max);
                Ok($file::handle(context, decoded::<$request>(body, version)?))
            },
            decode: |body, version| {
                decoded::<$request>(body, version.min(<$request as Message>::VERSIONS.max)).map(drop)
            },
            #[cfg(test)]
            round_trip: |body, version| {
                tests::round_trip::<$request>(body, version.min(<$request as Message>::VERSIONS.max))
            },
            ..api!($name, $file, $request)
        }
    };
    ($name:ident, $file:ident, $request:ty, within $timeout_ms:expr) => {
        Api {
            forwarded: Some(|body, version| {
                let timeout_ms: fn(&$request) -> i32 = $timeout_ms;
                decoded(body, version).map(|request| timeout_ms(&request))
            }),
            ..api!($name, $file, $request)
        }
    };
}

/// All supported APIs, sorted by key.
pub(super) static APIS: &[Api] = &[
    Api {
        // Older librdkafka versions give up unless version 0 is listed (KAFKA-18659).
        advertised_since: 0,
        ..api!(Produce, produce, ProduceRequest)
    },
    api!(Fetch, fetch, FetchRequest),
    api!(
        ListOffsets,
        list_offsets,
        ListOffsetsRequest,
        up to list_offsets::VERSION_MAX
    ),
    api!(Metadata, metadata, MetadataRequest),
    api!(
        OffsetCommit,
        offset_commit,
        OffsetCommitRequest,
        version TOPIC_IDS_SINCE by topic_ids::offset_commit
    ),
    api!(
        OffsetFetch,
        offset_fetch,
        OffsetFetchRequest,
        version TOPIC_IDS_SINCE by topic_ids::offset_fetch
    ),
    api!(FindCoordinator, find_coordinator, FindCoordinatorRequest),
    api!(JoinGroup, join_group, JoinGroupRequest),
    api!(Heartbeat, heartbeat, HeartbeatRequest),
    api!(LeaveGroup, leave_group, LeaveGroupRequest),
    api!(SyncGroup, sync_group, SyncGroupRequest),
    api!(DescribeGroups, describe_groups, DescribeGroupsRequest),
    api!(ListGroups, list_groups, ListGroupsRequest),
    api!(SaslHandshake, sasl_handshake, SaslHandshakeRequest),
    api!(ApiVersions, api_versions, ApiVersionsRequest, then ApiVersionsRequestV5),
    api!(CreateTopics, create_topics, CreateTopicsRequest, within | request | request.timeout_ms),
    api!(DeleteTopics, delete_topics, DeleteTopicsRequest, within | request | request.timeout_ms),
    api!(DeleteRecords, delete_records, DeleteRecordsRequest),
    api!(InitProducerId, init_producer_id, InitProducerIdRequest),
    api!(OffsetForLeaderEpoch, offset_for_leader_epoch, OffsetForLeaderEpochRequest),
    api!(AddPartitionsToTxn, add_partitions_to_txn, AddPartitionsToTxnRequest),
    api!(AddOffsetsToTxn, add_offsets_to_txn, AddOffsetsToTxnRequest),
    api!(EndTxn, end_txn, EndTxnRequest),
    api!(WriteTxnMarkers, write_txn_markers, WriteTxnMarkersRequest),
    api!(TxnOffsetCommit, txn_offset_commit, TxnOffsetCommitRequest, then TxnOffsetCommitRequestV6),
    api!(DescribeAcls, describe_acls, DescribeAclsRequest),
    api!(CreateAcls, create_acls, CreateAclsRequest, within | _ | WAIT_DEFAULT_MS),
    api!(DeleteAcls, delete_acls, DeleteAclsRequest, within | _ | WAIT_DEFAULT_MS),
    api!(DescribeConfigs, describe_configs, DescribeConfigsRequest),
    api!(AlterConfigs, alter_configs, AlterConfigsRequest, within | _ | WAIT_DEFAULT_MS),
    api!(AlterReplicaLogDirs, alter_replica_log_dirs, AlterReplicaLogDirsRequest),
    api!(
        DescribeLogDirs,
        describe_log_dirs,
        DescribeLogDirsRequest,
        up to describe_log_dirs::VERSION_MAX
    ),
    api!(SaslAuthenticate, sasl_authenticate, SaslAuthenticateRequest),
    api!(CreatePartitions, create_partitions, CreatePartitionsRequest, within | request | request.timeout_ms),
    api!(DeleteGroups, delete_groups, DeleteGroupsRequest, then DeleteGroupsRequestV3),
    api!(ElectLeaders, elect_leaders, ElectLeadersRequest, within | request | request.timeout_ms),
    api!(
        IncrementalAlterConfigs,
        incremental_alter_configs,
        IncrementalAlterConfigsRequest,
        within | _ | WAIT_DEFAULT_MS
    ),
    api!(
        AlterPartitionReassignments,
        alter_partition_reassignments,
        AlterPartitionReassignmentsRequest,
        within | request | request.timeout_ms
    ),
    api!(
        ListPartitionReassignments,
        list_partition_reassignments,
        ListPartitionReassignmentsRequest,
        within | request | request.timeout_ms
    ),
    api!(OffsetDelete, offset_delete, OffsetDeleteRequest),
    api!(DescribeClientQuotas, describe_client_quotas, DescribeClientQuotasRequest),
    api!(AlterClientQuotas, alter_client_quotas, AlterClientQuotasRequest, within | _ | WAIT_DEFAULT_MS),
    api!(DescribeUserScramCredentials, describe_user_scram_credentials, DescribeUserScramCredentialsRequest),
    api!(
        AlterUserScramCredentials,
        alter_user_scram_credentials,
        AlterUserScramCredentialsRequest,
        within | _ | WAIT_DEFAULT_MS
    ),
    api!(DescribeQuorum, describe_quorum, DescribeQuorumRequest, within | _ | WAIT_DEFAULT_MS),
    api!(UpdateFeatures, update_features, UpdateFeaturesRequest, within | request | request.timeout_ms),
    api!(DescribeCluster, describe_cluster, DescribeClusterRequest),
    api!(DescribeProducers, describe_producers, DescribeProducersRequest),
    api!(UnregisterBroker, unregister_broker, UnregisterBrokerRequest, within | _ | WAIT_DEFAULT_MS),
    api!(DescribeTransactions, describe_transactions, DescribeTransactionsRequest),
    api!(ListTransactions, list_transactions, ListTransactionsRequest),
    api!(ConsumerGroupHeartbeat, consumer_group_heartbeat, ConsumerGroupHeartbeatRequest),
    api!(ConsumerGroupDescribe, consumer_group_describe, ConsumerGroupDescribeRequest),
    api!(ListConfigResources, list_config_resources, ListConfigResourcesRequest),
    api!(DescribeTopicPartitions, describe_topic_partitions, DescribeTopicPartitionsRequest),
    api!(ShareGroupHeartbeat, share_group_heartbeat, ShareGroupHeartbeatRequest),
    api!(ShareGroupDescribe, share_group_describe, ShareGroupDescribeRequest),
    api!(ShareFetch, share_fetch, ShareFetchRequest),
    api!(ShareAcknowledge, share_acknowledge, ShareAcknowledgeRequest),
    api!(AddRaftVoter, add_raft_voter, AddRaftVoterRequest, within | request | request.timeout_ms),
    api!(RemoveRaftVoter, remove_raft_voter, RemoveRaftVoterRequest, within | _ | WAIT_DEFAULT_MS),
    api!(StreamsGroupHeartbeat, streams_group_heartbeat, StreamsGroupHeartbeatRequest),
    api!(StreamsGroupDescribe, streams_group_describe, StreamsGroupDescribeRequest),
    api!(DescribeShareGroupOffsets, describe_share_group_offsets, DescribeShareGroupOffsetsRequest),
    api!(AlterShareGroupOffsets, alter_share_group_offsets, AlterShareGroupOffsetsRequest),
    api!(DeleteShareGroupOffsets, delete_share_group_offsets, DeleteShareGroupOffsetsRequest),
    api!(MirrorAppend, mirror_append, MirrorAppendRequest),
    api!(AlterMirrors, alter_mirrors, AlterMirrorsRequest, within | request | request.timeout_ms),
    api!(DescribeMirrors, describe_mirrors, DescribeMirrorsRequest),
    api!(DigestBatches, digest_batches, DigestBatchesRequest),
    api!(ReportMirrored, report_mirrored, ReportMirroredRequest, within | _ | WAIT_DEFAULT_MS),
    api!(ConditionalAppend, conditional_append, ConditionalAppendRequest),
    api!(IdempotentAppend, idempotent_append, IdempotentAppendRequest),
    api!(DescribeSequence, describe_sequence, DescribeSequenceRequest),
    api!(DescribeReadiness, describe_readiness, DescribeReadinessRequest),
    api!(DescribeBroker, describe_broker, DescribeBrokerRequest),
    api!(DescribeCopyHistory, describe_copy_history, DescribeCopyHistoryRequest),
    api!(CompareStamps, compare_stamps, CompareStampsRequest),
    api!(SkipSequence, skip_sequence, SkipSequenceRequest),
    api!(DescribeRetention, describe_retention, DescribeRetentionRequest),
    api!(AlterRoute, alter_route, AlterRouteRequest, within | request | request.timeout_ms),
    api!(DescribeRoutes, describe_routes, DescribeRoutesRequest),
    api!(AlterNamespace, alter_namespace, AlterNamespaceRequest, within | _ | WAIT_DEFAULT_MS),
    api!(OpenStream, open_stream, OpenStreamRequest),
    api!(ReceiveRecords, receive_records, ReceiveRecordsRequest),
    api!(SettleRecords, settle_records, SettleRecordsRequest),
    api!(DescribeQueue, describe_queue, DescribeQueueRequest),
    api!(RedriveRecords, redrive_records, RedriveRecordsRequest),
    api!(UpdateQueueState, update_queue_state, UpdateQueueStateRequest),
    api!(ManageDevices, manage_devices, ManageDevicesRequest),
    api!(PauseCommits, pause_commits, PauseCommitsRequest),
    api!(ExportMetadata, export_metadata, ExportMetadataRequest, within | request | request.timeout_ms),
    api!(AlterRestore, alter_restore, AlterRestoreRequest, within | _ | WAIT_DEFAULT_MS),
    api!(RestoreAppend, restore_append, RestoreAppendRequest),
    api!(AlterLosses, alter_losses, AlterLossesRequest, within | _ | WAIT_DEFAULT_MS),
    api!(ReleasePartitions, release_partitions, ReleasePartitionsRequest),
    api!(FindLostOriginals, find_lost_originals, FindLostOriginalsRequest),
    api!(ContinueCopy, continue_copy, ContinueCopyRequest, within | _ | WAIT_DEFAULT_MS),
    api!(DescribeContinuations, describe_continuations, DescribeContinuationsRequest),
    api!(ExportQueue, export_queue, ExportQueueRequest),
    api!(ImportProgress, import_progress, ImportProgressRequest),
    api!(ManageMqtt, manage_mqtt, ManageMqttRequest),
    api!(PeekRecords, peek_records, PeekRecordsRequest),
    api!(AcquireRecords, acquire_records, AcquireRecordsRequest),
    api!(AcceptInTransaction, accept_in_transaction, AcceptInTransactionRequest),
    api!(UpdateQueueTransaction, update_queue_transaction, UpdateQueueTransactionRequest),
    api!(ExportSlices, export_slices, ExportSlicesRequest),
    api!(RestoreSlices, restore_slices, RestoreSlicesRequest),
    api!(AlterStore, alter_store, AlterStoreRequest, within | _ | WAIT_DEFAULT_MS),
    api!(DescribeStore, describe_store, DescribeStoreRequest),
    api!(DescribeSetAside, describe_set_aside, DescribeSetAsideRequest),
    api!(ReadSetAside, read_set_aside, ReadSetAsideRequest),
    api!(RestoreTopic, restore_topic, RestoreTopicRequest, within | _ | WAIT_DEFAULT_MS),
    api!(PurgeTopic, purge_topic, PurgeTopicRequest, within | _ | WAIT_DEFAULT_MS),
    api!(NoteDamage, note_damage, NoteDamageRequest, within | _ | WAIT_DEFAULT_MS),
    api!(SurveyStore, survey_store, SurveyStoreRequest),
    api!(ManageRepair, manage_repair, ManageRepairRequest, within | _ | WAIT_DEFAULT_MS),
    api!(ManageQueue, manage_queue, ManageQueueRequest),
    api!(PeekDead, peek_dead, PeekDeadRequest),
    api!(AcquireDead, acquire_dead, AcquireDeadRequest),
    api!(SurveyQueues, survey_queues, SurveyQueuesRequest),
    api!(AlterAccess, alter_access, AlterAccessRequest, within | _ | WAIT_DEFAULT_MS),
    api!(AlterTable, alter_table, AlterTableRequest, within | _ | WAIT_DEFAULT_MS),
    api!(DescribeTables, describe_tables, DescribeTablesRequest, within | _ | WAIT_DEFAULT_MS),
    api!(LoadTable, load_table, LoadTableRequest),
    api!(SumUpPartitions, sum_up_partitions, SumUpPartitionsRequest),
];

impl Api {
    pub(super) fn find(key: i16) -> Option<(usize, &'static Self)> {
        APIS.iter().enumerate().find(|(_, api)| api.key == key)
    }

    /// Whether Kafka has this API. ApiVersions lists no others, because some clients fail on unknown keys.
    pub(super) fn is_kafka_api(&self) -> bool {
        self.key < MirrorAppendRequest::KEY
    }

    fn serves(&self, version: i16) -> bool {
        (self.versions.0..=self.versions.1).contains(&version)
    }

    fn is_flexible(&self, version: i16) -> bool {
        version >= self.shape.flexible_since
    }

    /// Decodes a body whose shape is valid, and handles it on this broker.
    pub(super) fn handle(&self, context: &RequestContext, body: Bytes) -> Result<HandlerAction, String> {
        (self.handle)(context, body)
    }
}

/// A request with a parsed header and a body whose shape is valid.
pub(super) struct ValidRequest {
    row: usize,
    pub(super) api: &'static Api,
    pub(super) version: i16,
    pub(super) client_id: Option<StrBytes>,
    pub(super) body: Bytes,
}

impl ValidRequest {
    /// Validates a frame without its length prefix.
    pub(super) fn of(mut frame: Bytes) -> Result<Self, Refusal> {
        let FixedHeader { api_key, api_version: version, .. } = FixedHeader::take(&mut frame)?;
        let (row, api) = Api::find(api_key).ok_or(Refusal::ApiKey(api_key))?;
        if !api.serves(version) {
            return Err(Refusal::Version { api: api.name, version });
        }
        let client_id = take_client_id(&mut frame, api.is_flexible(version))?;
        let malformed = |error| Refusal::Malformed { api: api.name, version, error };
        // Like Kafka, ignore trailing bytes. librdkafka 2.12 sends three in its Metadata request for all topics.
        frame.truncate(shape::message_len(api.shape, version, &frame).map_err(malformed)?);
        Ok(Self { row, api, version, client_id, body: frame })
    }
}

fn decoded<R: Decodable>(mut body: Bytes, version: i16) -> Result<R, String> {
    let request = R::decode(&mut body, version).map_err(|error| error.to_string())?;
    if body.is_empty() { Ok(request) } else { Err(format!("{} bytes are left over", body.len())) }
}

/// Validates and decodes arbitrary bytes without calling a handler. The fuzzer checks that this never panics.
pub fn fuzz_request(bytes: &[u8]) {
    let mut frame = Bytes::copy_from_slice(bytes);
    let Ok(header) = FixedHeader::take(&mut frame) else { return };
    let Some((_, api)) = Api::find(header.api_key).filter(|(_, api)| api.serves(header.api_version)) else { return };
    let version = header.api_version;
    if take_client_id(&mut frame, api.is_flexible(version)).is_err() {
        return;
    }
    if let Ok(len) = shape::message_len(api.shape, version, &frame) {
        frame.truncate(len);
        // The decoder may still fail, for example on invalid UTF-8.
        let _ = (api.decode)(frame, version);
    }
}

/// The result of dispatching a request.
pub struct DispatchResult {
    /// The header of the response.
    pub header: ReplyHeader,
    /// The response, or the action that replaces it.
    pub action: HandlerAction,
    /// The row of the API, for [`Dispatcher::answered`].
    pub api: usize,
    /// The milliseconds for which the connection must not be read, because its client exceeds a quota.
    pub throttle_ms: i32,
}

/// Passes requests to their handlers. All connections share one dispatcher.
#[derive(Debug)]
pub struct Dispatcher {
    broker: Arc<BrokerServices>,
    metrics: Vec<ApiMetrics>,
}

#[derive(Debug)]
struct ApiMetrics {
    requests: Counter,
    latency: Histogram,
}

impl Dispatcher {
    /// Creates a dispatcher and registers its metrics.
    pub fn new(broker: Arc<BrokerServices>, registry: &Registry) -> Self {
        let metrics = APIS.iter().map(|api| {
            let labels = [("api", api.name)];
            ApiMetrics {
                requests: registry.counter("tidemark_requests_total", "requests by API", &labels),
                latency: registry.histogram(
                    "tidemark_request_seconds",
                    "time from the last byte of a request to the last byte of its response",
                    &labels,
                ),
            }
        });
        Self { metrics: metrics.collect(), broker }
    }

    /// Validates a frame and starts to handle it.
    ///
    /// # Errors
    /// The request is invalid. The connection must close without a response.
    pub fn dispatch(&self, connection: &Arc<ConnectionInfo>, frame: Bytes) -> Result<DispatchResult, Refusal> {
        let FixedHeader { api_key, api_version, correlation_id } = FixedHeader::take(&mut frame.clone())?;
        if api_key == ApiKey::ApiVersions as i16
            && let Some((row, _)) = Api::find(api_key).filter(|(_, api)| !api.serves(api_version))
        {
            let header = ReplyHeader { correlation_id, tagged: false };
            return Ok(DispatchResult { header, action: api_versions::unsupported(), api: row, throttle_ms: 0 });
        }
        let ValidRequest { row, api, version, client_id, body } = ValidRequest::of(frame.clone())?;
        let context = RequestContext::new(&self.broker, connection.clone(), (api.key, version), client_id);
        let undecodable = |error| Refusal::Undecodable { api: api.name, version, error };
        let is_own = api.key == ApiKey::IncrementalAlterConfigs as i16
            && incremental_alter_configs::is_local(&context, body.clone());
        let (action, throttle_ms) = throttle::metered(&context, api.key, frame.len(), || {
            match api.forwarded.zip(self.broker.forward.clone()).filter(|_| !is_own) {
                None => api.handle(&context, body).map_err(undecodable),
                Some((timeout_ms, forward)) => {
                    let timeout_ms = timeout_ms(body.clone(), version).map_err(undecodable)?;
                    Ok(ControllerRequest { api, context: context.clone(), forward, frame, body, timeout_ms }.action())
                }
            }
        })?;
        if let Some(metrics) = self.metrics.get(row) {
            metrics.requests.increment();
        }
        // Clients read the ApiVersions response before they know the broker's versions, so its header is never
        // flexible.
        let tagged = api.is_flexible(version) && api.key != ApiKey::ApiVersions as i16;
        Ok(DispatchResult { header: ReplyHeader { correlation_id, tagged }, action, api: row, throttle_ms })
    }

    /// Counts a new connection against the `connection_creation_rate` of its address.
    ///
    /// # Errors
    /// The quota is exceeded. The connection must be held for the returned time and then closed.
    pub fn admit_connection(&self, address: IpAddr) -> Result<(), Duration> {
        let Some(quota) = Quota::of_address(&self.broker.controller.image(), address) else { return Ok(()) };
        let charged = self.broker.config.quota_usage.try_charge(&quota, 1.0);
        charged.map_err(|throttle_ms| Duration::from_millis(throttle_ms.unsigned_abs().into()))
    }

    /// Returns this broker's view of itself.
    pub(crate) fn liveness(&self) -> &crate::liveness::Liveness {
        self.broker.controller.liveness()
    }

    /// The dynamic value of a broker setting, if it has one.
    pub fn changed_setting<T: FromStr>(&self, key: &str) -> Option<T> {
        self.broker.controller.image().broker_config(self.broker.node_id, key)?.trim().parse().ok()
    }

    /// Reports that a response was cut short because the first byte of this part could not be read from disk.
    pub fn cannot_read(&self, part: &Part) {
        if let Part::File { file, position, .. } = part {
            self.broker.partitions.cannot_read(file, *position);
        }
    }

    /// Records the latency of a response that was sent.
    pub fn answered(&self, api: usize, after: Duration) {
        if let Some(metrics) = self.metrics.get(api) {
            metrics.latency.observe(after);
        }
    }
}

mod direct;
#[cfg(test)]
mod tests;
