//! Checks a partition and classifies each problem: lost data, repaired at the next start, or an index to rebuild.
//!
//! A checkpoint or a later journal record says how far a log was synced. Everything below must exist. Above it, the journal
//! has every acknowledged record, and the next start rewrites the segments from there. `tidemark_server::log` reads the files.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};
use tidemark_client::wire::amount::Amount;
use tidemark_server::{
    journal::{self, JournalConfig, Recovery},
    log::{
        Finding, FindingKind, FrameScan, Log, LogEnd, PendingSwap, ScanItem, SegmentCheck, check_locked_segment,
        check_swaps, segments_in,
    },
    os::disk::Disk,
};

use super::directory::{Directory, name};
use crate::failure::Failure;

/// The repair for a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Remedy {
    /// Synced bytes are lost. The log becomes valid only if everything after them is dropped.
    Drop { base_offset: i64, position: u64, offset: i64 },
    /// A torn tail that no checkpoint or journal covers is truncated.
    Cut { base_offset: i64, position: u64 },
    /// The next start restores the data from the journal.
    Start,
    /// The next start puts a compacted segment and its index in place.
    Swap,
    /// The index is rebuilt.
    Index { base_offset: i64, active: bool },
    /// No repair is possible.
    None,
}

/// One problem in a partition.
#[derive(Debug, Clone)]
pub(super) struct Problem {
    pub text: String,
    pub remedy: Remedy,
}

impl Problem {
    /// Returns whether this is damage rather than a normal result of `kill -9`.
    pub(super) fn is_bad(&self) -> bool {
        !matches!(self.remedy, Remedy::Start | Remedy::Swap)
    }
}

/// The result of checking one partition.
#[derive(Debug)]
pub(super) struct Audit {
    pub dir: PathBuf,
    pub segments: Vec<SegmentCheck>,
    pub remarks: Vec<Problem>,
    /// The intact records from the offset of each [`Remedy::Drop`] on, once they are counted.
    pub intact_from: BTreeMap<i64, Amount>,
}

/// Reads the journal. Returns `None` if there is no journal.
pub(super) fn read_journal(directory: &Directory) -> Option<Result<Recovery, String>> {
    let dir = directory.journal()?;
    Some(journal::recover(&directory.disk, &dir, JournalConfig::default()).map_err(|cause| cause.to_string()))
}

/// How much of a log the journal and the checkpoint cover.
#[derive(Debug, Clone, Copy)]
pub(super) enum Coverage {
    /// The partition is outside a data directory, so only its valid frames count.
    Alone,
    /// The journal covers the whole log, because no checkpoint was written since it was created.
    Journal,
    /// The indexes are synced up to `checkpoint` and the segments up to `synced`. The journal covers the rest.
    Checkpoint { checkpoint: LogEnd, synced: LogEnd },
}

pub(super) fn coverage(journal: Option<&Result<Recovery, String>>, dir: &Path) -> Coverage {
    let Some(Ok(recovery)) = journal else { return Coverage::Alone };
    let name = name(dir);
    let known = recovery.checkpoint().and_then(|known| known.replicas.iter().find(|replica| replica.dir == name));
    known.map_or(Coverage::Journal, |known| Coverage::Checkpoint {
        checkpoint: known.end,
        synced: recovery.synced_end(known),
    })
}

