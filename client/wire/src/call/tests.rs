//! Tests the response shapes against kafka-protocol's encoder in every version, and against invalid input.

use bytes::BufMut;
use kafka_protocol::messages::*;
use proptest::prelude::*;

use super::*;

fn name(text: &'static str) -> StrBytes {
    StrBytes::from_static_str(text)
}

fn topic() -> TopicName {
    TopicName(name("topic"))
}

/// Checks in every version that an encoded response decodes to itself, and that no truncation of it decodes.
fn holds<C: Call>(responses: impl Fn(i16) -> C::Response)
where
    C::Response: PartialEq + std::fmt::Debug,
{
    for version in C::VERSIONS.min..=C::VERSION_MAX {
        let response = responses(version);
        let body = body::<C>(version, &response);
        let decoded = decode_answer::<C>(version, body.clone());
        assert_eq!(decoded.as_ref().ok(), Some(&response), "{} {version}: {decoded:?}", C::NAME);
        for len in 0..body.len() {
            assert!(decode_answer::<C>(version, body.slice(..len)).is_err(), "{} {version} cut to {len}", C::NAME);
        }
        let longer = [&body[..], &[0]].concat();
        assert!(decode_answer::<C>(version, longer.into()).is_err(), "{} {version} and a byte", C::NAME);
    }
}

fn body<C: Call>(version: i16, response: &C::Response) -> Bytes {
    let mut body = BytesMut::new();
    if <C::Response as HeaderVersion>::header_version(version) >= 1 {
        // One unknown tag of two bytes.
        body.put_slice(&[1, 9, 2, 0, 0]);
    }
    response.encode(&mut body, version).unwrap();
    body.freeze()
}

#[test]
fn responses_about_the_cluster_match_their_shapes() {
    use api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
    holds::<ApiVersionsRequest>(|version| {
        let response = ApiVersionsResponse::default().with_api_keys(vec![ApiVersion::default().with_max_version(9); 3]);
        let response = if version >= 1 { response.with_throttle_time_ms(5) } else { response };
        if version < 3 {
            return response;
        }
        response
            .with_supported_features(vec![SupportedFeatureKey::default().with_name(name("f"))])
            .with_finalized_features(vec![FinalizedFeatureKey::default().with_name(name("f"))])
            .with_finalized_features_epoch(3)
            .with_zk_migration_ready(true)
    });
    use metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
    holds::<MetadataRequest>(|version| {
        let partition = MetadataResponsePartition::default()
            .with_replica_nodes(vec![BrokerId(1), BrokerId(2)])
            .with_isr_nodes(vec![BrokerId(1)]);
        let topic = MetadataResponseTopic::default().with_name(Some(topic())).with_partitions(vec![partition; 2]);
        let rack = (version >= 1).then(|| name("r"));
        let broker = MetadataResponseBroker::default().with_host(name("host")).with_port(1).with_rack(rack);
        MetadataResponse::default().with_brokers(vec![broker]).with_topics(vec![topic])
    });
    use describe_log_dirs_response::{DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic};
    holds::<DescribeLogDirsRequest>(|_| {
        let partitions = vec![DescribeLogDirsPartition::default(); 2];
        let topic = DescribeLogDirsTopic::default().with_name(topic()).with_partitions(partitions);
        let dir = DescribeLogDirsResult::default().with_log_dir(name("/d")).with_topics(vec![topic]);
        DescribeLogDirsResponse::default().with_results(vec![dir])
    });
}

#[test]
fn ends_of_epochs_have_their_shape() {
    use offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
    holds::<OffsetForLeaderEpochRequest>(|_| {
        let partitions = vec![EpochEndOffset::default().with_end_offset(7); 2];
        let topics = vec![OffsetForLeaderTopicResult::default().with_topic(topic()).with_partitions(partitions)];
        OffsetForLeaderEpochResponse::default().with_topics(topics)
    });
}

