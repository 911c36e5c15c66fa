//! The requests that the client sends, with their encoding and the decoding of their responses. A response is checked
//! against its shape before kafka-protocol decodes it.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::{
    messages::{
        AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddRaftVoterRequest, AlterClientQuotasRequest,
        AlterPartitionReassignmentsRequest, AlterShareGroupOffsetsRequest, AlterUserScramCredentialsRequest,
        ApiVersionsRequest, ConsumerGroupDescribeRequest, CreateAclsRequest, CreatePartitionsRequest,
        CreateTopicsRequest, DeleteAclsRequest, DeleteGroupsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
        DescribeAclsRequest, DescribeClientQuotasRequest, DescribeClusterRequest, DescribeConfigsRequest,
        DescribeGroupsRequest, DescribeLogDirsRequest, DescribeProducersRequest, DescribeQuorumRequest,
        DescribeShareGroupOffsetsRequest, DescribeTransactionsRequest, DescribeUserScramCredentialsRequest,
        ElectLeadersRequest, EndTxnRequest, FetchRequest, FindCoordinatorRequest, HeartbeatRequest,
        IncrementalAlterConfigsRequest, InitProducerIdRequest, JoinGroupRequest, LeaveGroupRequest, ListGroupsRequest,
        ListOffsetsRequest, ListPartitionReassignmentsRequest, ListTransactionsRequest, MetadataRequest,
        OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, OffsetForLeaderEpochRequest, ProduceRequest,
        RemoveRaftVoterRequest, RequestHeader, SaslAuthenticateRequest, SaslHandshakeRequest,
        ShareGroupDescribeRequest, ShareGroupHeartbeatRequest, SyncGroupRequest, TxnOffsetCommitRequest,
        UnregisterBrokerRequest, UpdateFeaturesRequest, WriteTxnMarkersRequest,
    },
    protocol::{Decodable, Encodable, HeaderVersion, Message, Request, StrBytes},
};

use super::{
    frame::LENGTH_LEN,
    response::{cluster, fetch, groups, offsets, produce, quorum, security, topics, transactions},
    shape::{self, Shape, ShapeError},
};
use crate::fields::Reader;

/// A request whose response has a known shape.
pub trait Call: Request {
    /// Kafka's name.
    const NAME: &'static str;
    /// The shape of the response.
    const ANSWER: &'static Shape;
    /// The newest version that is sent.
    const VERSION_MAX: i16 = if Self::VERSIONS.max < <Self::Response as Message>::VERSIONS.max {
        Self::VERSIONS.max
    } else {
        <Self::Response as Message>::VERSIONS.max
    };

    /// Returns how long the client must not send requests on the connection (KIP-219). It is 0 for responses without
    /// `throttle_time_ms` and for older versions, where the broker delays the response instead.
    fn throttle_time_ms(_version: i16, _response: &Self::Response) -> i32 {
        0
    }
}

macro_rules! calls {
    ($($request:ty, $name:literal, $response:path
        $(, throttles since $throttles_since:literal)? $(, up to $version_max:literal)?;)*) => {
        $(impl Call for $request {
            const NAME: &'static str = $name;
            const ANSWER: &'static Shape = &$response;
            $(const VERSION_MAX: i16 = $version_max;)?

            $(fn throttle_time_ms(version: i16, response: &Self::Response) -> i32 {
                if version >= $throttles_since { response.throttle_time_ms } else { 0 }
            })?
        })*
    };
}

