//! Reads the records of a range part after part, and turns them into the rows that a table gets.

use std::sync::Arc;

use bytes::Bytes;
use tidemark_client::{Client, LentRecord, Record};
use tidemark_query::{AvroSchema, Decoder, Query, RecordFilter, Row, Shortcut};

use crate::{
    ExportConfig, ExportError, OlderRecords, Report, Summaries, SummaryStep, TableRange,
    sample::OTHERS_MAX,
    scan::{Found, Scan},
};

/// Each row of a record that was decoded only in part repeats its original bytes, up to this size for all of them.
const REPEATED_BYTES_MAX: usize = 16 << 20;

/// A decoded record, or a row that a summary or `UNNEST` has made. A record may still fail the condition.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'a> {
    /// The number of its part.
    pub part: usize,
    pub record: &'a Record,
    /// The value as it was stored, if it could be decoded only in part.
    pub original: Option<&'a Bytes>,
    pub schema: Option<&'a Arc<AvroSchema>>,
}

impl<'a> Entry<'a> {
    /// Returns the query for its topic, and its row.
    #[inline]
    pub fn row(self, query: &'a Query, range: &'a TableRange) -> (&'a Query, Row<'a>) {
        let place = range.parts.get(self.part).map_or(("", 0), |part| (part.topic.as_str(), part.partition));
        let query = query.of_topic(place.0);
        (query, Row::of(query, place, self.record, range.payload_times.as_ref()))
    }
}

/// Takes an entry, and returns whether it wants the next one in this step.
pub(crate) type Sink<'a> = dyn FnMut(&TableRange, Entry<'_>, &mut Report) -> bool + Send + 'a;

pub(crate) struct Source {
    pub client: Client,
    pub config: ExportConfig,
    /// The start of each part moves to the position after it, once it has been read.
    pub range: TableRange,
    pub decoder: Option<Decoder>,
    /// Gives the rows of a decoded record, if the query has `UNNEST`.
    unnesting: Option<RecordFilter>,
    summaries: Option<Box<Summaries>>,
    /// The part that is being read, and the offsets of those before it.
    part: usize,
    offsets_read: u64,
    scan: Option<Scan>,
    shortcut: Option<Shortcut>,
    /// The records that a shortcut has excluded. The first become entries all the same, because a sample wants some.
    excluded: u64,
    /// The offset of a record that was read, but could not be passed on.
    failed_at: Option<i64>,
}

impl Source {
    pub fn new(client: Client, config: ExportConfig, range: TableRange) -> Self {
        let is_summary = config.query.is_summary();
        let summaries = is_summary.then(|| Box::new(Summaries::new(client.clone(), config.clone(), range.clone())));
        let decoder = config.decoder(&client).filter(|_| !is_summary);
        let mut unnesting =
            (config.query.changes_rows() && !is_summary).then(|| RecordFilter::new(config.query.clone(), None));
        unnesting.iter_mut().for_each(|filter| filter.select_times(range.payload_times.clone()));
        Self {
            client,
            config,
            range,
            decoder,
            unnesting,
            summaries,
            part: 0,
            offsets_read: 0,
            scan: None,
            shortcut: None,
            excluded: 0,
            failed_at: None,
        }
    }

    pub fn offsets_read(&self) -> u64 {
        if let Some(summaries) = &self.summaries {
            return summaries.offsets_read();
        }
        let current = self.scan.as_ref().zip(self.range.parts.get(self.part));
        self.offsets_read
            + current.map_or(0, |(scan, part)| part.offsets().saturating_sub(scan.reader().offsets_left()))
    }

    /// Returns how many records have not become entries, because they do not match.
    pub fn dropped(&self) -> u64 {
        self.excluded.saturating_sub(OTHERS_MAX)
    }

    /// Returns the part that is being read, and those after it.
    pub fn unread(&self) -> &[crate::Part] {
        &self.range.parts[self.part..]
    }

    /// Returns the records that were older than the range, if it is a summary that counts them.
    pub fn older(&self) -> Option<&OlderRecords> {
        self.summaries.as_deref().map(Summaries::older)
    }

