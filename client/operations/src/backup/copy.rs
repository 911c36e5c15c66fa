//! Extends the files of one partition up to its end in a snapshot.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tidemark_client::{Client, Stored};
use tidemark_record::BatchHeader;
use tidemark_system::Mutex;
use uuid::Uuid;

use super::{
    CreateOptions, PIECE_BYTES, Progress,
    bucket::Packer,
    data_file::DataFile,
    journal::Journal,
    manifest::Partition,
    reader::{Fetched, Reader},
    step::Step,
};
use crate::error::Result;

/// Retention frees the space of a backup in files of this size.
const FILE_BYTES: u64 = 64 << 20;

/// The name and the id of a topic, and a partition.
pub(super) type Place<'a> = ((&'a str, Uuid), i32);

/// Where the batches go.
pub(super) enum Output<'a> {
    Files(&'a Journal<'a>),
    Packs(&'a Packer<'a>),
}

pub(super) struct Copier<'a> {
    pub client: &'a Client,
    reader: Reader<'a>,
    output: Output<'a>,
    progress: Progress<'a>,
    pub bytes: AtomicU64,
    /// A topic that may have lost records after the snapshot. Compaction removes a record for one that is beyond the
    /// snapshot's end, so only a later snapshot is complete then.
    pub overtaken: Mutex<Option<String>>,
}

impl<'a> Copier<'a> {
    pub fn new(client: &'a Client, output: Output<'a>, options: CreateOptions<'a>) -> Self {
        let reader = Reader::new(client, options);
        Self { client, reader, output, progress: options.progress, bytes: 0.into(), overtaken: Mutex::default() }
    }

    /// Returns whether the log still has the last batch of a file. It may have been restored or compacted since.
    async fn continues(&self, place: Place<'_>, file: &DataFile) -> Result<bool> {
        Ok(match self.reader.fetch(place, file.end - 1, 1).await? {
            Fetched::Batches(stored) => {
                stored.headers.first().is_some_and(|last| last.next_offset() == file.end && last.crc == file.last_crc)
            }
            Fetched::Gone => false,
            // The file may be the last copy of that batch.
            Fetched::Damaged | Fetched::StoreAway => true,
        })
    }

    /// Forgets the files that do not fit the log any more, or that pass over offsets which can now be read.
    async fn drop_outdated_files(&self, place: Place<'_>, partition: &mut Partition, is_first_round: bool) -> Result {
        partition.keep_until(i64::MAX);
        if let Some(last) = partition.files.last()
            && (last.end > partition.end || (is_first_round && !self.continues(place, last).await?))
        {
            partition.keep_until(0);
        }
        if is_first_round {
            for gap in partition.unreadable.clone() {
                if self.reader.first_readable(place, gap.start..partition.end).await? < gap.end {
                    partition.keep_until(gap.start);
                    break;
                }
            }
        }
        Ok(())
    }

    /// `is_first_round` says that the files, if there are any, come from an earlier run.
    pub async fn extend(&self, place: Place<'_>, partition: &mut Partition, is_first_round: bool) -> Result {
        // A run holds this future for every partition, so its larger parts are allocated only while they run.
        Box::pin(self.drop_outdated_files(place, partition, is_first_round)).await?;
        let end = partition.end;
        let mut has_old_files = is_first_round && !partition.files.is_empty();
        let overtaken = || *self.overtaken.lock() = Some(place.0.0.to_owned());
        while partition.copied_end() < end {
            let offset = partition.copied_end();
            let Stored { mut headers, records, high_watermark, .. } =
                match Box::pin(self.reader.fetch(place, offset, PIECE_BYTES)).await? {
                    Fetched::Batches(stored) => stored,
                    Fetched::Gone => {
                        overtaken();
                        break;
                    }
                    Fetched::Damaged | Fetched::StoreAway => {
                        let readable = Box::pin(self.reader.first_readable(place, offset..end)).await?;
                        if readable > offset {
                            partition.unreadable.push(offset..readable);
                        }
                        continue;
                    }
                };
            // A log that ends with unused offsets has no batch at all for them.
            let is_at_end = headers.is_empty() && high_watermark == end;
            headers.retain(|header| header.base_offset < end);
            if headers.is_empty() || has_holes(offset, &headers) {
                if !is_at_end {
                    overtaken();
                }
                // Compaction may also have removed a tombstone or a marker that the old files need.
                if has_old_files {
                    has_old_files = false;
                    partition.keep_until(0);
                    continue;
                } else if headers.is_empty() {
                    break;
                }
            }
            Box::pin(self.append(place, partition, &headers, &records)).await?;
        }
        Ok(())
    }

    /// Adds the first batches of `records`, which have these headers.
    async fn append(
        &self,
        place: Place<'_>,
        partition: &mut Partition,
        headers: &[BatchHeader],
        records: &[u8],
    ) -> Result {
        let batches = &records[..headers.iter().map(BatchHeader::size_in_bytes).sum()];
        let offset = partition.copied_end();
        let new_file = || DataFile::new(self.client.environment().random().u64());
        let file = match self.output {
            Output::Files(journal) => {
                let last = partition.files.pop_if(|last| last.bytes < FILE_BYTES && journal.may_extend(last));
                let mut file = last.unwrap_or_else(new_file);
                headers.iter().for_each(|header| file.note(header));
                partition.periods.extend(offset, headers);
                journal.append(Step::new(place, partition, file.clone()), batches)?;
                file
            }
            Output::Packs(packer) => {
                let mut file = partition.files.pop().unwrap_or_else(new_file);
                headers.iter().for_each(|header| file.count(header));
                if packer.notes_periods() {
                    partition.periods.extend(offset, headers);
                }
                packer.append(Step::new(place, partition, file.clone()), batches).await?;
                file
            }
        };
        partition.files.push(file);
        self.bytes.fetch_add(batches.len() as u64, Relaxed);
        (self.progress)("copying", batches.len() as u64);
        Ok(())
    }
}

fn has_holes(mut offset: i64, headers: &[BatchHeader]) -> bool {
    headers.iter().any(|header| {
        header.base_offset > std::mem::replace(&mut offset, header.next_offset())
            || header.records_count <= header.last_offset_delta
    })
}
