//! Tidemark's own requests and names for share groups. Brokers announce the requests as they do those of
//! [`crate::mirror`]. All but the last go to a partition's leader.
//!
//! ```text
//! ReceiveRecords    acquires records without a session; their locks belong to a token and outlive the connection
//! SettleRecords     acknowledges such records, each on its own
//! DescribeQueue     counts the records in each state
//! RedriveRecords    makes the originals of dead letters available again
//! UpdateQueueState  loads or stores a partition's state (from its leader to the group's coordinator)
//! ```

use std::ops::RangeInclusive;

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use uuid::Uuid;

use crate::{
    own_message::{exchanges, fields},
    share::{FetchedTopic, NodeEndpoint, TopicPartitions},
};

/// The group setting that names the topic for dead letters.
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// The topic setting that lets a topic take dead letters.
pub const TAKES_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";
/// The settings of a new topic for dead letters. A dead letter is larger than its original.
pub const DEAD_LETTER_SETTINGS: [(&str, &str); 4] = [
    (TAKES_DEAD_LETTERS, "true"),
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("max.message.bytes", "16777216"),
];
/// The header of a dead letter that has the original's topic.
pub const TOPIC_HEADER: &str = "__dlq.errors.topic";
/// The header of a dead letter that has the original's offset.
pub const OFFSET_HEADER: &str = "__dlq.errors.offset";
/// The header that identifies a dead letter, as `QUEUE_ID:NUMBER`. A letter that is written twice has the same value.
pub const ID_HEADER: &str = "__tidemark.dlq.id";
/// The header that names the time of a record's first delivery to a queue. [`delivery_time`] reads it.
pub const DELIVER_AT_HEADER: &str = "tidemark-deliver-at";
/// The header that makes a record keep the order of its key in every queue.
pub const ORDERED_HEADER: &str = "tidemark-ordered";
/// The group setting that does so for all records with a key.
pub const ORDERED_KEYS: &str = "tidemark.share.ordered.keys";

/// A type of acknowledgement for a record that no worker has seen. The attempt does not count.
pub const RETURN: i8 = 100;
/// In place of an offset for [`RETURN`]: all that the token holds, or would acquire later. Older leaders do nothing.
#[doc(hidden)]
pub const WHOLE_TOKEN: i64 = -1;
/// A type of acknowledgement for a record that has passed its own lifetime. Release 0.1.1 refuses it.
pub const EXPIRE: i8 = 101;
/// The lock durations that a request may choose, in milliseconds.
pub const LOCKS_MS: RangeInclusive<i32> = 1000..=12 * 3_600_000;
/// The longest delay of a released record, in milliseconds.
pub const DELAY_MS_MAX: i32 = 7 * 86_400_000;
/// The most receipts or dead letters in one request.
pub const ENTRIES_MAX: usize = 10_000;
/// A new queue begins where the group's `share.auto.offset.reset` says if that is set, and otherwise at the log start.
pub const FROM_DEFAULT: i64 = i64::MIN;

/// The acknowledgement is committed, now or by an earlier request.
pub const SETTLED: i8 = 0;
/// The token does not hold the record's lock, and the record is unfinished.
pub const LOCK_LOST: i8 = 1;
/// The record is finished, and this receipt is not known to have done that.
pub const FINISHED: i8 = 2;

/// Makes the sender the owner of an existing state, and returns it.
pub const LOAD: i8 = 0;
/// Like [`LOAD`], and creates a missing state and its group.
pub const CREATE: i8 = 1;
/// Replaces the state if the sender is its owner.
pub const STORE: i8 = 2;
/// Only checks that the sender is the owner.
pub const CHECK: i8 = 3;

