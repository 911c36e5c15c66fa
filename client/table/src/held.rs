//! The first rows of a table, which wait in memory while they decide its columns. Most tables fit into it, so their
//! columns come from all rows, and nothing is read twice.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use tidemark_client::{Header, Record};
use tidemark_query::Query;

use crate::{ExportConfig, Report, TableRange, sample::Samples, source::Entry};

const BYTES_MAX: usize = 4 << 20;
/// Once it has the rows that the sample asks for, it waits for no more than this many records, so that a download begins.
const RECORDS_MAX: u64 = 2_000_000;

pub(crate) struct Kept {
    part: usize,
    record: Record,
    original: Option<Bytes>,
}

impl Kept {
    pub fn entry(&self) -> Entry<'_> {
        Entry { part: self.part, record: &self.record, original: self.original.as_ref(), schema: None }
    }
}

pub(crate) struct Held {
    /// The query of the cells.
    query: Arc<Query>,
    pub samples: Samples,
    pub rows: VecDeque<Kept>,
    bytes: usize,
    /// The records that it has got, and those that its source has dropped.
    records: u64,
    pub dropped: u64,
    rows_min: u64,
    records_max: u64,
}

impl Held {
    pub fn new(config: &ExportConfig) -> Self {
        let query = config.query_of_cells();
        Self {
            query,
            samples: Samples::new(config),
            rows: VecDeque::new(),
            bytes: 0,
            records: 0,
            dropped: 0,
            rows_min: config.sample,
            // Who asks for a small sample wants no columns from other records.
            records_max: if config.sample < ExportConfig::default().sample { 0 } else { RECORDS_MAX },
        }
    }

    #[inline]
    pub fn add(&mut self, range: &TableRange, entry: Entry<'_>, report: &mut Report) {
        let (query, row) = entry.row(&self.query, range);
        let matches = query.matches(&row);
        self.records += 1;
        self.samples.add(&row, matches, entry.schema);
        if matches {
            self.keep(entry);
        } else {
            report.tally.add(&row);
        }
    }

    /// The copies let go of the whole response.
    fn keep(&mut self, Entry { part, record, original, .. }: Entry<'_>) {
        let mut copy = |bytes: &Bytes| {
            self.bytes += bytes.len() + 16;
            Bytes::copy_from_slice(bytes)
        };
        let header = |one: &Header| Header { name: copy(&one.name), value: one.value.as_ref().map(&mut copy) };
        let headers: Vec<_> = record.headers.iter().map(header).collect();
        let [key, value] = [&record.key, &record.value].map(|bytes| bytes.as_ref().map(&mut copy));
        let original = original.map(copy);
        self.bytes += size_of::<Kept>() + size_of_val(&headers[..]);
        self.rows.push_back(Kept { part, record: Record { key, value, headers, ..*record }, original });
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
            || self.records + self.dropped >= self.records_max && self.rows.len() as u64 >= self.rows_min
    }
}
