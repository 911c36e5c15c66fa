//! Tidemark's own requests for restoring one topic in a running cluster. RestoreAppend of `backup` fills the topic.
//!
//! ```text
//! DescribeSetAside  lists what can be restored, and what this broker has of it (each broker)
//! ReadSetAside      returns batches that were set aside (the broker that has them)
//! RestoreTopic      plans, begins or finishes a restore (controller)
//! PurgeTopic        deletes for good what was set aside of a topic (controller)
//! ```
//!
//! PurgeTopic needs Delete on the topic. The others need Alter on the cluster, because a name may have a new owner.

use std::collections::BTreeSet;

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use uuid::Uuid;

use super::{
    amount::Amount,
    own_message::{exchanges, fields},
};

/// Checks a restore, and changes nothing.
pub const PLAN: i8 = 0;
/// Creates the topic, and closes it to clients.
pub const BEGIN: i8 = 1;
/// Opens the topic.
pub const FINISH: i8 = 2;

/// The leader epochs of a restored topic are at least this high, and those of a new topic are far lower.
pub const RESTORED_EPOCH_MIN: i32 = 1 << 24;

/// The note by which a restore says that its backup is older than release 0.3.0.
pub const UNKNOWN_DEFAULTS: &str = "warning: the backup is older than release 0.3.0, so it lacks the retention that the old \
    brokers' files have set; `tidemark cluster config` shows and sets the defaults here";

fields! {
    /// Asks what can be restored.
    DescribeSetAsideRequest {
        /// The names of the topics, or null for all. An empty list needs no permission.
        topics: Option<Vec<String>>,
    }

    /// The response to DescribeSetAside.
    DescribeSetAsideResponse {
        /// Kafka's error code.
        error_code: i16,
        /// How long a deletion can be undone, or -1 below feature level 3.
        undo_ms: i64,
        /// The keys of the cluster's defaults that no broker's file sets any more.
        kept_defaults: Vec<String>,
        /// The topics that a restore is filling, as far as the caller may describe them.
        being_restored: Vec<String>,
        /// The topics with the names, or else all that were deleted, shortened or restored.
        topics: Vec<UndoTopic>,
        /// The space that this broker has above its reserve once it has given up what other topics have left.
        free_bytes: i64,
    }

    /// A topic with what one broker has set aside of it.
    UndoTopic {
        /// The name.
        name: String,
        /// The id.
        id: Uuid,
        /// When it was deleted, or 0 if it exists.
        deleted_ms: i64,
        /// The replicas of each partition.
        partitions: Vec<Replicas>,
        /// Whether its retention was shortened so recently that any broker may have records of it.
        was_shortened: bool,
        /// A broker that has left the cluster or lost its disk since then, if there is one.
        lost_brokers: Vec<i32>,
        /// The largest segment of each partition on this broker. A restore must copy them before it can free their space.
        largest_bytes: i64,
        /// How it was restored, if it was.
        origin: Option<Origin>,
        /// Whether this broker has yet to set a replica of the deleted topic aside.
        is_pending: bool,
        /// The records.
        ranges: Vec<SetAsideRange>,
        /// Where this broker's groups were when the topic was deleted, or when its retention was shortened.
        positions: Vec<GroupPosition>,
    }

    /// The replicas of one partition.
    Replicas {
        /// The brokers that have had an intact one.
        brokers: Vec<i32>,
        /// Any so many of them together have all committed records.
        enough: i32,
    }

    /// Where the records of a restored topic come from.
    Origin {
        /// The id of the backup, or `source_id` for records that were set aside.
        restore_id: Uuid,
        /// The topic that has had them.
        source_id: Uuid,
        /// The topic that has had the name before, or nil.
        replaced_id: Uuid,
        /// Whether the records of that topic follow the others.
        joins_replaced: bool,
        /// When the topic was opened to clients, or 0 while it is being filled.
        finished_ms: i64,
        /// The producers whose transactions stay open, because their coordinators will end them.
        open_producers: Vec<i64>,
        /// The end offset of each partition if the restore has gone on without some records, and otherwise nothing.
        incomplete_ends: Vec<i64>,
    }

    /// Consecutive offsets of one partition that a broker has set aside.
    SetAsideRange {
        /// Identifies the range on its broker.
        number: i64,
        /// The partition.
        partition: i32,
        /// The first offset.
        start: i64,
        /// The offset after the last.
        end: i64,
        /// The records from this offset on were given up for lack of space.
        kept_end: i64,
        /// The records below this offset are known to be committed.
        committed_end: i64,
        /// Whether this is a replica of a deleted topic, and not what retention has removed.
        is_replica: bool,
        /// The leader epoch of the log's last entry.
        last_epoch: i32,
        /// When it was set aside.
        at_ms: i64,
        /// The ages of the records.
        amount: Amount,
    }

    /// The position of a group or a queue in one partition.
    GroupPosition {
        /// The group.
        group: String,
        /// The partition.
        partition: i32,
        /// The committed offset, or the start offset of a queue.
        offset: i64,
        /// The metadata of a committed offset.
        metadata: String,
        /// The state of a queue. It is empty for other groups.
        state: Bytes,
        /// Whether this is from the moment at which the retention was shortened.
        is_before_shortening: bool,
    }

    /// Asks for the next batches of a range.
    ReadSetAsideRequest {
        /// The range.
        number: i64,
        /// The first batch ends above this offset.
        offset: i64,
        /// The last batch from a segment begins below this offset.
        end: i64,
        /// What the response has said whose `next_offset` is `offset`, or 0.
        position: i64,
    }

    /// The response to ReadSetAside.
    ReadSetAsideResponse {
        /// Kafka's error code. CORRUPT_MESSAGE says that the offsets up to `next_offset` are damaged or gone.
        error_code: i16,
        /// The cause of an error.
        error_message: Option<String>,
        /// Whole batches.
        records: Bytes,
        /// The offset for the next request.
        next_offset: i64,
        /// The position for the next request.
        position: i64,
    }

    /// Takes one step of a topic's restore. Each step can be repeated.
    RestoreTopicRequest {
        /// [`PLAN`], [`BEGIN`] or [`FINISH`].
        step: i8,
        /// The name of the restored topic.
        name: String,
        /// See [`Origin`].
        restore_id: Uuid,
        /// See [`Origin`].
        source_id: Uuid,
        /// The topic that has the name now and is deleted, or nil.
        replaced_id: Uuid,
        /// Whether records return that a shortened retention has removed, so that they need the former one.
        undoes_shortening: bool,
        /// The metadata of the backup, or nothing for records that were set aside.
        metadata: Bytes,
        /// The replicas of each partition, or 0 for as many as it had.
        replication_factor: i16,
        /// For a repeated [`BEGIN`]: see [`Origin`].
        open_producers: Vec<i64>,
        /// For [`FINISH`]: the end offset of each partition.
        ends: Vec<i64>,
        /// For [`FINISH`]: whether some records are missing.
        has_gaps: bool,
    }

    /// The response to RestoreTopic.
    RestoreTopicResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The cause of an error.
        error_message: Option<String>,
        /// The id of the restored topic.
        topic_id: Uuid,
        /// The number of its partitions.
        partitions: i32,
        /// The replicas of each that stay on the disks, which is 0 for a tiered topic.
        local_copies: i16,
        /// See [`Origin`].
        joins_replaced: bool,
        /// Whether the topic is a mirror's copy again.
        is_copy: bool,
        /// What differs from the original, in sentences.
        notes: Vec<String>,
    }

    /// Deletes what was set aside under a name, and sets nothing more aside for an earlier change of the retention.
    PurgeTopicRequest {
        /// The name.
        name: String,
        /// Whether the deleted topics of this name are meant, and not the existing one.
        is_deleted: bool,
    }

    /// The response to PurgeTopic.
    PurgeTopicResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The cause of an error.
        error_message: Option<String>,
        /// The number of topics that could be restored until now.
        topics: i32,
    }
}

