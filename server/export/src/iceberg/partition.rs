//! Exports the new records of one partition into the rows of a step, and accounts for those that are lost.

use std::{ops::Range, sync::Arc, time::Duration};

use tidemark_client::{
    MissCause, Missed, ReadError,
    wire::{health::Loss, payload::PayloadSettings},
};
use tidemark_query::{Query, SchemaSource};
use tidemark_table::{Export, ExportConfig, ExportError, Format, Part, TableRange, glance};
use tokio::time::Instant;

use super::{
    Appender, Sources, Table,
    append::{Draft, Unread},
    objects::{BIRTHS, damaged},
    state::State,
};
use crate::{births, failure::Failure, time};

/// The most partitions that have a say in the first types.
const SAMPLED_PARTS_MAX: usize = 100;
/// A partition waits for a schema for this many intervals, within these limits. Other bytes can look like Avro, so the wait
/// must end.
const SCHEMA_INTERVALS: u32 = 12;
const SCHEMA_WAIT_MIN: Duration = Duration::from_secs(30);
const SCHEMA_WAIT_MAX: Duration = Duration::from_hours(1);

impl Appender {
    fn config<'a>(
        &self,
        topics: impl Iterator<Item = (&'a String, &'a PayloadSettings)>,
    ) -> Result<ExportConfig, Failure> {
        Ok(ExportConfig {
            query: Arc::new(Query::default()).for_settings(topics)?,
            schemas: self.schemas.clone().map(SchemaSource::impatient),
            format: Format::Parquet,
            is_incremental: true,
            passes_missed: true,
            ..ExportConfig::default()
        })
    }

    /// The first types are kept for good, so many partitions have a say in them. If that fails, the first partition decides.
    pub(super) async fn choose_first_types(&self, state: &mut State, sources: &Sources, parts: &[Unread]) {
        let parts: Vec<_> = parts.iter().map(|unread| &unread.part).filter(|part| part.offsets() > 0).collect();
        if state.schema.fields() > 0 || parts.is_empty() {
            return;
        }
        let sampled = parts.iter().copied().step_by(parts.len().div_ceil(SAMPLED_PARTS_MAX));
        let range = TableRange::committed(sampled.cloned().collect());
        let settings = range.parts.iter().map(|part| (&part.topic, &*sources.present.topics[&part.topic].payload));
        if let Ok(config) = self.config(settings)
            && let Ok(shape) = glance(&self.client, &config, &range, Some(state.schema.shape()), &|_| ()).await
        {
            state.schema.grow(&shape);
        }
    }

    /// Returns whether it has reached the end of the part. The draft has the rows up to its position, also after an error.
    pub(super) async fn read(
        &mut self,
        table: &Table,
        draft: &mut Draft,
        Unread { mut part, epoch, is_checked }: Unread,
        sources: &Sources,
    ) -> Result<bool, Failure> {
        let topic = draft.state.positions.topic(&part.topic);
        if !is_checked {
            let restored = sources.restored.get(&part.topic).and_then(|(_, ends)| ends.get(part.partition as usize));
            let place = topic.partitions.entry(part.partition).or_default();
            place.check(&self.client, &part, restored.copied().unwrap_or(0)).await?;
            self.checked.insert((part.topic.clone(), part.partition), epoch);
            part.start = topic.position(part.partition);
        }
        if part.offsets() == 0 {
            return Ok(true);
        }
        let payload = &*sources.present.topics[&part.topic].payload;
        let key = (part.topic.clone(), part.partition);
        let patience = (table.terms.interval * SCHEMA_INTERVALS).clamp(SCHEMA_WAIT_MIN, SCHEMA_WAIT_MAX);
        let has_given_up = self.awaiting_schema.get(&key).is_some_and(|since| since.elapsed() >= patience);
        let config = ExportConfig { allows_missed: has_given_up, ..self.config([(&part.topic, payload)].into_iter())? };
        let range = TableRange::committed(vec![part.clone()]);
        let mut export =
            Export::sampling(self.client.clone(), config, range, Some(draft.rows.schema().shape().clone()))?;
        if let Some(url) = &topic.births {
            births::unpack(&table.objects.read(url).await?, &mut export, &part.topic)
                .map_err(|cause| damaged(url, cause))?;
        }
        let place = topic.partitions.entry(part.partition).or_default();
        let rows_end = place.rows_end;
        let resent_from = if sources.copies.contains(&part.topic) { place.earlier_end } else { i64::MAX };
        draft.rows.begin_partition(rows_end, resent_from);
        let filled = export.fill(&mut draft.rows).await;
        if let Some(offset) = draft.rows.last_offset() {
            place.note_row(&self.client, &part, offset).await;
        }
        if export.report.missed.iter().any(|missed| missed.cause == MissCause::Truncated) {
            self.checked.remove(&key);
        }
        // The next step begins a topic that was created again.
        let reached = export.cursor().and_then(|cursor| cursor.position(part.partition));
        if let Some(reached) = reached.filter(|reached| reached.topic_id == part.start.topic_id) {
            place.offset = reached.offset;
            place.epoch = reached.leader_epoch;
        }
        let mut lost: Vec<_> = export.report.missed.iter().filter_map(|missed| lost(missed, rows_end)).collect();
        let failure = match filled {
            Ok(()) => None,
            Err(error) => match self.undecodable_batch(&part, place.offset, &error).await {
                Some(offsets) => {
                    place.offset = offsets.end;
                    lost.push((offsets, error.to_string()));
                    None
                }
                None => Some(error),
            },
        };
        for (offsets, cause) in lost {
            place.missed += offsets.end - offsets.start;
            let id = format!("table/{}/{}/{}", table.id(), part.topic, part.partition);
            let count = if place.missed == 1 { "1 offset".to_owned() } else { format!("{} offsets", place.missed) };
            let message = format!("the table {} lacks {count} of a partition, most recently in {cause}", self.name);
            draft.losses.retain(|earlier| earlier.id != id);
            draft.losses.push(Loss::counted(id, place.missed, message));
        }
        let offset = place.offset;
        if let Some(packed) = births::pack(&mut export, &part.topic)? {
            topic.births =
                Some(table.objects.add(&format!("{BIRTHS}/births"), table.version + 1, "gz", packed.into()).await?);
        }
        if export.report.undecoded.records > 0 {
            draft.state.undecoded += export.report.undecoded.records;
            draft.state.undecoded_example.clone_from(&export.report.undecoded.first);
        }
        match failure {
            Some(ExportError::Undecoded(cause)) => {
                self.awaiting_schema.entry(key).or_insert_with(Instant::now);
                let patience = time::format_span(patience.as_millis() as i64);
                Err(Failure::new(format!("it waits up to {patience} for the schema of {cause}")))
            }
            Some(error) if offset == part.start.offset => Err(error.into()),
            _ if offset != part.start.offset && offset < part.end => Ok(false),
            _ => {
                self.awaiting_schema.remove(&key);
                Ok(true)
            }
        }
    }

    /// Returns the offsets of the next batch if the error is about that, and its producer has sent it so. A batch that a
    /// disk has damaged is waited for, because another replica can repair it.
    async fn undecodable_batch(&self, part: &Part, next: i64, error: &ExportError) -> Option<Range<i64>> {
        let ExportError::Read(ReadError::Damaged { offset, .. }) = error else { return None };
        let topic = (part.topic.as_str(), part.start.topic_id?);
        let stored = self.client.fetch_stored_at(topic, part.partition, next, 1).await.ok()?;
        let first = stored.headers.first()?;
        let batch = tidemark_record::batch::verify(stored.records.get(..first.size_in_bytes())?).ok()?;
        (batch.base_offset..batch.next_offset())
            .contains(offset)
            .then(|| next.max(batch.base_offset)..batch.next_offset())
    }
}

/// Returns the offsets that the table will never have, with the cause.
fn lost(missed: &Missed, rows_end: i64) -> Option<(Range<i64>, String)> {
    let start = match missed.cause {
        MissCause::Deleted => missed.offsets.start,
        // A restored core can have a gap where the table has the records.
        MissCause::Gap if !missed.precedes_first_record() => missed.offsets.start.max(rows_end),
        _ => return None,
    };
    (start < missed.offsets.end).then(|| (start..missed.offsets.end, missed.to_string()))
}