#[test]
fn responses_about_records_match_their_shapes() {
    use produce_response::{BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint};
    use produce_response::{PartitionProduceResponse, TopicProduceResponse};
    holds::<ProduceRequest>(|version| {
        let mut partition = PartitionProduceResponse::default().with_base_offset(7);
        if version >= 8 {
            let error = BatchIndexAndErrorMessage::default().with_batch_index_error_message(Some(name("bad")));
            partition = partition.with_record_errors(vec![error]).with_error_message(Some(name("why")));
        }
        if version >= 10 {
            partition = partition.with_current_leader(LeaderIdAndEpoch::default().with_leader_id(BrokerId(4)));
        }
        let response = TopicProduceResponse::default().with_partition_responses(vec![partition; 2]);
        let response = if version < 13 { response.with_name(topic()) } else { response };
        let response = ProduceResponse::default().with_responses(vec![response]);
        if version >= 10 { response.with_node_endpoints(vec![NodeEndpoint::default()]) } else { response }
    });
    use fetch_response::{AbortedTransaction, EpochEndOffset, FetchableTopicResponse, PartitionData, SnapshotId};
    holds::<FetchRequest>(|version| {
        let mut partition = PartitionData::default()
            .with_aborted_transactions(Some(vec![AbortedTransaction::default(); 2]))
            .with_records(Some(Bytes::from_static(b"batches")));
        if version >= 12 {
            partition = partition
                .with_diverging_epoch(EpochEndOffset::default().with_epoch(3))
                .with_current_leader(fetch_response::LeaderIdAndEpoch::default().with_leader_epoch(2))
                .with_snapshot_id(SnapshotId::default().with_epoch(1));
        }
        let none = PartitionData::default().with_aborted_transactions(None).with_records(None);
        let response = FetchableTopicResponse::default().with_partitions(vec![partition, none]);
        let response = if version < 13 { response.with_topic(topic()) } else { response };
        let response = FetchResponse::default().with_responses(vec![response]);
        let endpoint = fetch_response::NodeEndpoint::default();
        if version >= 16 { response.with_node_endpoints(vec![endpoint]) } else { response }
    });
    use list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
    holds::<ListOffsetsRequest>(|_| {
        let partitions = vec![ListOffsetsPartitionResponse::default(); 2];
        let topic = ListOffsetsTopicResponse::default().with_name(topic()).with_partitions(partitions);
        ListOffsetsResponse::default().with_topics(vec![topic])
    });
    holds::<InitProducerIdRequest>(|_| InitProducerIdResponse::default().with_producer_id(ProducerId(5)));
    use delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
    holds::<DeleteRecordsRequest>(|_| {
        let partitions = vec![DeleteRecordsPartitionResult::default(); 2];
        let topic = DeleteRecordsTopicResult::default().with_name(topic()).with_partitions(partitions);
        DeleteRecordsResponse::default().with_topics(vec![topic])
    });
}

#[test]
fn responses_about_topics_and_configs_match_their_shapes() {
    use create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
    holds::<CreateTopicsRequest>(|version| {
        let topic = CreatableTopicResult::default().with_name(topic()).with_error_message(Some(name("why")));
        let config = CreatableTopicConfigs::default().with_name(name("k"));
        let topic =
            if version >= 5 { topic.with_configs(Some(vec![config])).with_topic_config_error_code(29) } else { topic };
        CreateTopicsResponse::default().with_topics(vec![topic])
    });
    holds::<DeleteTopicsRequest>(|_| {
        let topic = delete_topics_response::DeletableTopicResult::default().with_name(Some(topic()));
        DeleteTopicsResponse::default().with_responses(vec![topic])
    });
    holds::<CreatePartitionsRequest>(|_| {
        let topic = create_partitions_response::CreatePartitionsTopicResult::default().with_name(topic());
        CreatePartitionsResponse::default().with_results(vec![topic; 2])
    });
    use describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym};
    holds::<DescribeConfigsRequest>(|_| {
        let synonym = DescribeConfigsSynonym::default().with_name(name("s")).with_value(None);
        let config = DescribeConfigsResourceResult::default().with_name(name("k")).with_synonyms(vec![synonym]);
        let result = DescribeConfigsResult::default().with_configs(vec![config]).with_error_message(None);
        DescribeConfigsResponse::default().with_results(vec![result])
    });
    holds::<IncrementalAlterConfigsRequest>(|_| {
        let result = incremental_alter_configs_response::AlterConfigsResourceResponse::default();
        IncrementalAlterConfigsResponse::default().with_responses(vec![result])
    });
}

