//! Verifies a segment and its index, and rebuilds indexes. Offline tools use this on logs that are not open.

use std::path::Path;

use tidemark_record::{BatchHeader, Records, builder, compression::INFLATED_BYTES_MAX};

use super::{
    config::LogConfig,
    error::{LogError, at},
    frame::{CompactionTrailer, HEADER_FRAME_LEN, SEGMENT_FORMAT, SegmentHeader},
    index::{COMPACTED, Row, SegmentIndex},
    scan::{FrameScan, ScanItem},
    segment::{Segment, file_name, records_timestamp},
};
use crate::os::{
    checksum,
    disk::{Disk, DiskLock},
};

/// The category of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FindingKind {
    /// The segment's header frame.
    Header,
    /// Bad bytes followed by good frames, so data was lost in the middle.
    Damage,
    /// Bad bytes after the last good frame: a torn tail or damage at the end.
    Tail,
    /// Good frames that do not follow each other.
    Order,
    /// A problem in the index, which can be rebuilt from the segment.
    Index,
}

/// A problem found in a segment or its index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The category.
    pub kind: FindingKind,
    /// The byte position in the segment.
    pub position: u64,
    /// The Raft index of the frame at that position, if known.
    pub index: Option<u64>,
    /// The offset that follows the last good batch before the problem.
    pub offset: i64,
    /// A description for the operator.
    pub what: String,
}

/// The result of checking a segment.
#[derive(Debug, Clone)]
pub struct SegmentCheck {
    /// The base offset in the file name.
    pub base_offset: i64,
    /// Bytes of the file.
    pub bytes: u64,
    /// The header frame, if intact.
    pub header: Option<SegmentHeader>,
    /// The trailer of a compacted segment, if intact.
    pub compacted: Option<CompactionTrailer>,
    /// Good batches.
    pub batches: u64,
    /// The records in the good batches.
    pub records: u64,
    /// Good internal frames, the header frame included.
    pub internal_frames: u64,
    /// The first byte after the last good frame.
    pub good_end: u64,
    /// Offset after the last good batch.
    pub next_offset: i64,
    /// Raft index after the last good frame; `None` once damage hides how many frames there were.
    pub next_index: Option<u64>,
    /// Leader epoch of the last good frame.
    pub last_leader_epoch: i32,
    /// All problems by position, followed by those of the index.
    pub findings: Vec<Finding>,
}

impl SegmentCheck {
    /// Whether the segment itself is intact, whatever the state of its index.
    pub fn has_intact_frames(&self) -> bool {
        self.findings.iter().all(|finding| finding.kind == FindingKind::Index)
    }
}

/// Base offsets of the segments in a partition's directory, rising.
///
/// # Errors
/// Fails on an I/O error.
pub fn segments_in(disk: &dyn Disk, dir: &Path) -> Result<Vec<i64>, LogError> {
    let entries = at(dir, disk.read_dir(dir))?;
    let base = |name: &str| name.strip_suffix(".log").filter(|stem| stem.len() == 20)?.parse().ok();
    let mut bases: Vec<i64> = entries.iter().filter_map(|entry| base(&entry.name)).collect();
    bases.sort_unstable();
    Ok(bases)
}

/// Verifies a whole segment and its index. The index file of an `active` segment may lack its newest rows.
///
/// # Errors
/// Fails only on an I/O error. Other problems are returned as findings.
pub fn check_segment(disk: &dyn Disk, dir: &Path, base_offset: i64, active: bool) -> Result<SegmentCheck, LogError> {
    check_locked_segment(disk, dir, base_offset, active, None)
}

/// Like [`check_segment`], and faster with the lock of the data directory, which allows it to map the segment.
///
/// # Errors
/// The same as [`check_segment`].
pub fn check_locked_segment(
    disk: &dyn Disk,
    dir: &Path,
    base_offset: i64,
    active: bool,
    lock: Option<&DiskLock>,
) -> Result<SegmentCheck, LogError> {
    let scan = FrameScan::open(disk, &dir.join(file_name(base_offset, "log")))?;
    let rows = Rows::open(disk, dir, base_offset)?;
    check_frames(if lock.is_some() { scan.with_mapping() } else { scan }, rows, active)
}