/// Checks every byte of a partition.
pub(super) fn audit(directory: &Directory, dir: &Path, coverage: Coverage) -> Result<Audit, Failure> {
    let disk = &*directory.disk;
    let mut bases = segments_in(disk, dir).map_err(Failure::new)?;
    let mut swaps = check_swaps(disk, dir).map_err(Failure::new)?;
    for swap in swaps.values() {
        let PendingSwap::Staged(staged) = swap else { continue };
        bases.retain(|base| *base <= staged.base_offset || *base >= staged.next_offset);
        if let Err(at) = bases.binary_search(&staged.base_offset) {
            bases.insert(at, staged.base_offset);
        }
    }
    let mut audit =
        Audit { dir: dir.to_path_buf(), segments: Vec::new(), remarks: Vec::new(), intact_from: BTreeMap::new() };
    for (at, base_offset) in bases.iter().enumerate() {
        let active = at + 1 == bases.len();
        let is_swapped = swaps.contains_key(base_offset);
        let (staged, outcome) = match swaps.remove(base_offset) {
            Some(PendingSwap::Staged(staged)) => (Some(*staged), "the next start finishes it"),
            Some(PendingSwap::Damaged) => {
                (None, "the next start discards its result, which is damaged; check the disk")
            }
            Some(PendingSwap::Index) | None => (None, "the next start finishes or discards it"),
        };
        let (is_staged, lock) = (staged.is_some(), directory.lock.as_ref());
        let file = format!("{base_offset:020}.log{}", if is_staged { ".swap" } else { "" });
        let check = staged.map_or_else(|| check_locked_segment(disk, dir, *base_offset, active, lock), Ok);
        let check = check.map_err(Failure::new)?;
        if is_swapped && check.has_intact_frames() {
            audit.remark(format!("{file}: a compaction was interrupted, and {outcome}"), Remedy::Swap);
        }
        for finding in check.findings.iter().filter(|finding| !is_swapped || finding.kind != FindingKind::Index) {
            let remedy = if is_staged { Remedy::None } else { remedy(&check, finding, active, coverage) };
            let text = format!("{file} at {}: {}", finding.position, finding.what);
            audit.remarks.push(Problem { text, remedy });
        }
        audit.check_continuity(&check);
        audit.segments.push(check);
    }
    audit.identity(disk);
    audit.check_synced_end(coverage);
    Ok(audit)
}

fn remedy(check: &SegmentCheck, finding: &Finding, active: bool, coverage: Coverage) -> Remedy {
    let base_offset = check.base_offset;
    if finding.kind == FindingKind::Index {
        let has_grown = |end: &LogEnd| is_above(end, base_offset, check.bytes.saturating_sub(1));
        let is_unsynced = matches!(coverage, Coverage::Checkpoint { checkpoint, synced } if checkpoint != synced && has_grown(&checkpoint));
        return if is_unsynced { Remedy::Start } else { Remedy::Index { base_offset, active } };
    }
    let drop = Remedy::Drop { base_offset, position: finding.position, offset: finding.offset };
    match coverage {
        Coverage::Journal => Remedy::Start,
        Coverage::Checkpoint { synced, .. } if is_above(&synced, base_offset, finding.position) => Remedy::Start,
        Coverage::Alone if finding.kind == FindingKind::Tail && active => {
            Remedy::Cut { base_offset, position: finding.position }
        }
        _ => drop,
    }
}

/// Returns whether a position is at or beyond an end.
fn is_above(end: &LogEnd, base_offset: i64, position: u64) -> bool {
    base_offset > end.segment_base_offset || base_offset == end.segment_base_offset && position >= end.position
}

impl Audit {
    pub(super) fn is_good(&self) -> bool {
        !self.remarks.iter().any(Problem::is_bad)
    }

    /// Fills `intact_from`.
    pub(super) fn count_droppable(&mut self, disk: &dyn Disk) -> Result<(), Failure> {
        for remark in &self.remarks {
            if let Remedy::Drop { offset, .. } = remark.remedy {
                self.intact_from.insert(offset, Amount::default());
            }
        }
        let Some(&first) = self.intact_from.keys().next() else { return Ok(()) };
        for segment in self.segments.iter().filter(|segment| segment.next_offset > first) {
            let path = self.dir.join(format!("{:020}.log", segment.base_offset));
            let mut scan = FrameScan::open(disk, &path).map_err(Failure::new)?;
            while let Some(scanned) = scan.next_scanned().map_err(Failure::new)? {
                let ScanItem::Frame { header, .. } = scanned else { continue };
                let records = if header.is_internal() || header.is_control() { 0 } else { header.records_count.into() };
                let batch = Amount { records, oldest_ms: header.base_timestamp, newest_ms: header.max_timestamp };
                for (_, amount) in self.intact_from.range_mut(..=header.base_offset) {
                    *amount = [*amount, batch].into_iter().sum();
                }
            }
        }
        Ok(())
    }

    fn remark(&mut self, text: String, remedy: Remedy) {
        self.remarks.push(Problem { text, remedy });
    }