#[test]
fn responses_about_several_brokers_match_their_shapes() {
    use describe_cluster_response::DescribeClusterBroker;
    holds::<DescribeClusterRequest>(|version| {
        let broker = DescribeClusterBroker::default().with_host(name("h")).with_port(1).with_is_fenced(version >= 2);
        DescribeClusterResponse::default().with_cluster_id(name("c")).with_brokers(vec![broker; 2])
    });
    use describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData};
    holds::<DescribeQuorumRequest>(|version| {
        let replica = ReplicaState::default().with_log_end_offset(7);
        let replica = if version >= 1 { replica.with_last_fetch_timestamp(5) } else { replica };
        let partition = PartitionData::default().with_leader_id(BrokerId(2)).with_current_voters(vec![replica; 2]);
        let topic = TopicData::default().with_topic_name(topic()).with_partitions(vec![partition]);
        let response = DescribeQuorumResponse::default().with_topics(vec![topic]);
        let listener = Listener::default().with_name(name("l")).with_host(name("h")).with_port(60_000);
        let node = Node::default().with_listeners(vec![listener]);
        if version >= 2 { response.with_nodes(vec![node]) } else { response }
    });
    use elect_leaders_response::{PartitionResult, ReplicaElectionResult};
    holds::<ElectLeadersRequest>(|version| {
        let partition = PartitionResult::default().with_error_code(84).with_error_message(Some(name("why")));
        let topic = ReplicaElectionResult::default().with_topic(topic()).with_partition_result(vec![partition; 2]);
        let response = ElectLeadersResponse::default().with_replica_election_results(vec![topic]);
        if version >= 1 { response.with_error_code(41) } else { response }
    });
    use alter_partition_reassignments_response::{ReassignablePartitionResponse, ReassignableTopicResponse};
    holds::<AlterPartitionReassignmentsRequest>(|_| {
        let partitions = vec![ReassignablePartitionResponse::default().with_error_code(39); 2];
        let topic = ReassignableTopicResponse::default().with_name(topic()).with_partitions(partitions);
        AlterPartitionReassignmentsResponse::default().with_responses(vec![topic])
    });
    use list_partition_reassignments_response::{OngoingPartitionReassignment, OngoingTopicReassignment};
    holds::<ListPartitionReassignmentsRequest>(|_| {
        let partition = OngoingPartitionReassignment::default()
            .with_replicas(vec![BrokerId(1), BrokerId(4)])
            .with_adding_replicas(vec![BrokerId(4)]);
        let topic = OngoingTopicReassignment::default().with_name(topic()).with_partitions(vec![partition]);
        ListPartitionReassignmentsResponse::default().with_topics(vec![topic])
    });
    holds::<UpdateFeaturesRequest>(|version| {
        let result = update_features_response::UpdatableFeatureResult::default().with_feature(name("f"));
        UpdateFeaturesResponse::default().with_results(if version < 2 { vec![result] } else { Vec::new() })
    });
    holds::<UnregisterBrokerRequest>(|_| UnregisterBrokerResponse::default().with_error_message(Some(name("why"))));
    holds::<AddRaftVoterRequest>(|_| AddRaftVoterResponse::default().with_error_message(Some(name("why"))));
    holds::<RemoveRaftVoterRequest>(|_| RemoveRaftVoterResponse::default().with_error_message(None));
}

#[test]
fn responses_about_groups_match_their_shapes() {
    holds::<FindCoordinatorRequest>(|version| {
        let (host, why) = (name("h"), Some(name("why")));
        let coordinator = find_coordinator_response::Coordinator::default();
        let coordinator = coordinator.with_key(name("g")).with_host(host.clone()).with_error_message(why.clone());
        match version {
            0 => FindCoordinatorResponse::default().with_host(host).with_port(1),
            1..=3 => FindCoordinatorResponse::default().with_host(host).with_error_message(why),
            _ => FindCoordinatorResponse::default().with_coordinators(vec![coordinator; 2]),
        }
    });
    use offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
    holds::<OffsetCommitRequest>(|_| {
        let partitions = vec![OffsetCommitResponsePartition::default().with_error_code(12); 2];
        let topic = OffsetCommitResponseTopic::default().with_name(topic()).with_partitions(partitions);
        OffsetCommitResponse::default().with_topics(vec![topic])
    });
    use offset_fetch_response::{OffsetFetchResponseGroup, OffsetFetchResponseTopics};
    use offset_fetch_response::{
        OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    };
    holds::<OffsetFetchRequest>(|version| {
        if version >= 8 {
            let partitions = vec![OffsetFetchResponsePartitions::default().with_metadata(Some(name("m"))); 2];
            let topic = OffsetFetchResponseTopics::default().with_name(topic()).with_partitions(partitions);
            let group = OffsetFetchResponseGroup::default().with_topics(vec![topic]).with_error_code(16);
            return OffsetFetchResponse::default().with_groups(vec![group; 2]);
        }
        let partitions = vec![OffsetFetchResponsePartition::default().with_committed_offset(7); 2];
        let topic = OffsetFetchResponseTopic::default().with_name(topic()).with_partitions(partitions);
        let response = OffsetFetchResponse::default().with_topics(vec![topic]);
        if version >= 2 { response.with_error_code(16) } else { response }
    });
    use offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
    holds::<OffsetDeleteRequest>(|_| {
        let partitions = vec![OffsetDeleteResponsePartition::default().with_error_code(86); 2];
        let topic = OffsetDeleteResponseTopic::default().with_name(topic()).with_partitions(partitions);
        OffsetDeleteResponse::default().with_topics(vec![topic])
    });
}

