//! Detects NOT_CONTROLLER in a response, so that the request can be retried on another broker, as Kafka does.

use kafka_protocol::messages::{
    AddRaftVoterResponse, AlterClientQuotasResponse, AlterConfigsResponse, AlterPartitionReassignmentsResponse,
    AlterUserScramCredentialsResponse, CreateAclsResponse, CreatePartitionsResponse, CreateTopicsResponse,
    DeleteAclsResponse, DeleteTopicsResponse, ElectLeadersResponse, FindCoordinatorResponse,
    IncrementalAlterConfigsResponse, InitProducerIdResponse, MetadataResponse, RemoveRaftVoterResponse,
    UnregisterBrokerResponse, UpdateFeaturesResponse,
};

use crate::{
    backup::{AlterRestoreResponse, ExportMetadataResponse},
    continuation::ContinueCopyResponse,
    edge::AlterNamespaceResponse,
    health::AlterLossesResponse,
    mirror::{AlterMirrorsResponse, ReportMirroredResponse},
    route::AlterRouteResponse,
    tiering::AlterStoreResponse,
    undo::{PurgeTopicResponse, RestoreTopicResponse},
};

/// A response with error codes.
pub trait ControllerResponse {
    /// Whether the responding broker was not the controller.
    fn is_not_controller(&self) -> bool;
}

/// The error code.
pub const NOT_CONTROLLER: i16 = 41;

/// Implements the trait from a response type and an expression that tests all its error codes.
macro_rules! responses {
    ($($response:ty: |$message:ident, $is:ident| $found:expr;)*) => {
        $(impl ControllerResponse for $response {
            fn is_not_controller(&self) -> bool {
                let ($message, $is) = (self, |found: i16| found == NOT_CONTROLLER);
                $found
            }
        })*
    };
}

responses! {
    CreateTopicsResponse: |response, is| response.topics.iter().any(|topic| is(topic.error_code));
    DeleteTopicsResponse: |response, is| response.responses.iter().any(|topic| is(topic.error_code));
    CreatePartitionsResponse: |response, is| response.results.iter().any(|topic| is(topic.error_code));
    AlterConfigsResponse: |response, is| response.responses.iter().any(|resource| is(resource.error_code));
    IncrementalAlterConfigsResponse: |response, is| response.responses.iter().any(|resource| is(resource.error_code));
    ElectLeadersResponse: |response, is| is(response.error_code) || {
        let mut results = response.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
        results.any(|partition| is(partition.error_code))
    };
    AlterClientQuotasResponse: |response, is| response.entries.iter().any(|entry| is(entry.error_code));
    AlterPartitionReassignmentsResponse: |response, is| is(response.error_code) || {
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.any(|partition| is(partition.error_code))
    };
    CreateAclsResponse: |response, is| response.results.iter().any(|acl| is(acl.error_code));
    DeleteAclsResponse: |response, is| response.filter_results.iter().any(|filter| is(filter.error_code));
    AlterUserScramCredentialsResponse: |response, is| response.results.iter().any(|user| is(user.error_code));
    AlterMirrorsResponse: |response, is| response.topics.iter().any(|topic| is(topic.error_code));
    AlterRestoreResponse: |response, is| is(response.error_code);
    ExportMetadataResponse: |response, is| is(response.error_code);
    AlterNamespaceResponse: |response, is| is(response.error_code);
    AlterRouteResponse: |response, is| is(response.error_code);
    AlterLossesResponse: |response, is| is(response.error_code);
    AlterStoreResponse: |response, is| is(response.error_code);
    PurgeTopicResponse: |response, is| is(response.error_code);
    RestoreTopicResponse: |response, is| is(response.error_code);
    ContinueCopyResponse: |response, is| is(response.error_code);
    ReportMirroredResponse: |response, is| is(response.error_code);
    AddRaftVoterResponse: |response, is| is(response.error_code);
    RemoveRaftVoterResponse: |response, is| is(response.error_code);
    UnregisterBrokerResponse: |response, is| is(response.error_code);
    UpdateFeaturesResponse: |response, is| is(response.error_code);
    // These requests are never forwarded.
    MetadataResponse: |_response, _is| false;
    FindCoordinatorResponse: |_response, _is| false;
    InitProducerIdResponse: |_response, _is| false;
}