/// Verifies a sealed segment that is not in place yet, without an index.
pub(super) fn check_staged(disk: &dyn Disk, path: &Path, base_offset: i64) -> Result<SegmentCheck, LogError> {
    let rows = Rows { base_offset, is_unverifiable: true, ..Rows::default() };
    check_frames(FrameScan::open(disk, path)?, rows, false)
}

/// Checks the frames of a scan against the rows of an index.
fn check_frames(mut scan: FrameScan, rows: Rows, active: bool) -> Result<SegmentCheck, LogError> {
    let base_offset = rows.base_offset;
    let check = SegmentCheck {
        base_offset,
        bytes: scan.size(),
        header: None,
        compacted: None,
        batches: 0,
        records: 0,
        internal_frames: 0,
        good_end: 0,
        next_offset: base_offset,
        next_index: None,
        last_leader_epoch: -1,
        findings: Vec::new(),
    };
    let mut checker = Checker { check, rows, running_crc: 0, max_timestamp: -1 };
    while let Some(scanned) = scan.next_scanned()? {
        match scanned {
            ScanItem::Frame { position, header, bytes } => checker.frame(position, &header, &bytes),
            ScanItem::Bad { from, to, cause } => checker.bad(from, to, &cause.to_string()),
        }
    }
    checker.finish(active);
    let Checker { mut check, rows, .. } = checker;
    check.findings.extend(rows.findings);
    Ok(check)
}

/// Rebuilds a segment's index. Returns false if a bad frame ends it early.
///
/// # Errors
/// Fails on an I/O error or an unreadable header frame.
pub fn rebuild_index(disk: &dyn Disk, dir: &Path, base_offset: i64, active: bool) -> Result<bool, LogError> {
    let path = dir.join(file_name(base_offset, "log"));
    let mut scan = FrameScan::open(disk, &path)?;
    let mut segment = Segment::found(disk, dir, base_offset, scan.size())?;
    let header = segment.read_header(disk, dir)?;
    segment = Segment::empty(base_offset, header.first_index);
    let is_compacted = header.is_compacted();
    let interval = LogConfig::default().index_interval_bytes;
    let (mut index, mut next_offset, mut whole) = (header.first_index, base_offset, true);
    while let Some(scanned) = scan.next_scanned()? {
        let ScanItem::Frame { position, header, bytes } = scanned else {
            whole = false;
            break;
        };
        let full = segment.note_frame(&header, index, checksum::crc32c(&bytes), interval);
        match CompactionTrailer::parse(&bytes) {
            Some(compacted) => (segment.compacted, index) = (Some(compacted), compacted.next_index),
            None => index += u64::from(position > 0 && !is_compacted),
        }
        next_offset = header.next_offset().max(next_offset);
        if full {
            segment.index.flush(disk, &segment.index_path(dir))?;
        }
    }
    if active || !whole {
        segment.index.flush(disk, &segment.index_path(dir))?;
    } else {
        segment.seal(disk, dir, index, next_offset)?;
    }
    Ok(whole)
}

struct Checker {
    check: SegmentCheck,
    rows: Rows,
    running_crc: u32,
    max_timestamp: i64,
}

impl Checker {
    fn find(&mut self, kind: FindingKind, position: u64, what: String) {
        let (index, offset) = (self.check.next_index, self.check.next_offset);
        self.check.findings.push(Finding { kind, position, index, offset, what });
    }

