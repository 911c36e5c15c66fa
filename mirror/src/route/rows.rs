//! Collects the rows of a computed route until its next commit, and builds their batches.

use std::collections::BTreeMap;

use tidemark_client::{Client, Compression, PartitionBatches, Record, partition_by_key};
use tidemark_record::{BatchBuilder, dedup::STAMP_HEADER};

use crate::{
    relay::{
        batches::{build, rebuilt_bytes_max, record_bytes},
        error::FlowError,
    },
    settings::TopicSettings,
};

/// The size of the rows after which they are committed although more records wait.
const BYTES_MAX: usize = 4 << 20;

pub(super) struct Rows {
    target: String,
    partitions: i32,
    batch_bytes_max: usize,
    by_partition: BTreeMap<i32, Vec<Record>>,
    bytes: usize,
}

impl Rows {
    pub async fn for_target(writer: &Client, target: &str) -> Result<Self, FlowError> {
        let partitions = writer.topic(target).await?.partitions.len().max(1) as i32;
        let batch_bytes_max =
            TopicSettings::describe(&writer.admin(), target).await?.batch_bytes_max().unwrap_or(usize::MAX);
        Ok(Self { target: target.to_owned(), partitions, batch_bytes_max, by_partition: BTreeMap::new(), bytes: 0 })
    }

    /// Takes a row from a partition of the source, which is -1 for a summary.
    pub fn add(&mut self, partition: i32, mut row: Record) {
        row.headers.retain(|header| header.name != STAMP_HEADER);
        let partition = match &row.key {
            Some(key) if partition < 0 => partition_by_key(key, self.partitions),
            _ => partition.max(0) % self.partitions,
        };
        self.bytes += size_of::<Record>() + bytes_of(&row);
        self.by_partition.entry(partition).or_default().push(row);
    }

    pub fn is_empty(&self) -> bool {
        self.by_partition.is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.bytes > BYTES_MAX
    }

    pub fn take(&mut self) -> Result<Vec<PartitionBatches>, FlowError> {
        self.bytes = 0;
        let all = std::mem::take(&mut self.by_partition).into_iter();
        all.map(|(partition, rows)| batches((&self.target, partition), rows, (Compression::None, self.batch_bytes_max)))
            .collect()
    }
}

fn headers_of(record: &Record) -> impl ExactSizeIterator<Item = (&[u8], Option<&[u8]>)> + Clone {
    record.headers.iter().map(|header| (&*header.name, header.value.as_deref()))
}

fn bytes_of(record: &Record) -> usize {
    record_bytes(record.key.as_deref(), record.value.as_deref(), headers_of(record))
}

pub(super) fn batches(
    (topic, partition): (&str, i32),
    records: Vec<Record>,
    (codec, bytes_max): (Compression, usize),
) -> Result<PartitionBatches, FlowError> {
    let mut full = Vec::new();
    let mut builder = BatchBuilder::new();
    for record in records {
        if builder.records_count() > 0 && builder.size_in_bytes() + bytes_of(&record) > rebuilt_bytes_max(bytes_max) {
            full.push(std::mem::take(&mut builder));
        }
        builder.append(record.timestamp_ms, record.key.as_deref(), record.value.as_deref(), headers_of(&record));
    }
    let built = full.into_iter().chain([builder]).map(|builder| build(builder.compression(codec, None)));
    let batches = built.collect::<Result<_, _>>().map_err(|cause| FlowError::Conflict(cause.to_string()))?;
    Ok(PartitionBatches { topic: topic.to_owned(), partition, batches })
}
