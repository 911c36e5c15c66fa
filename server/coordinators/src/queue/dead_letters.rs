//! Writes dead letters (KIP-1191). A letter is stored in the state first, then appended, and only then forgotten. It is
//! retried without end, and counts against the limit of locks meanwhile.

use std::ops::Range;

use bytes::Bytes;
use tidemark_record::{BatchBuilder, BatchDecoder, BatchHeader, Compression, Records};
use tidemark_wire::queue::{ID_HEADER, OFFSET_HEADER, TOPIC_HEADER};
use tokio::time::sleep;

use super::{
    DeadLetterLimits, PendingStore, QueueError, SharePartition,
    acquire::{decoder, seek, timestamp},
    share_partition::Guarded,
    states::{Cause, Letters, LostOriginals, Moment},
    task::pause,
};
use crate::{os::cached::when_cached, partition::FetchError};

/// A batch of several letters stays below this size.
const BATCH_BYTES_MAX: usize = 256 << 10;
/// The size of the headers that a letter adds, without the group id.
const HEADERS_BYTES_MAX: usize = 1024;

const NO_TOPIC: &str = "the group has no topic for them; `tidemark queue set GROUP --dead-letters none` gives them up";

/// The letters that were unwritten at one moment.
struct Unwritten {
    target: Option<String>,
    letters: Vec<Letters>,
    queue_id: i64,
    first_number: i64,
    lost: LostOriginals,
    copies_records: bool,
}

/// The batch of originals that is being read, and the offsets that it can still return.
type OpenBatch = Option<(Range<i64>, BatchHeader, Option<BatchDecoder>)>;

impl SharePartition {
    pub(super) async fn write_dead_letters(&self) -> Result<!, QueueError> {
        let (mut failures, group, topic, partition) = (0, &self.group_id, &self.topic, self.id().1);
        loop {
            self.wakes_letters.notified().await;
            let Some((unwritten, stored)) = self.with(|guarded, at| self.unwritten(guarded, at))? else { continue };
            let written = match stored.committed().await {
                Ok(()) => Box::pin(self.write_batch(&unwritten)).await,
                Err(error) => Err(error.to_string()),
            };
            self.with(|guarded, at| {
                match &written {
                    Ok(count) => {
                        guarded.states.letters_written(*count);
                        if unwritten.letters.iter().any(|letters| letters.cause != Cause::Expired) {
                            guarded.letter_ms = Some(at.now_ms);
                        }
                    }
                    Err(cause) if guarded.problem.as_ref() == Some(cause) => {}
                    Err(cause) => tracing::warn!(
                        group,
                        topic,
                        partition,
                        cause,
                        "dead letters cannot be written, and wait until they can"
                    ),
                }
                guarded.problem = written.clone().err();
            })?;
            if written.is_ok() {
                failures = 0;
                // More expired records have room now.
                self.wakes_timer.notify_one();
            } else {
                sleep(pause(&mut failures)).await;
            }
        }
    }

    /// Returns the letters to write, and the commit of the state that has them.
    fn unwritten(
        &self,
        Guarded { states, problem, .. }: &mut Guarded,
        at: Moment<'_>,
    ) -> Option<(Unwritten, PendingStore)> {
        let letters = Some(states.unwritten_letters()).filter(|letters| *letters > 0)?;
        if at.settings.gives_up_letters {
            let (group, topic, partition) = (&self.group_id, &self.topic, self.id().1);
            tracing::warn!(
                group,
                topic,
                partition,
                letters,
                "dead letters were turned off, so those that waited are only counted"
            );
            states.letters_written(letters);
            *problem = None;
            return None;
        }
        let unwritten = Unwritten {
            target: at.settings.dead_letter_topic.clone(),
            letters: states.letters.clone(),
            queue_id: states.queue_id,
            first_number: states.letter_number,
            lost: states.lost,
            copies_records: at.settings.copies_records,
        };
        Some((unwritten, self.pending(states.sequence, 0)))
    }