    fn frame(&mut self, position: u64, header: &BatchHeader, bytes: &[u8]) {
        if position == 0 {
            self.header_frame(header, bytes);
        } else {
            self.order(position, header);
        }
        let index =
            if position == 0 { self.check.header.map(|header| header.first_index) } else { self.check.next_index };
        let row = Row {
            index: index.unwrap_or(0),
            offset: header.base_offset,
            timestamp: self.max_timestamp,
            position: position as u32,
            running_crc: self.running_crc,
            internal_len: if header.is_internal() { bytes.len() as u32 } else { 0 },
        };
        self.rows.compare(&row, index.is_some());
        self.running_crc = checksum::append(self.running_crc, bytes);
        let check = &mut self.check;
        if header.is_internal() {
            check.internal_frames += 1;
        } else {
            check.batches += 1;
            check.records += u64::from(header.records_count.unsigned_abs());
            self.max_timestamp = self.max_timestamp.max(records_timestamp(header));
        }
        check.next_offset = check.next_offset.max(header.next_offset());
        let compacted = check.header.is_some_and(|header| header.is_compacted());
        // Frames of a compacted segment have no index of their own.
        check.next_index = if position == 0 || compacted { index } else { index.map(|index| index + 1) };
        check.compacted = CompactionTrailer::parse(bytes).filter(|_| compacted && header.is_internal());
        check.last_leader_epoch = header.partition_leader_epoch;
        check.good_end = position + bytes.len() as u64;
        if !header.is_internal() && !header.attributes.is_control() {
            self.records(position, header, bytes);
        }
    }

    fn header_frame(&mut self, header: &BatchHeader, bytes: &[u8]) {
        let Some(parsed) = SegmentHeader::parse(bytes).filter(|_| bytes.len() == HEADER_FRAME_LEN) else {
            return self.find(FindingKind::Header, 0, "the first frame is not a segment header".into());
        };
        if parsed.format > SEGMENT_FORMAT {
            let what =
                format!("segment format {} is newer than {SEGMENT_FORMAT}, which this program reads", parsed.format);
            self.find(FindingKind::Header, 0, what);
        }
        if header.base_offset != self.check.base_offset {
            let what = format!("the header has base offset {}, which differs from the file name", header.base_offset);
            self.find(FindingKind::Header, 0, what);
        }
        self.check.header = Some(parsed);
    }

    fn order(&mut self, position: u64, header: &BatchHeader) {
        let (next, epoch) = (self.check.next_offset, self.check.last_leader_epoch);
        if header.base_offset < next {
            self.find(
                FindingKind::Order,
                position,
                format!("base offset {} is below the expected offset {next}", header.base_offset),
            );
        }
        if header.partition_leader_epoch < epoch {
            let what = format!("leader epoch {} is below the previous epoch {epoch}", header.partition_leader_epoch);
            self.find(FindingKind::Order, position, what);
        }
    }

    /// Checks a batch's records, which a producer may have sent malformed despite a valid checksum.
    fn records(&mut self, position: u64, header: &BatchHeader, bytes: &[u8]) {
        let walked = builder::inflated(header, bytes, INFLATED_BYTES_MAX).map_err(|cause| cause.to_string()).and_then(
            |payload| {
                let mut records = Records::new(&payload, header.records_count);
                let found = records.by_ref().try_fold(0, |count, record| record.map(|_| count + 1));
                found.map_err(|cause| cause.to_string()).map(|found| (found, records.finish().is_ok()))
            },
        );
        match walked {
            Ok((found, true)) if found == header.records_count => {}
            Ok((found, _)) => {
                let what = format!("found {found} complete records, but the header declares {}", header.records_count);
                self.find(FindingKind::Order, position, what);
            }
            Err(cause) => self.find(
                FindingKind::Order,
                position,
                format!("the batch has a valid checksum but malformed records: {cause}"),
            ),
        }
    }

    fn bad(&mut self, from: u64, to: Option<u64>, cause: &str) {
        if from == 0 {
            self.find(FindingKind::Header, 0, format!("the header frame is bad: {cause}"));
        }
        match to {
            Some(to) => {
                self.find(FindingKind::Damage, from, format!("bytes {from} to {to} are not valid frames: {cause}"))
            }
            None if from > 0 => {
                let left = self.check.bytes - from;
                self.find(FindingKind::Tail, from, format!("{left} bytes after the last good frame: {cause}"));
            }
            None => {}
        }
        self.check.next_index = None;
        self.rows.is_unverifiable = true;
    }