fields! {
    /// Acquires records. It needs Read on the group and on the topic.
    ReceiveRecordsRequest {
        /// The share group.
        group_id: String,
        /// A random number, new for each request, which holds the locks.
        token: i64,
        /// Where a new queue begins: a timestamp of ListOffsets, or [`FROM_DEFAULT`].
        from: i64,
        /// The longest wait for records.
        max_wait_ms: i32,
        /// The most records. With 0, the response only lists partitions that have some.
        max_records: i32,
        /// The size limit, which only the first batch may exceed.
        max_bytes: i32,
        /// The lock duration, or -1 for the group's.
        lock_ms: i32,
        /// The partitions, in the order in which they are tried.
        topic: TopicPartitions,
    }

    /// The response to ReceiveRecords, which has the fields of ShareFetch's.
    ReceiveRecordsResponse {
        /// How long the client must pause because of a quota.
        throttle_time_ms: i32,
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
        /// How long the acquired records stay locked.
        lock_ms: i32,
        /// The partitions with something to report.
        topics: Vec<FetchedTopic>,
        /// The addresses of the leaders that the response names.
        endpoints: Vec<NodeEndpoint>,
    }

    /// Acknowledges records of one partition. It needs Read on the group and on the topic.
    SettleRecordsRequest {
        /// The share group.
        group_id: String,
        /// The topic.
        topic_id: Uuid,
        /// The partition.
        partition: i32,
        /// A type of acknowledgement from [`crate::share`], or [`RETURN`].
        action: i8,
        /// The delay of a release or the duration of a renewal, or -1 for the group's.
        duration_ms: i32,
        /// The records.
        locks: Vec<HeldLock>,
    }

    /// A record and the token that acquired it.
    HeldLock {
        /// The offset.
        offset: i64,
        /// The token.
        token: i64,
    }

    /// The response to SettleRecords.
    SettleRecordsResponse {
        /// How long the client must pause because of a quota.
        throttle_time_ms: i32,
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
        /// How long renewed records stay locked.
        lock_ms: i32,
        /// [`SETTLED`], [`LOCK_LOST`] or [`FINISHED`] for each record.
        results: Vec<i8>,
    }

    /// Asks for the state of partitions. It needs Describe on the group and on the topics.
    DescribeQueueRequest {
        /// The share group.
        group_id: String,
        /// Whether a missing state is created. That needs ClusterAction.
        creates: bool,
        /// The partitions.
        topics: Vec<TopicPartitions>,
    }

    /// The response to DescribeQueue.
    DescribeQueueResponse {
        /// The partitions in the order of the request.
        partitions: Vec<QueueStatus>,
    }

    /// The state of one partition in a share group. GROUP_ID_NOT_FOUND means that it has none.
    QueueStatus {
        /// The topic.
        topic_id: Uuid,
        /// The partition.
        partition: i32,
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
        /// A random number that stays the same until the state is deleted.
        queue_id: i64,
        /// The first unfinished offset.
        start_offset: i64,
        /// The offset after the last record that the group may read.
        end_offset: i64,
        /// The offsets that can be acquired. Those never delivered may include markers and gaps.
        waiting: i64,
        /// The locked records.
        in_progress: i64,
        /// The records that wait for their next attempt, or for the time of their first.
        delayed: i64,
        /// The dead letters that have not reached their topic yet.
        unwritten_letters: i64,
        /// The timestamp of the first unfinished record, or -1.
        oldest_ms: i64,
        /// The finished records.
        counts: QueueCounts,
        /// Why the unwritten letters wait. Without any, why later records do.
        problem: Option<String>,
    }

    /// How the finished records of a partition have ended.
    QueueCounts {
        /// A worker accepted them.
        accepted: i64,
        /// A worker rejected them.
        rejected: i64,
        /// They used up their attempts.
        exhausted: i64,
        /// They passed the group's maximum age.
        expired: i64,
        /// They left the log while they were unfinished.
        removed: i64,
        /// The offsets had no record to deliver: markers, aborted records, and the gaps of compaction.
        skipped: i64,
        /// They were rejected, exhausted or expired, and then became available again.
        redriven: i64,
    }

    /// Makes dead records available. It needs Read on the group and on the topic.
    RedriveRecordsRequest {
        /// The share group.
        group_id: String,
        /// The topic.
        topic_id: Uuid,
        /// The partition.
        partition: i32,
        /// The first part of the letters' [`ID_HEADER`].
        queue_id: i64,
        /// The letters by ascending number. The leader ignores those that it has seen.
        letters: Vec<LetterOrigin>,
    }

    /// A dead letter and its original.
    LetterOrigin {
        /// The second part of the letter's [`ID_HEADER`].
        number: i64,
        /// The offset of the original.
        offset: i64,
    }

    /// The response to RedriveRecords.
    RedriveRecordsResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
        /// The records that are available again.
        redriven: i32,
        /// The letters whose original has left the log.
        gone: i32,
        /// The last letters of the request, for which the queue has no room yet.
        postponed: i32,
    }

    /// Loads or stores a state. It needs ClusterAction.
    UpdateQueueStateRequest {
        /// [`LOAD`], [`CREATE`], [`STORE`] or [`CHECK`].
        action: i8,
        /// The share group.
        group_id: String,
        /// The topic.
        topic_id: Uuid,
        /// The partition.
        partition: i32,
        /// For [`CREATE`], the start of a partition that is newer than the group's subscription.
        log_start_offset: i64,
        /// The sender's state.
        state: QueueState,
    }

    /// What a coordinator keeps for one partition of a share group.
    QueueState {
        /// A random number, new for each load. It is 0 after a reset.
        owner: i64,
        /// A number that rises with the owner's changes, so that a late request changes nothing.
        sequence: i64,
        /// The owner's leader epoch, or -1.
        leader_epoch: i32,
        /// The first unfinished offset.
        start_offset: i64,
        /// Whether delivery begins anew at the start offset.
        is_reset: bool,
        /// The states of the records, which only leaders read.
        records: Bytes,
    }

    /// The response to UpdateQueueState. FENCED_STATE_EPOCH means that the state has another owner.
    UpdateQueueStateResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The state that was loaded.
        state: QueueState,
    }
}

