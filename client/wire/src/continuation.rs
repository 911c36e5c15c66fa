//! Tidemark's own requests for a copy that continues after a break in the history of its source. The target keeps in its
//! metadata where the source's records are in the copy, and [`OffsetMap`] translates between the two.
//!
//! ```text
//! ContinueCopy           declares a break, or stores the map of a partition (controller)
//! DescribeContinuations  lists the breaks and the maps (any broker)
//! ```

use std::ops::Range;

use kafka_protocol::protocol::Request;
use uuid::Uuid;

use super::{
    mirror::Name,
    own_message::{exchanges, fields},
};

/// Returns what the controller has stored.
pub const READ: i8 = 0;
/// A mirror declares a break. It is refused after [`DAILY_BREAKS_MAX`].
pub const BREAK: i8 = 1;
/// An operator declares a break.
pub const RESUME: i8 = 2;
/// Replaces maps, if their versions are the stored ones.
pub const STORE: i8 = 3;

/// The source's records follow from the map's offsets on.
pub const FOLLOWING: i8 = 0;
/// A break was declared, and no mirror has looked at the partition since.
pub const BROKEN: i8 = 1;
/// The copy has the source's records up to the map's source offset, and may have later ones as well.
pub const COMPARING: i8 = 2;

/// The reason in the claim of a mirror that translates offsets. Any other claim stops a copy that has had a break.
pub const TRANSLATES: &str = "translates offsets";
/// More breaks in a day stop the copy, because two clones may be taking turns.
pub const DAILY_BREAKS_MAX: usize = 10;
/// The most spans in a map. The oldest are forgotten.
pub const SPANS_MAX: usize = 64;
/// No offset in a map is larger, so that sums cannot overflow.
const OFFSET_MAX: i64 = 1 << 60;

fields! {
    /// Consecutive offsets of a source, and their place in the copy.
    Span {
        /// The source topic.
        source_topic_id: Uuid,
        /// The first offset at the source.
        source_offset: i64,
        /// The first offset in the copy.
        copy_offset: i64,
        /// The number of offsets.
        len: i64,
        /// Whether the source's present log has these records.
        is_current: bool,
    }
    /// Where the records of one source partition are in the copy. By default, they have the same offsets.
    OffsetMap {
        /// The partition.
        partition: i32,
        /// Counts the changes.
        version: i32,
        /// [`FOLLOWING`], [`BROKEN`] or [`COMPARING`].
        stage: i8,
        /// The source topic of the next two offsets.
        source_topic_id: Uuid,
        /// The source's first offset after the last break.
        source_offset: i64,
        /// Its offset in the copy. All later offsets differ by the same number.
        copy_offset: i64,
        /// What was copied before, in the order of the copy.
        spans: Vec<Span>,
        /// Groups and queues may have positions up to this offset of the copy before the records arrive.
        announced_end: i64,
        /// The number of offsets after the break whose records the copy may have had before.
        uncertain_len: i64,
        /// The largest timestamp before the break if the source is itself a copy, which may get such records again.
        newest_ms: i64,
    }
    /// A source has begun again.
    Break {
        /// When that was declared, in milliseconds since 1970.
        at_ms: i64,
        /// What has happened.
        cause: String,
    }
    /// The breaks of one copy.
    Continuation {
        /// The copy.
        topic: String,
        /// The epoch of its mirror. Each break raises it.
        mirror_epoch: i32,
        /// The latest breaks, the oldest first.
        breaks: Vec<Break>,
        /// The maps that are not the default.
        maps: Vec<OffsetMap>,
    }
    /// Changes the continuation of a copy. It needs Alter on the topic.
    ContinueCopyRequest {
        /// The copy.
        topic: String,
        /// [`READ`], [`BREAK`], [`RESUME`] or [`STORE`].
        action: i8,
        /// The epoch that the copy must have.
        mirror_epoch: i32,
        /// For a break: the cluster of the source from now on. The next claim names its topic id.
        source_cluster_id: String,
        /// For a break: the name of the source topic from now on.
        source_topic: String,
/// For a break: what has happened.
        cause: String,
        /// For a break: the offsets that were known to wait at the former source.
        backlog: i64,
        /// For [`STORE`]: the maps.
        maps: Vec<OffsetMap>,
    }
    /// The response to ContinueCopy.
    ContinueCopyResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
        /// The state after the change.
        continuation: Continuation,
    }
    /// Asks for the continuations of copies. It needs Describe on them.
    DescribeContinuationsRequest {
        /// The copies, or an empty list for all that have had a break.
        topics: Vec<Name>,
    }
    /// The response to DescribeContinuations.
    DescribeContinuationsResponse {
        /// The copies, sorted by name.
        topics: Vec<Continuation>,
    }
}

