//! Finds the keys, the priorities and the times of delivery in a partition's records. A leader looks at each batch once, unless
//! it has appended it and knows that there are none. It decodes an uncompressed one only if it has such a header or the queue orders all keys.

use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::LazyLock,
};

use memchr::memmem::Finder;
use tidemark_record::{Compression, Record, Records};
use tidemark_wire::{
    queue::{DELIVER_AT_HEADER, ORDERED_HEADER, delivery_time},
    queue_admin::{PRIORITY_HEADER, USUAL_PRIORITY, priority_of},
};

use super::{
    SharePartition,
    acquire::{decoder_of, seek},
    share_partition::Guarded,
    states::{Conditions, Moment},
};
use crate::partition::{FetchError, StoredBatch};

/// One call stops at this many records with conditions, even within a batch.
const FOUND_MAX: usize = 20_000;

/// The names of these headers begin with this.
static PREFIX: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("tidemark-"));

impl SharePartition {
    /// Examines consecutive batches. No unexamined record may come before them.
    pub(super) fn examine(
        &self,
        guarded: &mut Guarded,
        batches: &[StoredBatch],
        at: Moment<'_>,
    ) -> Result<(), FetchError> {
        let (mut found, mut next) = (Vec::new(), guarded.states.first_unexamined());
        'batches: for batch @ StoredBatch { header, .. } in batches {
            if header.next_offset() > next
                && !header.is_control()
                && !batch.is_aborted
                && !self.is_plain_from(header.base_offset, at)
            {
                let bytes = batch.slice.read()?;
                let may_have = at.settings.orders_keys
                    || header.compression() != Some(Compression::None)
                    || PREFIX.find(&bytes).is_some();
                let mut decoder = may_have.then(|| decoder_of(header, &bytes)).flatten();
                while let Some(decoder) = &mut decoder
                    && let Some(head) = seek(decoder, header, next)
                    && let Ok(bytes) = decoder.take(&head)
                    && let Some(Ok(record)) = Records::new(&bytes, 1).next()
                {
                    if found.len() == FOUND_MAX {
                        break 'batches;
                    }
                    let offset = header.base_offset + i64::from(head.offset_delta.min(header.last_offset_delta));
                    let conditions = self.conditions(guarded, &record, offset, at);
                    found.extend((conditions != Conditions::default()).then_some((offset, conditions)));
                    next = offset + 1;
                }
            }
            next = next.max(header.next_offset());
        }
        guarded.states.examined(&found, next);
        Ok(())
    }

    /// Whether the records from an offset on have no conditions.
    pub(super) fn is_plain_from(&self, offset: i64, at: Moment<'_>) -> bool {
        !at.settings.orders_keys && self.partition.is_plain_from(offset)
    }

    fn conditions(&self, guarded: &mut Guarded, record: &Record<'_>, offset: i64, at: Moment<'_>) -> Conditions {
        let (mut is_ordered, mut due_wall_ms) = (at.settings.orders_keys, None);
        let mut priority = USUAL_PRIORITY;
        for header in record.headers() {
            let value = header.value.unwrap_or_default();
            if header.name == ORDERED_HEADER.as_bytes() {
                is_ordered |= !value.eq_ignore_ascii_case(b"false");
            } else if header.name == PRIORITY_HEADER.as_bytes() {
                priority = priority_of(value);
            } else if header.name == DELIVER_AT_HEADER.as_bytes() {
                due_wall_ms = delivery_time(value);
                if due_wall_ms.is_none() && !std::mem::replace(&mut guarded.has_warned, true) {
                    tracing::warn!(
                        group = self.group_id,
                        topic = self.topic,
                        partition = self.id().1,
                        offset,
                        "a record is delivered at once, because its header {DELIVER_AT_HEADER} has neither milliseconds \
                         since 1970 nor a time such as 2027-01-31T08:00:00Z; further such records are not logged"
                    );
                }
            }
        }
        let key =
            record.key.filter(|_| is_ordered).map(|key| BuildHasherDefault::<DefaultHasher>::default().hash_one(key));
        let urgency = priority as i8 - USUAL_PRIORITY as i8;
        Conditions { key, due_wall_ms: due_wall_ms.filter(|wall_ms| *wall_ms > at.wall_ms), urgency }
    }
}
