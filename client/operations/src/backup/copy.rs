//! Extends the files of one partition up to its end in a snapshot.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tidemark_client::{Client, KafkaError, Stored};
use tidemark_record::BatchHeader;
use tidemark_system::Mutex;
use uuid::Uuid;

use super::{
    Directory, PIECE_BYTES, Progress, bucket::Packer, data_file::DataFile, manifest::Partition, retry::patiently,
};
use crate::error::Result;

/// Retention frees the space of a backup in files of this size.
const FILE_BYTES: u64 = 64 << 20;

/// The name and the id of a topic, and a partition.
pub(super) type Place<'a> = ((&'a str, Uuid), i32);

/// Where the batches go.
pub(super) enum Output<'a> {
    Files(&'a Directory),
    Packs(&'a Packer<'a>),
}

pub(super) struct Copier<'a> {
    pub client: &'a Client,
    output: Output<'a>,
    progress: Progress<'a>,
    pub bytes: AtomicU64,
    /// A topic that may have lost records after the snapshot. Compaction removes a record for one that is beyond the
    /// snapshot's end, so only a later snapshot is complete then.
    pub overtaken: Mutex<Option<String>>,
}

impl<'a> Copier<'a> {
    pub fn new(client: &'a Client, output: Output<'a>, progress: Progress<'a>) -> Self {
        Self { client, output, progress, bytes: 0.into(), overtaken: Mutex::default() }
    }

    /// Returns `None` if the offset or the topic is gone.
    async fn fetch(&self, (topic, index): Place<'_>, offset: i64, bytes_max: usize) -> Result<Option<Stored>> {
        const GONE: [i16; 3] =
            [KafkaError::OFFSET_OUT_OF_RANGE, KafkaError::UNKNOWN_TOPIC_OR_PARTITION, KafkaError::UNKNOWN_TOPIC_ID];
        patiently(|| {
            Box::pin(async move {
                match self.client.fetch_stored_at(topic, index, offset, bytes_max as i32).await {
                    Err(error) if error.kafka_error().is_some_and(|error| GONE.contains(&error.code)) => Ok(None),
                    stored => Ok(Some(stored?)),
                }
            })
        })
        .await
    }

    /// Returns whether the log still has the last batch of a file. It may have been restored or compacted since.
    async fn continues(&self, place: Place<'_>, file: &DataFile) -> Result<bool> {
        let last = self.fetch(place, file.end - 1, 1).await?.and_then(|stored| stored.headers.first().copied());
        Ok(last.is_some_and(|last| (last.next_offset(), last.crc) == (file.end, file.last_crc)))
    }

    /// `is_first_round` says that the files, if there are any, come from an earlier backup.
    pub async fn extend(&self, place: Place<'_>, partition: &mut Partition, is_first_round: bool) -> Result {
        let start = partition.copied_start();
        let Partition { end, files, .. } = partition;
        files.retain(|file| file.end > start);
        if let Some(last) = files.last()
            && (last.end > *end || (is_first_round && !self.continues(place, last).await?))
        {
            files.clear();
        }
        let mut has_old_files = is_first_round && !files.is_empty();
        let overtaken = || *self.overtaken.lock() = Some(place.0.0.to_owned());
        while let Some(offset) = Some(files.last().map_or(start, |last| last.end)).filter(|offset| offset < end) {
            let Some(Stored { mut headers, records, high_watermark, .. }) =
                self.fetch(place, offset, PIECE_BYTES).await?
            else {
                overtaken();
                break;
            };
            // A log that ends with unused offsets has no batch at all for them.
            let is_at_end = headers.is_empty() && high_watermark == *end;
            headers.retain(|header| header.base_offset < *end);
            if headers.is_empty() || has_holes(offset, &headers) {
                (!is_at_end).then(overtaken);
                // Compaction may also have removed a tombstone or a marker that the old files need.
                if std::mem::take(&mut has_old_files) {
                    files.clear();
                    continue;
                } else if headers.is_empty() {
                    break;
                }
            }
            let mut file = files
                .pop_if(|last| last.bytes < FILE_BYTES || matches!(self.output, Output::Packs(_)))
                .unwrap_or_else(|| DataFile::new(self.client.environment().random().u64()));
            let bytes = match self.output {
                Output::Files(directory) => file.append(directory, &headers, &records)?,
                Output::Packs(packer) => packer.append(&mut file, &headers, &records).await?,
            };
            files.push(file);
            self.bytes.fetch_add(bytes, Relaxed);
            (self.progress)("copying", bytes);
        }
        Ok(())
    }
}

fn has_holes(mut offset: i64, headers: &[BatchHeader]) -> bool {
    headers.iter().any(|header| {
        header.base_offset > std::mem::replace(&mut offset, header.next_offset())
            || header.records_count <= header.last_offset_delta
    })
}