exchanges! {
    30070 "ReceiveRecords": ReceiveRecordsRequest => ReceiveRecordsResponse, throttle_time_ms;
    30071 "SettleRecords": SettleRecordsRequest => SettleRecordsResponse, throttle_time_ms;
    30072 "DescribeQueue": DescribeQueueRequest => DescribeQueueResponse;
    30073 "RedriveRecords": RedriveRecordsRequest => RedriveRecordsResponse;
    30074 "UpdateQueueState": UpdateQueueStateRequest => UpdateQueueStateResponse;
}

/// In place of an offset in a redrive: the letter's record has been appended to the topic again.
pub const APPENDED: i64 = i64::MAX;

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 5] = [
    (ReceiveRecordsRequest::KEY, 0, 0),
    (SettleRecordsRequest::KEY, 0, 0),
    (DescribeQueueRequest::KEY, 0, 0),
    (RedriveRecordsRequest::KEY, 0, 0),
    (UpdateQueueStateRequest::KEY, 0, 0),
];

/// Reads milliseconds or seconds since 1970, or a time with a zone as in RFC 3339. Returns milliseconds.
pub fn delivery_time(header: &[u8]) -> Option<i64> {
    /// As seconds, this is the year 2286.
    const SECONDS_END: i64 = 10_000_000_000;
    let text = str::from_utf8(header).ok()?.trim();
    match text.parse::<f64>().ok().filter(|number| number.is_finite()) {
        Some(seconds) if (seconds as i64) < SECONDS_END => Some((seconds * 1000.0) as i64),
        Some(ms) => jiff::Timestamp::from_millisecond(ms as i64).ok().map(jiff::Timestamp::as_millisecond),
        None => text.parse().ok().map(jiff::Timestamp::as_millisecond),
    }
}

impl QueueCounts {
    /// The names of the counts, in the order of [`Self::values`].
    pub const NAMES: [&str; 7] = ["accepted", "rejected", "exhausted", "expired", "removed", "skipped", "redriven"];

    /// Returns all counts.
    pub fn values(&self) -> [i64; 7] {
        [self.accepted, self.rejected, self.exhausted, self.expired, self.removed, self.skipped, self.redriven]
    }

    /// Reverses [`Self::values`].
    pub fn of_values([accepted, rejected, exhausted, expired, removed, skipped, redriven]: [i64; 7]) -> Self {
        Self { accepted, rejected, exhausted, expired, removed, skipped, redriven }
    }

    /// Returns the number of records that were rejected, exhausted or expired, and have not been redriven.
    pub fn dead(&self) -> i64 {
        self.rejected + self.exhausted + self.expired - self.redriven
    }
}