    /// Writes the first letters, and returns their number.
    async fn write_batch(&self, unwritten: &Unwritten) -> Result<i64, String> {
        let target = unwritten.target.as_deref().ok_or(NO_TOPIC)?;
        let services = self.queues.services().map_err(|error| error.to_string())?;
        let limits = services.prepare_dead_letters(&self.group_id, &self.topic, target).await?;
        let (mut batch, mut open, mut number) = (BatchBuilder::new(), None, unwritten.first_number);
        'letters: for letters in &unwritten.letters {
            for offset in letters.offsets.clone() {
                let original = self
                    .original(offset, &mut open)
                    .await
                    .map_err(|error| format!("offset {offset} cannot be read: {error}"))?;
                let original = original.filter(|_| !unwritten.lost.includes(number, offset));
                let len =
                    original.as_ref().map_or(0, |(_, bytes)| bytes.len()) + HEADERS_BYTES_MAX + self.group_id.len();
                if batch.records_count() > 0
                    && batch.size_in_bytes() + len > BATCH_BYTES_MAX.min(limits.batch_bytes_max)
                {
                    break 'letters;
                }
                self.add_letter(&mut batch, unwritten, (number, offset, letters), original.as_ref(), limits);
                number += 1;
            }
        }
        let (count, is_large) = (number - unwritten.first_number, batch.size_in_bytes() > limits.batch_bytes_max);
        if batch.records_count() == 0 {
            return Ok(count);
        }
        let batch = batch.compression(if is_large { Compression::Zstd } else { Compression::None }, None);
        let batch = batch.build().map_err(|error| error.to_string())?;
        if batch.len() > limits.batch_bytes_max {
            return Err(format!("a letter has {} bytes; raise max.message.bytes of topic {target}", batch.len()));
        }
        services.append(target, self.id().1 % limits.partitions.max(1), batch).await.map(|()| count)
    }

    /// Returns a record's timestamp and bytes, or `None` if it has left the log or cannot be decoded.
    async fn original(&self, offset: i64, open: &mut OpenBatch) -> Result<Option<(i64, Bytes)>, FetchError> {
        if !open.as_ref().is_some_and(|(offsets, ..)| offsets.contains(&offset)) {
            let read = when_cached(|| match self.partition.list_batches(offset..offset + 1, false) {
                Err(FetchError::OffsetOutOfRange { .. }) => Ok(None),
                listed => listed?
                    .pop()
                    .map(|batch| Ok((offset..batch.header.next_offset(), batch.header, decoder(&batch)?)))
                    .transpose(),
            });
            let read: Result<OpenBatch, FetchError> = read.await;
            *open = read?;
        }
        let Some((offsets, header, Some(decoder))) = open else { return Ok(None) };
        offsets.start = offset + 1;
        let head =
            seek(decoder, header, offset).filter(|head| header.base_offset + i64::from(head.offset_delta) == offset);
        Ok(head.and_then(|head| Some((timestamp(header, &head), decoder.take(&head).ok()?))))
    }

    fn add_letter(
        &self,
        batch: &mut BatchBuilder,
        unwritten: &Unwritten,
        (number, offset, letters): (i64, i64, &Letters),
        original: Option<&(i64, Bytes)>,
        limits: DeadLetterLimits,
    ) {
        let record = original.and_then(|(_, bytes)| Records::new(bytes, 1).next()?.ok());
        let (now_ms, original_ms) =
            (self.queues.clock.wall_ms(), original.map_or(-1, |(timestamp_ms, _)| *timestamp_ms));
        let cause = match letters.cause {
            Cause::Rejected => "A worker rejected the record.",
            Cause::Exhausted => "The record used up its attempts.",
            Cause::Expired => "The record passed the maximum age or its own lifetime.",
        };
        let loss = if record.is_some() { "" } else { " It has left the log, or cannot be decoded." };
        let added = [
            (TOPIC_HEADER, self.topic.clone()),
            ("__dlq.errors.partition", self.id().1.to_string()),
            (OFFSET_HEADER, offset.to_string()),
            ("__dlq.errors.group", self.group_id.clone()),
            ("__dlq.errors.delivery.count", letters.attempts.to_string()),
            ("__dlq.errors.message", format!("{cause}{loss}")),
            ("__tidemark.dlq.timestamp", original_ms.to_string()),
            (ID_HEADER, format!("{}:{number}", unwritten.queue_id)),
        ];
        let mut headers: Vec<_> =
            record.iter().flat_map(|record| record.headers()).map(|header| (header.name, header.value)).collect();
        // The record is a letter from this very topic. Expiry needs no worker, so it would go round in a cycle for ever.
        if letters.cause == Cause::Expired && headers.contains(&(TOPIC_HEADER.as_bytes(), Some(self.topic.as_bytes())))
        {
            return;
        }
        headers.extend(added.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))));
        let (key, value) =
            record.filter(|_| unwritten.copies_records).map_or((None, None), |record| (record.key, record.value));
        let is_kept = (now_ms.saturating_sub(limits.age_max_ms).max(0)..=now_ms).contains(&original_ms);
        batch.append(if is_kept { original_ms } else { now_ms }, key, value, headers.into_iter());
    }
}
