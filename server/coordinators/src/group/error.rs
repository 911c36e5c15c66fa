//! Errors of the group coordinator, with one variant per Kafka error code. `api` maps them to the codes.

use crate::coordinator::CoordinatorError;

/// An error for a whole request or for one partition of a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum GroupError {
    /// UNKNOWN_SERVER_ERROR (-1): the log rejected the records.
    #[error("the group's record could not be written")]
    Unknown,
    /// OFFSET_METADATA_TOO_LARGE (12).
    #[error("the metadata of the offset is too large")]
    OffsetMetadataTooLarge,
    /// COORDINATOR_LOAD_IN_PROGRESS (14).
    #[error("the coordinator is loading")]
    CoordinatorLoadInProgress,
    /// COORDINATOR_NOT_AVAILABLE (15).
    #[error("the coordinator is not available")]
    CoordinatorNotAvailable,
    /// NOT_COORDINATOR (16).
    #[error("this is not the correct coordinator")]
    NotCoordinator,
    /// ILLEGAL_GENERATION (22).
    #[error("the generation id does not match the group's current generation")]
    IllegalGeneration,
    /// INCONSISTENT_GROUP_PROTOCOL (23).
    #[error("the member's protocol type or protocols are incompatible with the group")]
    InconsistentGroupProtocol,
    /// INVALID_GROUP_ID (24).
    #[error("the group id is invalid")]
    InvalidGroupId,
    /// UNKNOWN_MEMBER_ID (25).
    #[error("the member is not in the group")]
    UnknownMemberId,
    /// INVALID_SESSION_TIMEOUT (26).
    #[error("the session timeout is not within the broker's limits")]
    InvalidSessionTimeout,
    /// REBALANCE_IN_PROGRESS (27).
    #[error("the group is rebalancing, so a rejoin is needed")]
    RebalanceInProgress,
    /// INVALID_PRODUCER_EPOCH (47): the producer has been fenced.
    #[error("the producer's epoch is not valid any more")]
    InvalidProducerEpoch,
    /// INVALID_TXN_STATE (48): the partition is not in the producer's transaction.
    #[error("the group's partition is not in the producer's transaction")]
    InvalidTxnState,
    /// TRANSACTION_COORDINATOR_FENCED (52): a marker of a coordinator that another has replaced.
    #[error("another broker coordinates the transaction")]
    TransactionCoordinatorFenced,
    /// NON_EMPTY_GROUP (68).
    #[error("the group is not empty")]
    NonEmptyGroup,
    /// GROUP_ID_NOT_FOUND (69).
    #[error("the group id does not exist")]
    GroupIdNotFound,
    /// MEMBER_ID_REQUIRED (79): join again with the member id given.
    #[error("the group member needs to have a valid member id before entering the group")]
    MemberIdRequired,
    /// GROUP_MAX_SIZE_REACHED (81).
    #[error("the group has reached its maximum size")]
    GroupMaxSizeReached,
    /// FENCED_INSTANCE_ID (82): another member has this instance id now.
    #[error("the instance id belongs to another member")]
    FencedInstanceId,
    /// FENCED_MEMBER_EPOCH (110): the member must give up its partitions and join again.
    #[error("the member epoch is fenced; the member must rejoin")]
    FencedMemberEpoch,
    /// UNRELEASED_INSTANCE_ID (111).
    #[error("the instance id is still in use by another member")]
    UnreleasedInstanceId,
    /// STALE_MEMBER_EPOCH (113): the member asks again once it knows its new epoch.
    #[error("the member epoch is stale")]
    StaleMemberEpoch,
    /// INVALID_REGULAR_EXPRESSION (128).
    #[error("the regular expression is not valid")]
    InvalidRegularExpression,
    /// UNSUPPORTED_VERSION (35): members of a consumer group commit with v9 or later.
    #[error("members that use the consumer protocol need OffsetCommit version 9 or later")]
    UnsupportedVersion,
    /// GROUP_SUBSCRIBED_TO_TOPIC (86).
    #[error("the group is subscribed to the topic")]
    GroupSubscribedToTopic,
    /// FENCED_STATE_EPOCH (124): the state of a share group's partition was reset, or another leader has loaded it.
    #[error("the state of the partition has another owner")]
    FencedStateEpoch,
}

impl From<CoordinatorError> for GroupError {
    fn from(error: CoordinatorError) -> Self {
        match error {
            CoordinatorError::LoadInProgress => Self::CoordinatorLoadInProgress,
            CoordinatorError::NotCoordinator => Self::NotCoordinator,
            CoordinatorError::NotAvailable => Self::CoordinatorNotAvailable,
            CoordinatorError::InvalidProducerEpoch => Self::InvalidProducerEpoch,
            CoordinatorError::InvalidTxnState => Self::InvalidTxnState,
            CoordinatorError::TransactionCoordinatorFenced => Self::TransactionCoordinatorFenced,
            // Since Kafka 4.0 its coordinator has no code of its own for a commit above a batch's size.
            CoordinatorError::TooLarge | CoordinatorError::Refused => Self::Unknown,
        }
    }
}