exchanges! {
    30170 "DescribeSetAside": DescribeSetAsideRequest => DescribeSetAsideResponse;
    30171 "ReadSetAside": ReadSetAsideRequest => ReadSetAsideResponse;
    30172 "RestoreTopic": RestoreTopicRequest => RestoreTopicResponse;
    30173 "PurgeTopic": PurgeTopicRequest => PurgeTopicResponse;
}

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 4] = [
    (DescribeSetAsideRequest::KEY, 0, 0),
    (ReadSetAsideRequest::KEY, 0, 0),
    (RestoreTopicRequest::KEY, 0, 0),
    (PurgeTopicRequest::KEY, 0, 0),
];

impl Origin {
    /// Whether the topic is still closed to clients.
    pub fn is_loading(&self) -> bool {
        self.finished_ms == 0
    }

    /// Whether a request names the same records as this restore.
    pub fn is_of(&self, request: &RestoreTopicRequest) -> bool {
        self.restore_id == request.restore_id && self.source_id == request.source_id
    }

    /// Whether the restore has gone on without some records.
    pub fn has_gaps(&self) -> bool {
        !self.incomplete_ends.is_empty()
    }

    /// Returns the topics whose records the restore reads, in that order.
    pub fn sources(&self) -> impl Iterator<Item = Uuid> + use<> {
        let joined = Some(self.replaced_id).filter(|id| self.joins_replaced && *id != self.source_id);
        [self.source_id].into_iter().chain(joined)
    }

    /// Returns those of the sources that the brokers have set aside. A backup's topic may have the id of the replaced one.
    pub fn set_aside_sources(&self) -> impl Iterator<Item = Uuid> {
        let is_of_backup = self.restore_id != self.source_id;
        self.sources().filter(move |id| !is_of_backup || self.joins_replaced && *id == self.replaced_id)
    }

    /// Whether the restore reads the records of a topic, or has taken its place.
    pub fn involves(&self, topic_id: Uuid) -> bool {
        topic_id == self.source_id || topic_id == self.replaced_id
    }
}

/// Returns the topics from which a restored one has its records, directly or through others.
pub fn predecessors<'a>(origin: Option<&'a Origin>, origin_of: impl Fn(Uuid) -> Option<&'a Origin>) -> BTreeSet<Uuid> {
    let mut found = BTreeSet::new();
    let mut origins = Vec::from_iter(origin);
    while let Some(origin) = origins.pop() {
        origins.extend(origin.sources().filter(|id| found.insert(*id)).filter_map(&origin_of));
    }
    found
}