exchanges! {
    30120 "ContinueCopy": ContinueCopyRequest => ContinueCopyResponse;
    30121 "DescribeContinuations": DescribeContinuationsRequest => DescribeContinuationsResponse;
}

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 2] =
    [(ContinueCopyRequest::KEY, 0, 0), (DescribeContinuationsRequest::KEY, 0, 0)];

impl Continuation {
    /// Returns the map of a partition.
    pub fn map(&self, partition: i32) -> OffsetMap {
        let stored = self.maps.iter().find(|map| map.partition == partition);
        stored.cloned().unwrap_or(OffsetMap { partition, ..OffsetMap::default() })
    }
}

impl Span {
    /// Returns the offsets at the source.
    pub fn at_source(&self) -> Range<i64> {
        self.source_offset..self.source_offset + self.len
    }

    /// Returns the offsets in the copy.
    pub fn in_copy(&self) -> Range<i64> {
        self.copy_offset..self.copy_offset + self.len
    }

    /// Returns what is added to an offset of the source.
    pub fn shift(&self) -> i64 {
        self.copy_offset - self.source_offset
    }
}

impl OffsetMap {
    /// Whether the stage is known, and all numbers are within their limits.
    pub fn is_valid(&self) -> bool {
        let of_spans = self.spans.iter().flat_map(|span| [span.source_offset, span.copy_offset, span.len]);
        let mut numbers =
            of_spans.chain([self.source_offset, self.copy_offset, self.announced_end, self.uncertain_len]);
        (FOLLOWING..=COMPARING).contains(&self.stage)
            && self.spans.len() <= SPANS_MAX
            && numbers.all(|number| (0..=OFFSET_MAX).contains(&number))
    }

    /// Returns what is added to the source's offsets after the last break.
    pub fn shift(&self) -> i64 {
        self.copy_offset - self.source_offset
    }

    /// Returns the offsets from the last break up to an offset of the copy.
    pub fn last_span(&self, copy_end: i64) -> Span {
        let Self { source_topic_id, source_offset, copy_offset, .. } = *self;
        Span { source_topic_id, source_offset, copy_offset, len: (copy_end - copy_offset).max(0), is_current: true }
    }

    /// Returns the spans of the source's present log in its order. The last one has no end.
    pub fn current_spans(&self) -> Vec<Span> {
        let mut spans: Vec<Span> = self.spans.iter().filter(|span| span.is_current).cloned().collect();
        spans.sort_by_key(|span| span.source_offset);
        spans.push(self.last_span(OFFSET_MAX));
        spans
    }

    /// Returns the offsets of the copy that the source's present log has no records for.
    pub fn only_in_copy(&self) -> Vec<Range<i64>> {
        let (mut spans, mut end, mut ranges) = (self.current_spans(), 0, Vec::new());
        spans.sort_by_key(|span| span.copy_offset);
        for span in spans {
            ranges.extend((end < span.copy_offset).then_some(end..span.copy_offset));
            end = end.max(span.in_copy().end);
        }
        ranges
    }

    /// Returns the copy's offset for the first record that the source has at or after an offset.
    pub fn to_copy(&self, source_offset: i64) -> i64 {
        let span = self.current_spans().into_iter().find(|span| source_offset < span.at_source().end);
        span.map_or(OFFSET_MAX, |span| source_offset.max(span.source_offset) + span.shift())
    }

    /// Returns the offsets in the copy of the records in a range of the source.
    pub fn range_to_copy(&self, at_source: &Range<i64>) -> Vec<Range<i64>> {
        self.current_spans().iter().filter_map(|span| moved(at_source, &span.at_source(), span.shift())).collect()
    }

    /// Returns the offsets at the source of the records in a range of the copy.
    pub fn range_to_source(&self, in_copy: &Range<i64>) -> Vec<Range<i64>> {
        self.current_spans().iter().filter_map(|span| moved(in_copy, &span.in_copy(), -span.shift())).collect()
    }
}

fn moved(offsets: &Range<i64>, within: &Range<i64>, shift: i64) -> Option<Range<i64>> {
    let common = offsets.start.max(within.start)..offsets.end.min(within.end);
    (!common.is_empty()).then(|| common.start + shift..common.end + shift)
}
