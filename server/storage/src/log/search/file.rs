//! One file of an index: entries in pages, each with a checksum.
//!
//! ```text
//! START-END-EPOCH-MERGES.keys             page: up to 511 entries u64 | checksum u64
//! START-END-EPOCH-MERGES-CLOCK.times
//! START-END-EPOCH-MERGES-CLOCK.latest
//! ```
//!
//! A checksum also covers the format's version, the topic id, the file's name and size, and the page's number. The last
//! page is never full. A file that is cut, empty, misplaced or of another version therefore counts as damaged.

use std::{
    io::{self, IoSlice},
    ops::{Range, RangeInclusive},
    path::Path,
};

use tidemark_wire::payload::ClockId;
use uuid::Uuid;

use crate::os::{
    checksum::crc32c,
    disk::{Disk, OpenMode, SharedFile},
};

const VERSION: u8 = 1;
const PAGE_BYTES: u64 = 4096;
const PAGE_ENTRIES: usize = 511;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Keys,
    Times,
    Latest,
}

impl Kind {
    pub(super) const ALL: [Self; 3] = [Self::Keys, Self::Times, Self::Latest];

    fn extension(self) -> &'static str {
        match self {
            Self::Keys => "keys",
            Self::Times => "times",
            Self::Latest => "latest",
        }
    }
}

/// The offsets that a file covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Span {
    pub kind: Kind,
    /// The clock with which the times were read. The index of keys has that of the timestamps.
    pub clock: ClockId,
    pub start: i64,
    pub end: i64,
    /// The leader epoch of the last offset. A log that has it there has the same records up to it.
    pub epoch: i32,
    /// How often its entries were merged.
    pub(super) merges: u8,
    pub(super) bytes: u64,
}

impl Span {
    pub fn new(kind: Kind, clock: ClockId, Range { start, end }: Range<i64>, epoch: i32) -> Self {
        Self { kind, clock, start, end, epoch, merges: 0, bytes: 0 }
    }

    pub(super) fn name(&self) -> String {
        let clock = if self.kind == Kind::Keys { String::new() } else { format!("-{:08x}", self.clock.0) };
        format!("{:020}-{:020}-{}-{}{clock}.{}", self.start, self.end, self.epoch, self.merges, self.kind.extension())
    }

    /// Whether its offsets fit into the entries.
    pub(super) fn is_possible(&self) -> bool {
        (1..=1 << 32).contains(&(self.end - self.start))
    }

    pub(super) fn parse(name: &str, bytes: u64) -> Option<Self> {
        let (stem, extension) = name.rsplit_once('.')?;
        let kind = Kind::ALL.into_iter().find(|kind| kind.extension() == extension)?;
        let (stem, clock) = if kind == Kind::Keys { (stem, "0") } else { stem.rsplit_once('-')? };
        let [start, end, epoch, merges] = stem.split('-').collect::<Vec<_>>()[..] else { return None };
        let span = Self {
            kind,
            clock: ClockId(u32::from_str_radix(clock, 16).ok()?),
            start: start.parse().ok()?,
            end: end.parse().ok()?,
            epoch: epoch.parse().ok()?,
            merges: merges.parse().ok()?,
            bytes,
        };
        span.is_possible().then_some(span)
    }
}

pub(crate) struct IndexFile {
    file: SharedFile,
    bytes: u64,
    identity: u32,
}

impl IndexFile {
    pub fn open(disk: &dyn Disk, dir: &Path, topic_id: Uuid, span: &Span, mode: OpenMode) -> io::Result<Self> {
        let identity = crc32c(format!("{VERSION} {topic_id} {} {}", span.name(), span.bytes).as_bytes());
        Ok(Self { file: disk.open(&dir.join(span.name()), mode)?, bytes: span.bytes, identity })
    }

    pub fn size_for(entries: usize) -> u64 {
        (entries + entries / PAGE_ENTRIES + 1) as u64 * 8
    }

    fn checksum(&self, number: u64, entries: &[u8]) -> [u8; 8] {
        (u64::from(self.identity ^ number as u32) << 32 | u64::from(crc32c(entries))).to_be_bytes()
    }

    /// The file is not synced, because a damaged one is built again.
    pub fn write(&self, entries: &[u64]) -> io::Result<()> {
        let mut out = Vec::with_capacity(self.bytes as usize);
        for number in 0..=entries.len() / PAGE_ENTRIES {
            let start = out.len();
            entries[number * PAGE_ENTRIES..]
                .iter()
                .take(PAGE_ENTRIES)
                .for_each(|entry| out.extend(entry.to_be_bytes()));
            out.extend(self.checksum(number as u64, &out[start..]));
        }
        self.file.write_all_at(&[IoSlice::new(&out)], 0)
    }

    fn page(&self, number: u64) -> io::Result<Vec<u64>> {
        let mut page = vec![0; PAGE_BYTES.min(self.bytes - number * PAGE_BYTES) as usize];
        self.file.read_exact_at(&mut page, number * PAGE_BYTES)?;
        let intact = page.split_last_chunk().filter(|(entries, stored)| **stored == self.checksum(number, entries));
        let (entries, _) = intact.ok_or_else(|| io::Error::other(format!("page {number} has a wrong checksum")))?;
        Ok(entries.as_chunks().0.iter().map(|entry| u64::from_be_bytes(*entry)).collect())
    }

    pub fn read_all(&self) -> io::Result<Vec<u64>> {
        self.find(&(0..=u64::MAX), usize::MAX)
    }

    /// Returns the first `count_max` entries in a range, if they are sorted.
    pub fn find(&self, wanted: &RangeInclusive<u64>, count_max: usize) -> io::Result<Vec<u64>> {
        let last = self.bytes / PAGE_BYTES;
        let mut first = 0;
        let mut limit = if *wanted.start() == 0 { 0 } else { last };
        let mut found = Vec::new();
        while first < limit {
            let middle = first.midpoint(limit);
            if self.page(middle)?.last() < Some(wanted.start()) { first = middle + 1 } else { limit = middle }
        }
        for number in first..=last {
            let page = self.page(number)?;
            found.extend(page.iter().filter(|entry| wanted.contains(entry)));
            if found.len() >= count_max || page.last() > Some(wanted.end()) {
                break;
            }
        }
        found.truncate(count_max);
        Ok(found)
    }
}
