//! The requests for share groups that selectors, browsers and transactions need. They need level 2 of the cluster, and
//! all but the last go to a partition's leader. From the first two on, that leader delivers only committed records.
//!
//! ```text
//! PeekRecords             returns waiting records without acquiring them
//! AcquireRecords          is ReceiveRecords, and can name the offsets
//! AcceptInTransaction     accepts acquired records if a transaction commits
//! UpdateQueueTransaction  stores such records, or asks for their result (from the leader to the group's coordinator)
//! ```

use kafka_protocol::protocol::Request;
use uuid::Uuid;

use crate::{
    own_message::{exchanges, fields},
    queue::{HeldLock, ReceiveRecordsRequest, ReceiveRecordsResponse},
    share::FetchedPartition,
};

/// The delivery count in the responses of this module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attempt {
    /// The number of the attempt, counted from 1.
    pub number: i16,
    /// An operator has asked for the record, so its lifetime no longer counts. The count is then negative.
    pub is_redriven: bool,
}

impl Attempt {
    /// Returns the delivery count.
    pub fn encode(self) -> i16 {
        if self.is_redriven { -self.number } else { self.number }
    }

    /// Reads a delivery count.
    pub fn decode(count: i16) -> Self {
        Self { number: count.saturating_abs(), is_redriven: count < 0 }
    }
}

fields! {
    /// Reads the waiting records of the first partition that has some. It needs Read on the group and on the topic.
    PeekRecordsRequest {
        /// The share group. A new one begins where [`crate::queue::FROM_DEFAULT`] says.
        group_id: String,
        /// The topic.
        topic_id: Uuid,
        /// A browser sees each record once, even one that waits for its key. Any other reader goes back for the records
        /// that have become available again.
        browses: bool,
        /// The longest wait for records.
        max_wait_ms: i32,
        /// The most offsets. With 0, the request only waits.
        max_records: i32,
        /// The partitions, in the order in which they are tried.
        cursors: Vec<PeekCursor>,
    }

    /// How far a reader has looked at a partition.
    PeekCursor {
        /// The partition.
        partition: i32,
        /// The leader's count of the times at which records became available again, or 0 at first.
        epoch: i64,
        /// The next offset.
        offset: i64,
    }

    /// The response to PeekRecords.
    PeekRecordsResponse {
        /// How long the client must pause because of a quota.
        throttle_time_ms: i32,
        /// The error, or the records. Their ranges are listed as acquired.
        found: FetchedPartition,
        /// The place after these records. The partition is -1 if the reader has seen everything.
        cursor: PeekCursor,
    }

    /// Acquires committed records. It needs Read on the group and on the topic.
    AcquireRecordsRequest {
        /// The limits.
        receive: ReceiveRecordsRequest,
        /// The ascending offsets that are wanted from the one partition, or none for any.
        offsets: Vec<i64>,
    }

    /// The response to AcquireRecords.
    AcquireRecordsResponse {
        /// The records.
        received: ReceiveRecordsResponse,
    }

    /// A transaction to which AddOffsetsToTxn has added a share group, and a partition in that group.
    QueueTransaction {
        /// The transactional id.
        transactional_id: String,
        /// The producer's id.
        producer_id: i64,
        /// The producer's epoch.
        producer_epoch: i16,
        /// The share group.
        group_id: String,
        /// The topic.
        topic_id: Uuid,
        /// The partition.
        partition: i32,
    }

    /// Passes the locks of all these records to a transaction, or of none. It needs ClusterAction. It must not be
    /// repeated: after any error, the producer aborts and takes a new epoch.
    AcceptInTransactionRequest {
        /// The transaction.
        transaction: QueueTransaction,
        /// The records by ascending offset.
        locks: Vec<HeldLock>,
    }

    /// The response to AcceptInTransaction.
    AcceptInTransactionResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
    }

    /// Writes offsets into a transaction, or waits for its result. It needs ClusterAction.
    UpdateQueueTransactionRequest {
        /// The transaction.
        transaction: QueueTransaction,
        /// The owner of the partition's state.
        owner: i64,
        /// A random number that names these offsets.
        number: i64,
        /// The ascending offsets. Without any, the request asks for the result.
        offsets: Vec<i64>,
    }

    /// The response to UpdateQueueTransaction. COORDINATOR_NOT_AVAILABLE can mean that the transaction is still open.
    UpdateQueueTransactionResponse {
        /// Kafka's error code.
        error_code: i16,
        /// Whether the transaction has committed with these offsets.
        is_committed: bool,
    }
}

exchanges! {
    30150 "PeekRecords": PeekRecordsRequest => PeekRecordsResponse, throttle_time_ms;
    30151 "AcquireRecords": AcquireRecordsRequest => AcquireRecordsResponse;
    30152 "AcceptInTransaction": AcceptInTransactionRequest => AcceptInTransactionResponse;
    30153 "UpdateQueueTransaction": UpdateQueueTransactionRequest => UpdateQueueTransactionResponse;
}

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 4] = [
    (PeekRecordsRequest::KEY, 0, 0),
    (AcquireRecordsRequest::KEY, 0, 0),
    (AcceptInTransactionRequest::KEY, 0, 0),
    (UpdateQueueTransactionRequest::KEY, 0, 0),
];