calls! {
    ProduceRequest, "Produce", produce::PRODUCE, throttles since 6;
    FetchRequest, "Fetch", fetch::FETCH, throttles since 8;
    ListOffsetsRequest, "ListOffsets", offsets::LIST_OFFSETS, throttles since 3;
    OffsetForLeaderEpochRequest, "OffsetForLeaderEpoch", offsets::OFFSET_FOR_LEADER_EPOCH, throttles since 2;
    MetadataRequest, "Metadata", cluster::METADATA, throttles since 6;
    ApiVersionsRequest, "ApiVersions", cluster::API_VERSIONS, throttles since 2;
    CreateTopicsRequest, "CreateTopics", topics::CREATE_TOPICS, throttles since 3;
    DeleteTopicsRequest, "DeleteTopics", topics::DELETE_TOPICS, throttles since 2;
    DeleteRecordsRequest, "DeleteRecords", offsets::DELETE_RECORDS, throttles since 1;
    InitProducerIdRequest, "InitProducerId", offsets::INIT_PRODUCER_ID, throttles since 1;
    DescribeConfigsRequest, "DescribeConfigs", topics::DESCRIBE_CONFIGS, throttles since 2;
    DescribeLogDirsRequest, "DescribeLogDirs", cluster::DESCRIBE_LOG_DIRS, throttles since 1;
    CreatePartitionsRequest, "CreatePartitions", topics::CREATE_PARTITIONS, throttles since 1;
    IncrementalAlterConfigsRequest, "IncrementalAlterConfigs", topics::INCREMENTAL_ALTER_CONFIGS, throttles since 0;
    DescribeClusterRequest, "DescribeCluster", quorum::DESCRIBE_CLUSTER, throttles since 0;
    UpdateFeaturesRequest, "UpdateFeatures", quorum::UPDATE_FEATURES, throttles since 0;
    DescribeQuorumRequest, "DescribeQuorum", quorum::DESCRIBE_QUORUM;
    ElectLeadersRequest, "ElectLeaders", quorum::ELECT_LEADERS, throttles since 0;
    AlterPartitionReassignmentsRequest, "AlterPartitionReassignments", quorum::ALTER_PARTITION_REASSIGNMENTS, throttles since 0;
    ListPartitionReassignmentsRequest, "ListPartitionReassignments", quorum::LIST_PARTITION_REASSIGNMENTS, throttles since 0;
    UnregisterBrokerRequest, "UnregisterBroker", quorum::DONE_OR_NOT, throttles since 0;
    AddRaftVoterRequest, "AddRaftVoter", quorum::DONE_OR_NOT, throttles since 0;
    RemoveRaftVoterRequest, "RemoveRaftVoter", quorum::DONE_OR_NOT, throttles since 0;
    FindCoordinatorRequest, "FindCoordinator", groups::FIND_COORDINATOR, throttles since 2;
    OffsetCommitRequest, "OffsetCommit", groups::OFFSET_COMMIT, throttles since 4;
    OffsetFetchRequest, "OffsetFetch", groups::OFFSET_FETCH, throttles since 4;
    OffsetDeleteRequest, "OffsetDelete", groups::OFFSET_DELETE, throttles since 0;
    DescribeGroupsRequest, "DescribeGroups", groups::DESCRIBE_GROUPS, throttles since 2;
    ConsumerGroupDescribeRequest, "ConsumerGroupDescribe", groups::CONSUMER_GROUP_DESCRIBE, throttles since 0;
    ShareGroupDescribeRequest, "ShareGroupDescribe", groups::SHARE_GROUP_DESCRIBE, throttles since 0;
    // The next version adds the lag of each partition.
    DescribeShareGroupOffsetsRequest, "DescribeShareGroupOffsets", groups::DESCRIBE_SHARE_GROUP_OFFSETS, throttles since 0, up to 0;
    ShareGroupHeartbeatRequest, "ShareGroupHeartbeat", groups::SHARE_GROUP_HEARTBEAT, throttles since 0;
    AlterShareGroupOffsetsRequest, "AlterShareGroupOffsets", groups::ALTER_SHARE_GROUP_OFFSETS, throttles since 0;
    ListGroupsRequest, "ListGroups", groups::LIST_GROUPS, throttles since 2;
    DeleteGroupsRequest, "DeleteGroups", groups::DELETE_GROUPS, throttles since 1;
    JoinGroupRequest, "JoinGroup", groups::JOIN_GROUP, throttles since 3;
    SyncGroupRequest, "SyncGroup", groups::SYNC_GROUP, throttles since 2;
    HeartbeatRequest, "Heartbeat", groups::HEARTBEAT, throttles since 2;
    LeaveGroupRequest, "LeaveGroup", groups::LEAVE_GROUP, throttles since 2;
    SaslHandshakeRequest, "SaslHandshake", security::SASL_HANDSHAKE;
    SaslAuthenticateRequest, "SaslAuthenticate", security::SASL_AUTHENTICATE;
    DescribeAclsRequest, "DescribeAcls", security::DESCRIBE_ACLS, throttles since 1;
    CreateAclsRequest, "CreateAcls", security::CREATE_ACLS, throttles since 1;
    DeleteAclsRequest, "DeleteAcls", security::DELETE_ACLS, throttles since 1;
    DescribeClientQuotasRequest, "DescribeClientQuotas", security::DESCRIBE_CLIENT_QUOTAS, throttles since 0;
    AlterClientQuotasRequest, "AlterClientQuotas", security::ALTER_CLIENT_QUOTAS, throttles since 0;
    DescribeUserScramCredentialsRequest, "DescribeUserScramCredentials", security::DESCRIBE_USER_SCRAM_CREDENTIALS, throttles since 0;
    AlterUserScramCredentialsRequest, "AlterUserScramCredentials", security::ALTER_USER_SCRAM_CREDENTIALS, throttles since 0;
    ListTransactionsRequest, "ListTransactions", transactions::LIST_TRANSACTIONS, throttles since 0;
    DescribeTransactionsRequest, "DescribeTransactions", transactions::DESCRIBE_TRANSACTIONS, throttles since 0;
    DescribeProducersRequest, "DescribeProducers", transactions::DESCRIBE_PRODUCERS, throttles since 0;
    WriteTxnMarkersRequest, "WriteTxnMarkers", transactions::WRITE_TXN_MARKERS;
    AddPartitionsToTxnRequest, "AddPartitionsToTxn", transactions::ADD_PARTITIONS_TO_TXN, throttles since 1, up to 3;
    // Later versions bump the producer epoch with every transaction (KIP-890).
    AddOffsetsToTxnRequest, "AddOffsetsToTxn", transactions::DONE, throttles since 1, up to 4;
    TxnOffsetCommitRequest, "TxnOffsetCommit", transactions::TXN_OFFSET_COMMIT, throttles since 1, up to 4;
    EndTxnRequest, "EndTxn", transactions::DONE, throttles since 1, up to 4;
}