#[test]
fn descriptions_of_groups_match_their_shapes() {
    use describe_groups_response::{DescribedGroup, DescribedGroupMember};
    holds::<DescribeGroupsRequest>(|version| {
        let member = DescribedGroupMember::default().with_member_id(name("m")).with_member_metadata(vec![1, 2].into());
        let group = DescribedGroup::default().with_group_state(name("Stable")).with_members(vec![member; 2]);
        let group = if version >= 6 { group.with_error_message(Some(name("why"))) } else { group };
        DescribeGroupsResponse::default().with_groups(vec![group])
    });
    use consumer_group_describe_response as consumers;
    holds::<ConsumerGroupDescribeRequest>(|version| {
        let topic = consumers::TopicPartitions::default().with_topic_name(topic()).with_partitions(vec![1, 2]);
        let member = consumers::Member::default()
            .with_assignment(consumers::Assignment::default().with_topic_partitions(vec![topic; 2]))
            .with_member_type(if version >= 1 { 1 } else { -1 });
        let group = consumers::DescribedGroup::default().with_members(vec![member; 2]);
        ConsumerGroupDescribeResponse::default().with_groups(vec![group])
    });
    use share_group_describe_response as sharers;
    holds::<ShareGroupDescribeRequest>(|_| {
        let topic = sharers::TopicPartitions::default().with_topic_name(topic()).with_partitions(vec![1, 2]);
        let assignment = sharers::Assignment::default().with_topic_partitions(vec![topic; 2]);
        let group = sharers::DescribedGroup::default()
            .with_members(vec![sharers::Member::default().with_assignment(assignment); 2])
            .with_error_message(Some(name("why")));
        ShareGroupDescribeResponse::default().with_groups(vec![group])
    });
    use describe_share_group_offsets_response as shared;
    holds::<DescribeShareGroupOffsetsRequest>(|_| {
        let partition = shared::DescribeShareGroupOffsetsResponsePartition::default().with_start_offset(7);
        let topic = shared::DescribeShareGroupOffsetsResponseTopic::default().with_partitions(vec![partition; 2]);
        let group = shared::DescribeShareGroupOffsetsResponseGroup::default().with_topics(vec![topic; 2]);
        DescribeShareGroupOffsetsResponse::default().with_groups(vec![group])
    });
    holds::<ListGroupsRequest>(|_| {
        let group = list_groups_response::ListedGroup::default().with_protocol_type(name("consumer"));
        ListGroupsResponse::default().with_groups(vec![group; 2])
    });
    holds::<DeleteGroupsRequest>(|_| {
        let result = delete_groups_response::DeletableGroupResult::default().with_error_code(68);
        DeleteGroupsResponse::default().with_results(vec![result; 2])
    });
}

#[test]
fn responses_to_members_of_groups_match_their_shapes() {
    use join_group_response::JoinGroupResponseMember;
    holds::<JoinGroupRequest>(|version| {
        let member = JoinGroupResponseMember::default().with_member_id(name("m")).with_metadata(vec![1, 2].into());
        let instance = (version >= 5).then(|| name("i"));
        let response = JoinGroupResponse::default()
            .with_generation_id(3)
            .with_protocol_name(Some(name("range")))
            .with_members(vec![member.with_group_instance_id(instance); 2]);
        if version >= 9 { response.with_skip_assignment(true) } else { response }
    });
    holds::<SyncGroupRequest>(|version| {
        let response = SyncGroupResponse::default().with_assignment(vec![1, 2].into());
        if version >= 5 { response.with_protocol_name(Some(name("range"))) } else { response }
    });
    holds::<HeartbeatRequest>(|_| HeartbeatResponse::default().with_error_code(27));
    holds::<LeaveGroupRequest>(|version| {
        let member = leave_group_response::MemberResponse::default().with_member_id(name("m")).with_error_code(25);
        let response = LeaveGroupResponse::default();
        if version >= 3 { response.with_members(vec![member; 2]) } else { response }
    });
}