    /// Checks that a segment starts where the previous one ends.
    fn check_continuity(&mut self, check: &SegmentCheck) {
        let Some(before) = self.segments.last() else { return };
        let (Some(header), Some(next_index)) = (check.header, before.next_index) else { return };
        let (base, next_offset, epoch) = (check.base_offset, before.next_offset, before.last_leader_epoch);
        let first_index = header.first_index;
        if base != next_offset || first_index != next_index || header.previous_epoch != epoch {
            let text = format!(
                "{base:020}.log claims to follow Raft index {} and epoch {}, and the segment before it ends with offset {next_offset}, Raft index {} and epoch {epoch}: a segment is missing, or belongs to another log",
                first_index.wrapping_sub(1),
                header.previous_epoch,
                next_index.wrapping_sub(1),
            );
            self.remark(text, Remedy::None);
        }
    }

    /// Checks that all segments belong to the directory's topic and partition.
    fn identity(&mut self, disk: &dyn Disk) {
        let headers: Vec<_> =
            self.segments.iter().filter_map(|segment| Some((segment.base_offset, segment.header?))).collect();
        let partition = name(&self.dir).rsplit_once('-').and_then(|(_, number)| number.parse::<i32>().ok());
        let topic = Log::topic_id_in(disk, &self.dir).or_else(|| headers.first().map(|(_, header)| header.topic_id));
        for (base_offset, header) in headers {
            if Some(header.topic_id) != topic {
                let text = format!(
                    "{base_offset:020}.log belongs to topic {}, but its directory belongs to another topic",
                    header.topic_id
                );
                self.remark(text, Remedy::None);
            }
            if partition.is_some_and(|partition| partition != header.partition) {
                let text = format!("{base_offset:020}.log belongs to partition {}", header.partition);
                self.remark(text, Remedy::None);
            }
        }
    }

    /// Checks that everything that was synced exists.
    fn check_synced_end(&mut self, coverage: Coverage) {
        let Coverage::Checkpoint { synced, .. } = coverage else { return };
        let base_offset = synced.segment_base_offset;
        let segment = self.segments.iter().find(|segment| segment.base_offset == base_offset);
        let bytes = segment.map_or(0, |segment| segment.bytes);
        if bytes >= synced.position {
            return;
        }
        let text = match segment {
            Some(_) => {
                format!("{base_offset:020}.log has {bytes} bytes of the {} that were synced", synced.position)
            }
            None => format!("{base_offset:020}.log is missing, and {} bytes of it were synced", synced.position),
        };
        let last = self.segments.last();
        let remedy = last.map_or(Remedy::None, |last| Remedy::Drop {
            base_offset: last.base_offset,
            position: last.good_end,
            offset: last.next_offset,
        });
        self.remark(text, remedy);
    }

    fn sum(&self, count: fn(&SegmentCheck) -> u64) -> u64 {
        self.segments.iter().map(count).sum()
    }

    /// Returns the first offset and the end offset, which is exclusive.
    fn offsets(&self) -> (i64, i64) {
        let (first, end) = (self.segments.first(), self.segments.last());
        (first.map_or(0, |segment| segment.base_offset), end.map_or(0, |segment| segment.next_offset))
    }

    pub(super) fn summary(&self) -> String {
        let (first, end) = self.offsets();
        format!(
            "{}: {}, {}, {}, offsets {first} to {end} (exclusive), {} bytes",
            name(&self.dir),
            count(self.segments.len() as u64, "segment", "segments"),
            count(self.sum(|segment| segment.batches), "batch", "batches"),
            count(self.sum(|segment| segment.records), "record", "records"),
            self.sum(|segment| segment.bytes),
        )
    }

    pub(super) fn counts(&self) -> Value {
        let (first, end) = self.offsets();
        json!({
            "segments": self.segments.len(),
            "batches": self.sum(|segment| segment.batches),
            "records": self.sum(|segment| segment.records),
            "first_offset": first,
            "next_offset": end,
            "bytes": self.sum(|segment| segment.bytes),
        })
    }
}

fn count(number: u64, one: &str, many: &str) -> String {
    format!("{number} {}", if number == 1 { one } else { many })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_use_singular_and_plural() {
        assert_eq!([0, 1, 2].map(|number| count(number, "batch", "batches")), ["0 batches", "1 batch", "2 batches"]);
    }
}