    /// Passes the next entries to `sink`, if there are any yet. Returns false at the end of the range.
    pub async fn step(&mut self, report: &mut Report, sink: &mut Sink<'_>) -> Result<bool, ExportError> {
        let index = self.part;
        let plain = |record| Entry { part: index, record, original: None, schema: None };
        if let Some(summaries) = &mut self.summaries {
            match summaries.step(report).await? {
                SummaryStep::Read => {}
                SummaryStep::Row(row) => drop(sink(&self.range, plain(&row), report)),
                SummaryStep::End => return Ok(false),
            }
            return Ok(true);
        }
        let Some(part) = self.range.parts.get(index) else { return Ok(false) };
        let found = match &mut self.scan {
            Some(scan) => {
                let lends = self.decoder.is_none() && self.unnesting.is_none();
                let mut visit = |lent: LentRecord<'_>| {
                    let is_excluded = self.shortcut.as_mut().is_some_and(|shortcut| shortcut.excludes(&lent.raw));
                    self.excluded += u64::from(is_excluded);
                    if is_excluded && self.excluded > OTHERS_MAX {
                        return true;
                    }
                    let record = lent.into_record();
                    sink(&self.range, Entry { part: index, record, original: None, schema: None }, report)
                };
                let terms = (&self.config, &self.range, part);
                let found = scan.next(&self.client, terms, if lends { Some(&mut visit) } else { None }).await;
                self.shortcut.iter().for_each(|shortcut| shortcut.add_to(&mut report.tally));
                found?
            }
            None if part.start.offset == part.end => None,
            None => {
                self.scan = Some(Box::pin(Scan::open(&self.client, &self.config, &self.range, part)).await?);
                let place = (part.topic.as_str(), part.partition);
                self.shortcut = Shortcut::new(&self.config.query, place, self.range.payload_times.as_ref());
                return Ok(true);
            }
        };
        match found {
            Some(Found::Record(record)) => {
                self.failed_at = Some(record.offset);
                self.pass(record, report, sink).await?;
                self.failed_at = None;
            }
            Some(Found::Missed(missed)) => report.miss(missed, self.config.goes_past_missed())?,
            Some(Found::Excused(note)) => report.remark(note),
            Some(Found::Keyless(offset)) => report.keyless.add((&part.topic, part.partition, offset), ""),
            Some(Found::Skipped) => {}
            None => self.end_part(),
        }
        Ok(true)
    }

    async fn pass(&mut self, mut record: Record, report: &mut Report, sink: &mut Sink<'_>) -> Result<(), ExportError> {
        let part = &self.range.parts[self.part];
        let mut schema = None;
        if let Some(decoder) = &mut self.decoder {
            schema = decoder.decode(&part.topic, part.partition, &mut record).await?;
            let may_wait = self.config.waits_for_schemas();
            if may_wait && self.config.is_impatient() {
                if let Some(cause) = decoder.take_missing_schema() {
                    return Err(ExportError::Undecoded(format!("offset {}: {cause}", record.offset)));
                }
            } else if may_wait && decoder.undecoded.records > 0 {
                return Err(ExportError::Undecoded(decoder.undecoded.first.clone()));
            }
        }
        let mut repeated = 0;
        let mut put = |record: &Record, schema| {
            let original = self.decoder.as_ref().and_then(Decoder::original).filter(|_| repeated < REPEATED_BYTES_MAX);
            repeated += original.map_or(0, Bytes::len);
            sink(&self.range, Entry { part: self.part, record, original, schema }, report);
        };
        Decoder::for_each_part(self.decoder.as_ref(), &record, |record| match &mut self.unnesting {
            Some(filter) => {
                filter.rows_of_decoded((&part.topic, part.partition), record).for_each(|row| put(&row, None))
            }
            None => put(record, schema.as_ref()),
        });
        Ok(())
    }

    pub fn end_part(&mut self) {
        let Some(part) = self.range.parts.get_mut(self.part) else { return };
        self.part += 1;
        self.offsets_read += part.offsets();
        if let Some(scan) = self.scan.take() {
            let reached =
                scan.reader().cursor().position(part.partition).filter(|_| self.config.latest_keys_max.is_none());
            part.start = reached.unwrap_or(part.end_position());
            part.start.offset = self.failed_at.take().unwrap_or(part.start.offset);
        }
    }

    /// Copies the counts of decoding and of `UNNEST`.
    pub fn update(&self, report: &mut Report) {
        self.unnesting.iter().for_each(|filter| report.take_counts(filter));
        self.decoder.iter().for_each(|decoder| report.take_decoding(decoder));
    }
}