#[test]
fn responses_about_transactions_match_their_shapes() {
    let id = || TransactionalId(name("id"));
    holds::<ListTransactionsRequest>(|_| {
        let listed = list_transactions_response::TransactionState::default().with_transactional_id(id());
        ListTransactionsResponse::default()
            .with_unknown_state_filters(vec![name("odd")])
            .with_transaction_states(vec![listed.with_transaction_state(name("Ongoing")); 2])
    });
    holds::<DescribeTransactionsRequest>(|_| {
        use describe_transactions_response::{TopicData, TransactionState};
        let topic = TopicData::default().with_topic(topic()).with_partitions(vec![0, 1]);
        let described = TransactionState::default().with_transactional_id(id()).with_topics(vec![topic]);
        DescribeTransactionsResponse::default().with_transaction_states(vec![described; 2])
    });
    holds::<DescribeProducersRequest>(|_| {
        use describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
        let producers = vec![ProducerState::default().with_producer_id(ProducerId(5)); 2];
        let partition = PartitionResponse::default().with_active_producers(producers).with_error_message(None);
        let topic = TopicResponse::default().with_name(topic()).with_partitions(vec![partition]);
        DescribeProducersResponse::default().with_topics(vec![topic])
    });
    holds::<AddPartitionsToTxnRequest>(|_| {
        use add_partitions_to_txn_response::{AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult};
        let partitions = vec![AddPartitionsToTxnPartitionResult::default().with_partition_error_code(55); 2];
        let topic = AddPartitionsToTxnTopicResult::default().with_name(topic()).with_results_by_partition(partitions);
        AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(vec![topic])
    });
    holds::<AddOffsetsToTxnRequest>(|_| AddOffsetsToTxnResponse::default().with_error_code(90));
    holds::<EndTxnRequest>(|_| EndTxnResponse::default().with_error_code(90));
    holds::<TxnOffsetCommitRequest>(|_| {
        use txn_offset_commit_response::{TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic};
        let partitions = vec![TxnOffsetCommitResponsePartition::default().with_error_code(22); 2];
        let topic = TxnOffsetCommitResponseTopic::default().with_name(topic()).with_partitions(partitions);
        TxnOffsetCommitResponse::default().with_topics(vec![topic])
    });
    holds::<WriteTxnMarkersRequest>(|_| {
        use write_txn_markers_response::{
            WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
        };
        let partitions = vec![WritableTxnMarkerPartitionResult::default().with_error_code(47); 2];
        let topic = WritableTxnMarkerTopicResult::default().with_name(topic()).with_partitions(partitions);
        let marker = WritableTxnMarkerResult::default().with_producer_id(ProducerId(5)).with_topics(vec![topic]);
        WriteTxnMarkersResponse::default().with_markers(vec![marker])
    });
}

#[test]
fn a_large_count_allocates_nothing() {
    for count in [[0x7f, 0xff, 0xff, 0xff], [0, 1, 0, 0]] {
        let body = [&[0; 4][..], &count].concat();
        assert!(decode_answer::<FetchRequest>(4, body.into()).is_err());
    }
    let compact = [&[0; 11][..], &[0xff, 0xff, 0xff, 0xff, 0x0f]].concat();
    assert!(decode_answer::<FetchRequest>(12, compact.into()).is_err());
}

proptest! {
    #[test]
    fn arbitrary_bytes_cause_no_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300), version in 0_i16..20) {
        let bytes = Bytes::from(bytes);
        let _ = decode_answer::<FetchRequest>(version.clamp(4, 18), bytes.clone());
        let _ = decode_answer::<MetadataRequest>(version.min(13), bytes.clone());
        let _ = decode_answer::<ProduceRequest>(version.clamp(3, 13), bytes.clone());
        let _ = decode_answer::<ApiVersionsRequest>(version.min(4), bytes);
    }
}
