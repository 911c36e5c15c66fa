//! Copies the records of one source into the targets, and passes over damage if the operator has accepted that.

use std::time::Duration;

use tidemark_client::{
    Admin, KafkaError,
    wire::undo::{ReadSetAsideRequest, ReadSetAsideResponse},
};
use tidemark_system::Mutex;
use tokio::time::{Instant, sleep};

use super::{
    Files, Gaps, Options, Restorable,
    ranges::{Ranges, Readable},
};
use crate::{
    OperationError,
    backup::{
        Directory, Manifest, PIECE_BYTES, Progress,
        data_file::DataFile,
        retry::{patiently, run_all},
        target::Target,
    },
    error::Result,
};

const PAUSE: Duration = Duration::from_millis(500);
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Copier<'a> {
    admin: &'a Admin,
    options: &'a Options,
    progress: Progress<'a>,
    pub gaps: Gaps,
    /// When the user was last told of an outage.
    reported: Mutex<Option<Instant>>,
}

impl<'a> Copier<'a> {
    pub fn new(admin: &'a Admin, options: &'a Options, progress: Progress<'a>) -> Self {
        Self { admin, options, progress, gaps: Gaps::new(options.accepts_gaps), reported: Mutex::default() }
    }

    pub async fn copy_backup(&self, files: &mut Files, manifest: &Manifest, targets: &mut [Target<'_>]) -> Result {
        self.gaps.add_those_of(manifest)?;
        match files {
            Files::Directory(directory) => {
                run_all(targets.iter_mut().map(|target| self.copy_files(directory, target)).collect()).await?
            }
            Files::Store(backups) => backups.fill(manifest, targets, &self.gaps, self.progress).await?,
        }
        targets.iter().try_for_each(|target| self.gaps.end_damage(target, target.partition.end))
    }

    async fn copy_files(&self, directory: &Directory, target: &mut Target<'_>) -> Result {
        if !self.options.accepts_gaps {
            return target.fill(directory, self.progress).await;
        }
        let files = &target.partition.files;
        for file in &files[files.partition_point(|file| file.end <= target.end)..] {
            self.salvage(directory, file, target).await?;
        }
        Ok(())
    }

    /// Copies the intact batches of a file. If all are intact and the file is not, it has the records of something else.
    async fn salvage(&self, directory: &Directory, file: &DataFile, target: &mut Target<'_>) -> Result {
        let cause = match file.verify(directory, self.progress) {
            Err(OperationError::Refused { cause, .. }) => cause,
            other => other.map(|()| String::new())?,
        };
        let batches = || file.open_damaged(directory).into_iter().flat_map(|reader| reader.salvage());
        let intact_bytes = || batches().flatten().map(|(_, bytes)| bytes.len() as u64).sum::<u64>();
        let mut piece = Vec::new();
        if cause.is_empty() || intact_bytes() < file.bytes {
            for batch in batches() {
                if batch.is_none() || piece.len() >= PIECE_BYTES {
                    target.add_batches(std::mem::take(&mut piece).into(), self.progress).await?;
                }
                let Some((header, bytes)) = batch else {
                    self.gaps.begin_damage(target.index, cause.clone());
                    continue;
                };
                self.gaps.end_damage(target, header.base_offset)?;
                piece.extend(bytes);
            }
        }
        target.add_batches(piece.into(), self.progress).await?;
        if target.end < file.end {
            self.gaps.begin_damage(target.index, cause);
        }
        Ok(())
    }

    pub async fn copy_set_aside(&self, topic: &Restorable, targets: &mut [Target<'_>]) -> Result {
        let jobs = targets.iter_mut().map(|target| self.copy_partition(topic.partition(target.index), target));
        run_all(jobs.collect()).await
    }

    /// Where a broker's copy is damaged, it takes another's.
    async fn copy_partition(&self, ranges: Ranges, target: &mut Target<'_>) -> Result {
        for kept in ranges.kept() {
            let mut offset = kept.start.max(target.end);
            while offset < kept.end {
                let first = offset;
                let mut damage = Vec::new();
                for readable in &ranges.readable {
                    if readable.offsets.contains(&offset) {
                        damage.extend(self.copy_range(readable, &mut offset, target).await?);
                    }
                }
                if let Some((end, cause)) = damage.into_iter().min().filter(|_| offset == first) {
                    self.gaps.add_unreadable(target.index, offset..end, &cause)?;
                    offset = end;
                }
            }
        }
        Ok(())
    }

    /// Advances `offset` to the end of a range, or to damage. Returns where that ends, and its cause.
    async fn copy_range(
        &self,
        from: &Readable,
        offset: &mut i64,
        target: &mut Target<'_>,
    ) -> Result<Option<(i64, String)>> {
        let mut position = 0;
        while *offset < from.offsets.end {
            let request = ReadSetAsideRequest { number: from.number, offset: *offset, end: from.offsets.end, position };
            let response = self.read(from.broker, &request).await?;
            let next_offset = response.next_offset.clamp(*offset + 1, from.offsets.end);
            if let Some(cause) = response.error_message {
                return Ok(Some((next_offset, format!("broker {} reports: {cause}", from.broker))));
            }
            target.add_batches(response.records, self.progress).await?;
            position = response.position;
            *offset = next_offset;
        }
        Ok(None)
    }

    /// Outlasts an outage of the broker's store.
    async fn read(&self, broker: i32, request: &ReadSetAsideRequest) -> Result<ReadSetAsideResponse> {
        let began = Instant::now();
        loop {
            let attempt = || async {
                match self.admin.read_set_aside(broker, request).await {
                    Err(error)
                        if error.kafka_error().is_some_and(|one| one.code == KafkaError::KAFKA_STORAGE_ERROR) =>
                    {
                        Ok(Err(error))
                    }
                    other => Ok(Ok(other?)),
                }
            };
            match patiently(attempt).await? {
                Err(error) if began.elapsed() < self.options.store_wait => self.report(&error.to_string()),
                other => return Ok(other?),
            }
            sleep(PAUSE).await;
        }
    }

    fn report(&self, cause: &str) {
        let mut reported = self.reported.lock();
        if let Some(notify) = self.options.notify.filter(|_| reported.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL))
        {
            *reported = Some(Instant::now());
            notify(&format!("the restore waits for the broker's store (--store-wait): {cause}"));
        }
    }
}
