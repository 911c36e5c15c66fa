//! The requests and the settings by which operators and receivers deal with the records of a queue. They need level 3 of the
//! cluster.
//!
//! ```text
//! ManageQueue   lists, redrives or deletes records of one partition (to its leader)
//! PeekDead      is PeekRecords for the dead records (to the leader)
//! AcquireDead   is AcquireRecords for them; accepting one ends its death (to the leader)
//! SurveyQueues  lists a broker's receivers, and the queues that have dead records in its partitions
//! ```

use kafka_protocol::protocol::Request;
use uuid::Uuid;

use crate::{
    own_message::{exchanges, fields},
    queue::ReceiveRecordsResponse,
    queue_links::{AcquireRecordsRequest, PeekRecordsRequest, PeekRecordsResponse},
};

/// The group setting with the topics in which the queue exists even without a worker.
pub const TOPICS: &str = "tidemark.share.topics";
/// The group setting that keeps the unfinished records of these topics from retention.
pub const HOLD: &str = "tidemark.share.hold";
/// The group setting with the address for which AMQP or STOMP has stored the queue.
pub const ADDRESS: &str = "tidemark.share.address";
/// The group setting with the offsets at which such a queue was deleted, and at which its successor begins.
pub const DELETED_AT: &str = "tidemark.share.deleted.at";
/// The group setting that lets a consumer group take the name of such a queue, because it has had no receiver.
pub const PROVISIONAL: &str = "tidemark.share.provisional";
/// The group setting with the number of failed attempts that no delay follows.
pub const IMMEDIATE_RETRIES: &str = "tidemark.share.retry.immediate";
/// The group setting with the number of locked records that do not count against the default limit of locks.
pub const PREFETCH_MAX: &str = "tidemark.share.prefetch.max";
/// The header with a record's priority, from 0 to 9.
pub const PRIORITY_HEADER: &str = "tidemark-priority";
/// The header with the one queue whose receivers of AMQP and STOMP get a record.
pub const QUEUE_HEADER: &str = "amqp-queue";
/// The header of a copy whose original has expired. The copy does not expire again.
pub const EXPIRED_HEADER: &str = "amqp-has-expired";
/// The priority of a record without that header.
pub const USUAL_PRIORITY: u8 = 4;

/// The topic setting with the address for which AMQP or STOMP uses the topic.
pub const ADDRESS_NAME: &str = "tidemark.address.name";
/// The topic setting that says whether the first client has used that address as a queue or as a topic.
pub const ADDRESS_KIND: &str = "tidemark.address.kind";
/// The topic setting with the time after which an unused address is deleted.
pub const ADDRESS_UNUSED_MS: &str = "tidemark.address.unused.ms";
/// The topic setting that refuses records while an unused address is deleted.
pub const ADDRESS_CLOSING: &str = "tidemark.address.closing";

/// Lists the unfinished records, from the first of the offsets on.
pub const SHOW_WAITING: i8 = 0;
/// Lists the dead records in the same way.
pub const SHOW_DEAD: i8 = 1;
/// Gives dead records new attempts.
pub const REDRIVE: i8 = 2;
/// Deletes dead records from the queue.
pub const DELETE_DEAD: i8 = 3;
/// Deletes waiting and delayed records from the queue.
pub const DELETE_WAITING: i8 = 4;

/// The names of the states in a [`QueueRange`]. The first three are the causes of a death.
pub const STATES: [&str; 6] = ["rejected", "exhausted", "expired", "waiting", "delayed", "in progress"];
pub const EXPIRED: i8 = 2;
pub const WAITING: i8 = 3;
pub const DELAYED: i8 = 4;
pub const IN_PROGRESS: i8 = 5;

/// The dead records that a receiver wants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DeadKind {
    /// Those that were rejected, or have used up their attempts.
    Failed,
    Expired,
}

impl DeadKind {
    pub fn of(is_expired: bool) -> Self {
        if is_expired { Self::Expired } else { Self::Failed }
    }
}

fields! {
    /// Lists or changes records of a queue. Listing needs Describe on the group and on the topic, and a change needs Read.
    ManageQueueRequest {
        group_id: String,
        topic_id: Uuid,
        partition: i32,
        /// One of the actions above.
        action: i8,
        /// The records to change, or none for all.
        offsets: Vec<i64>,
    }

    ManageQueueResponse {
        error_code: i16,
        error_message: Option<String>,
        /// The records that were changed.
        changed: i64,
        /// The records that were left alone, because a worker has them.
        in_progress: i64,
        /// The records for which the queue has no room yet.
        postponed: i64,
        /// The dead records that have left the list without anybody's doing.
        forgotten: i64,
        /// The dead letters below this number have been redriven.
        redrive_number: i64,
        /// The records that were asked for, in up to 10,000 ranges.
        ranges: Vec<QueueRange>,
    }

    /// Consecutive records that are alike.
    QueueRange {
        start: i64,
        end: i64,
        /// A place in [`STATES`].
        state: i8,
        /// The attempts that have failed.
        attempts: i16,
    }

    PeekDeadRequest {
        peek: PeekRecordsRequest,
        /// Chooses the [`DeadKind`].
        is_expired: bool,
    }

    PeekDeadResponse {
        peeked: PeekRecordsResponse,
    }

    /// It must name the offsets.
    AcquireDeadRequest {
        acquire: AcquireRecordsRequest,
    }

    AcquireDeadResponse {
        received: ReceiveRecordsResponse,
    }

    /// The response has only the queues whose group and topic the client may describe.
    SurveyQueuesRequest {
        /// The one group of interest, or `None` for all.
        group_id: Option<String>,
    }

    SurveyQueuesResponse {
        receivers: Vec<QueueReceiver>,
        dead: Vec<DeadQueue>,
        polled: Vec<PolledTopic>,
    }

    /// A receiver of AMQP or STOMP, which is no member of its group.
    QueueReceiver {
        group_id: String,
        topic: String,
        client_id: String,
        principal: String,
        host: String,
        selector: String,
    }

    /// A topic in whose empty partition a worker has asked for records.
    PolledTopic {
        topic: String,
        ago_ms: i64,
    }

    /// A queue with dead records of one kind.
    DeadQueue {
        group_id: String,
        topic: String,
        is_expired: bool,
    }
}

exchanges! {
    30180 "ManageQueue": ManageQueueRequest => ManageQueueResponse;
    30181 "PeekDead": PeekDeadRequest => PeekDeadResponse;
    30182 "AcquireDead": AcquireDeadRequest => AcquireDeadResponse;
    30183 "SurveyQueues": SurveyQueuesRequest => SurveyQueuesResponse;
}

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 4] = [
    (ManageQueueRequest::KEY, 0, 0),
    (PeekDeadRequest::KEY, 0, 0),
    (AcquireDeadRequest::KEY, 0, 0),
    (SurveyQueuesRequest::KEY, 0, 0),
];

/// Splits the value of a setting that is a list.
pub fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Reads the value of [`PRIORITY_HEADER`].
pub fn priority_of(value: &[u8]) -> u8 {
    str::from_utf8(value).ok().and_then(|text| text.trim().parse::<u8>().ok()).unwrap_or(USUAL_PRIORITY).min(9)
}