/// Why a response could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AnswerError {
    /// The header's tagged fields are not well formed.
    #[error("the header's tagged fields reach past the end")]
    Header,
    /// The bytes do not have the shape of the response.
    #[error(transparent)]
    Shape(#[from] ShapeError),
    /// The bytes have the right shape, but the decoder rejects them.
    #[error("{0}")]
    Decode(String),
}

/// Encodes a request with its length and header. The correlation id is 0 until the connection calls
/// [`set_correlation`](super::frame::set_correlation).
///
/// # Errors
/// Returns the encoder's message if this version cannot represent a field.
pub fn encode_request<C: Call>(client_id: &str, version: i16, request: &C) -> Result<BytesMut, String> {
    let header = RequestHeader::default()
        .with_request_api_key(C::KEY)
        .with_request_api_version(version)
        .with_client_id(Some(StrBytes::from_string(client_id.to_owned())));
    let header_version = C::header_version(version);
    let fault = |error: &dyn std::fmt::Display| format!("{} version {version}: {error}", C::NAME);
    let header_len = header.compute_size(header_version).map_err(|error| fault(&error))?;
    let body_len = request.compute_size(version).map_err(|error| fault(&error))?;
    let len = i32::try_from(header_len + body_len).map_err(|error| fault(&error))?;
    let mut frame = BytesMut::with_capacity(LENGTH_LEN + header_len + body_len);
    frame.put_i32(len);
    header.encode(&mut frame, header_version).map_err(|error| fault(&error))?;
    request.encode(&mut frame, version).map_err(|error| fault(&error))?;
    Ok(frame)
}

/// Decodes the bytes after the correlation id. Strings and records are slices of `body`.
///
/// # Errors
/// The bytes are not a valid response. No memory is allocated for counts that exceed the input.
pub fn decode_answer<C: Call>(version: i16, mut body: Bytes) -> Result<C::Response, AnswerError> {
    if <C::Response as HeaderVersion>::header_version(version) >= 1 {
        skip_header_tags(&mut body)?;
    }
    shape::check(C::ANSWER, version, &body)?;
    let decoded = C::Response::decode(&mut body, version).map_err(|error| AnswerError::Decode(error.to_string()))?;
    if body.has_remaining() {
        return Err(AnswerError::Decode(format!("{} bytes were not decoded", body.len())));
    }
    Ok(decoded)
}

/// Skips the tagged fields of the header, for which Kafka defines no tags.
fn skip_header_tags(body: &mut Bytes) -> Result<(), AnswerError> {
    let mut fields = Reader::inside(body, "the header");
    fields.tagged(|_, _| {}).map_err(|_| AnswerError::Header)?;
    body.advance(body.len() - fields.rest().len());
    Ok(())
}

#[cfg(test)]
mod tests;