    fn finish(&mut self, active: bool) {
        let check = &mut self.check;
        let is_compacted = check.header.is_some_and(|header| header.is_compacted());
        if let Some(compacted) = check.compacted {
            check.next_index = check.next_index.map(|_| compacted.next_index);
        } else if is_compacted && check.good_end == check.bytes {
            let position = check.good_end;
            self.find(FindingKind::Tail, position, "the end of a compacted segment is missing".into());
        } else if check.bytes == 0 && !active {
            self.find(FindingKind::Header, 0, "the file is empty".into());
        }
        let check = &self.check;
        let end = Row {
            index: check.next_index.unwrap_or(0),
            offset: check.next_offset,
            timestamp: self.max_timestamp,
            position: check.good_end as u32,
            running_crc: self.running_crc,
            internal_len: if check.compacted.is_some() { COMPACTED } else { 0 },
        };
        let whole = check.good_end == check.bytes;
        self.rows.finish(&end, active, whole);
    }
}

/// Compares the rows of the index file with the frames during the scan.
#[derive(Default)]
struct Rows {
    rows: Vec<Option<Row>>,
    base_offset: i64,
    next: usize,
    missing_file: bool,
    /// After damage, running checksums and Raft indexes can no longer be verified.
    is_unverifiable: bool,
    findings: Vec<Finding>,
}

impl Rows {
    fn open(disk: &dyn Disk, dir: &Path, base_offset: i64) -> Result<Self, LogError> {
        let path = dir.join(file_name(base_offset, "index"));
        let missing_file = !disk.exists(&path);
        let rows = if missing_file { Vec::new() } else { SegmentIndex::read_rows(disk, &path)? };
        Ok(Self { rows, base_offset, next: 0, missing_file, is_unverifiable: false, findings: Vec::new() })
    }

    fn find(&mut self, position: u64, what: String) {
        // One finding is enough to require a rebuild.
        if self.findings.is_empty() {
            self.findings.push(Finding {
                kind: FindingKind::Index,
                position,
                index: None,
                offset: self.base_offset,
                what,
            });
        }
    }

    /// Reports a mismatch of the running checksum, which also covers the offsets and leader epochs outside the batch
    /// checksums.
    fn changed(&mut self, before: u32) {
        self.is_unverifiable = true;
        let what = format!("checksum mismatch before byte {before}: an offset or a leader epoch has changed");
        self.findings.push(Finding {
            kind: FindingKind::Damage,
            position: 0,
            index: None,
            offset: self.base_offset,
            what,
        });
    }

    fn compare(&mut self, frame: &Row, index_known: bool) {
        while let Some(row) = self.rows.get(self.next).copied() {
            match row {
                None => {
                    self.find(frame.position.into(), format!("row {} of the index is damaged", self.next));
                }
                Some(row) if row.position > frame.position => break,
                Some(row) if row.position < frame.position => {
                    if !self.is_unverifiable {
                        self.find(row.position.into(), format!("row {} of the index points into a frame", self.next));
                    }
                }
                Some(row) => {
                    let same_place = row.offset == frame.offset && row.internal_len == frame.internal_len;
                    let trusted = !self.is_unverifiable && index_known;
                    let same_sums = row.index == frame.index && row.timestamp == frame.timestamp;
                    if !same_place || trusted && !same_sums {
                        self.find(
                            row.position.into(),
                            format!("row {} of the index does not match the segment", self.next),
                        );
                    } else if trusted && row.running_crc != frame.running_crc {
                        self.changed(row.position);
                    }
                    self.next += 1;
                    return;
                }
            }
            self.next += 1;
        }
        if frame.internal_len > 0 && !self.missing_file && self.next < self.rows.len() {
            self.find(frame.position.into(), "the index lacks the row of an internal frame".into());
        }
    }

    fn finish(&mut self, end: &Row, active: bool, whole: bool) {
        if active || !whole || self.is_unverifiable {
            return;
        }
        if self.missing_file {
            return self.find(0, "a sealed segment has no index file".into());
        }
        match self.rows.get(self.next..) {
            Some([Some(row)]) if row == end => {}
            _ => self.find(end.position.into(), "the index does not end where the segment does".into()),
        }
    }
}

#[cfg(test)]
mod tests;
