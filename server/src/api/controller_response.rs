//! Detects NOT_CONTROLLER in a response, so that the request can be retried on another broker, as Kafka does.

use kafka_protocol::{
    error::ResponseError,
    messages::{
        AddRaftVoterResponse, AlterClientQuotasResponse, AlterConfigsResponse, AlterPartitionReassignmentsResponse,
        AlterUserScramCredentialsResponse, CreateAclsResponse, CreatePartitionsResponse, CreateTopicsResponse,
        DeleteAclsResponse, DeleteTopicsResponse, ElectLeadersResponse, FindCoordinatorResponse,
        IncrementalAlterConfigsResponse, InitProducerIdResponse, MetadataResponse, RemoveRaftVoterResponse,
        UnregisterBrokerResponse, UpdateFeaturesResponse,
    },
};
use tidemark_wire::mirror::{AlterMirrorsResponse, ReportMirroredResponse};

/// A response with error codes.
pub(super) trait ControllerResponse {
    /// Whether any of its error codes is this one.
    fn has_error(&self, code: i16) -> bool;

    /// Whether the responding broker was not the controller.
    fn is_not_controller(&self) -> bool {
        self.has_error(ResponseError::NotController.code())
    }
}

/// Implements the trait from a response type and an expression that tests all its error codes.
macro_rules! answers {
    ($($answer:ty: |$message:ident, $is:ident| $found:expr;)*) => {
        $(impl ControllerResponse for $answer {
            fn has_error(&self, code: i16) -> bool {
                let ($message, $is) = (self, |found: i16| found == code);
                $found
            }
        })*
    };
}

answers! {
    CreateTopicsResponse: |answer, is| answer.topics.iter().any(|topic| is(topic.error_code));
    DeleteTopicsResponse: |answer, is| answer.responses.iter().any(|topic| is(topic.error_code));
    CreatePartitionsResponse: |answer, is| answer.results.iter().any(|topic| is(topic.error_code));
    AlterConfigsResponse: |answer, is| answer.responses.iter().any(|resource| is(resource.error_code));
    IncrementalAlterConfigsResponse: |answer, is| answer.responses.iter().any(|resource| is(resource.error_code));
    ElectLeadersResponse: |answer, is| is(answer.error_code) || {
        let mut results = answer.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
        results.any(|partition| is(partition.error_code))
    };
    AlterClientQuotasResponse: |answer, is| answer.entries.iter().any(|entry| is(entry.error_code));
    AlterPartitionReassignmentsResponse: |answer, is| is(answer.error_code) || {
        let mut partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.any(|partition| is(partition.error_code))
    };
    CreateAclsResponse: |answer, is| answer.results.iter().any(|acl| is(acl.error_code));
    DeleteAclsResponse: |answer, is| answer.filter_results.iter().any(|filter| is(filter.error_code));
    AlterUserScramCredentialsResponse: |answer, is| answer.results.iter().any(|user| is(user.error_code));
    AlterMirrorsResponse: |answer, is| answer.topics.iter().any(|topic| is(topic.error_code));
    ReportMirroredResponse: |answer, is| is(answer.error_code);
    AddRaftVoterResponse: |answer, is| is(answer.error_code);
    RemoveRaftVoterResponse: |answer, is| is(answer.error_code);
    UnregisterBrokerResponse: |answer, is| is(answer.error_code);
    UpdateFeaturesResponse: |answer, is| is(answer.error_code);
    // These requests are never forwarded.
    MetadataResponse: |_answer, _is| false;
    FindCoordinatorResponse: |_answer, _is| false;
    InitProducerIdResponse: |_answer, _is| false;
}
