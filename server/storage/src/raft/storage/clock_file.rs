//! `clock.properties` holds the latest trusted time, and the offsets that were appended under a wrong clock.
//! `partition::clock_history` keeps it up to date. Releases that do not know the file ignore it.

use std::{fmt::Write, path::Path};

use uuid::Uuid;

use super::{
    directory::{ReplicaKey, Storage},
    whole_file,
};
use crate::{
    os::disk::{OpenMode, SharedDisk},
    raft::error::StorageError,
};

/// The name of the file, for messages.
pub const CLOCK_FILE: &str = "clock.properties";
const BYTES_MAX: u64 = 16 << 20;

/// Records of one partition that were appended while the machine's clock was behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Misdated {
    /// The partition.
    pub key: ReplicaKey,
    /// The first offset.
    pub first_offset: i64,
    /// The offset after the last record.
    pub next_offset: i64,
    /// How far the clock was behind, or `i64::MAX` if the timestamps say nothing about that.
    pub behind_ms: i64,
    /// The time of the correction, in milliseconds since 1970.
    pub corrected_ms: i64,
}

/// The content of the file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredClock {
    /// A time that has certainly passed, in milliseconds since 1970, or 0.
    pub trusted_ms: i64,
    /// While the clock is behind: where each log ended before that. A log without an entry was empty.
    pub behind_since: Option<Vec<(ReplicaKey, i64)>>,
    /// The records from before earlier corrections.
    pub misdated: Vec<Misdated>,
}

impl StoredClock {
    pub(super) fn read(disk: &SharedDisk, dir: &Path) -> Self {
        let read = || {
            let file = disk.open(&dir.join(CLOCK_FILE), OpenMode::Read).ok()?;
            let mut bytes = vec![0; usize::try_from(file.size().ok()?.min(BYTES_MAX)).ok()?];
            file.read_exact_at(&mut bytes, 0).ok()?;
            Some(Self::parse(&String::from_utf8_lossy(&bytes)))
        };
        read().unwrap_or_default()
    }

    /// Reads the lines that it understands, so that an edited file still counts.
    fn parse(text: &str) -> Self {
        let mut stored = Self::default();
        for (name, value) in text.lines().filter_map(|line| line.split_once('=')) {
            let mut words = value.split_whitespace().peekable();
            let topic_id = words.next_if(|word| word.len() == 36).and_then(|word| Uuid::try_parse(word).ok());
            let numbers: Vec<i64> = words.map_while(|word| word.parse().ok()).collect();
            match (name.trim(), topic_id, &numbers[..]) {
                ("trusted.ms", None, &[trusted_ms]) => stored.trusted_ms = trusted_ms,
                ("behind", None, []) => _ = stored.behind_since.get_or_insert_default(),
                ("behind.since", Some(topic_id), &[partition, offset]) => {
                    stored.behind_since.get_or_insert_default().push(((topic_id, partition as i32), offset));
                }
                ("misdated", Some(topic_id), &[partition, first_offset, next_offset, behind_ms, corrected_ms]) => {
                    let key = (topic_id, partition as i32);
                    stored.misdated.push(Misdated { key, first_offset, next_offset, behind_ms, corrected_ms });
                }
                _ => {}
            }
        }
        stored
    }

    fn text(&self) -> Result<String, std::fmt::Error> {
        let mut text = format!("version=1\ntrusted.ms={}\n", self.trusted_ms);
        if let Some(ends) = &self.behind_since {
            text.push_str("behind=true\n");
            ends.iter()
                .try_for_each(|((topic_id, index), end)| writeln!(text, "behind.since={topic_id} {index} {end}"))?;
        }
        for Misdated { key: (topic_id, index), first_offset, next_offset, behind_ms, corrected_ms } in &self.misdated {
            writeln!(text, "misdated={topic_id} {index} {first_offset} {next_offset} {behind_ms} {corrected_ms}")?;
        }
        Ok(text)
    }
}

impl Storage {
    /// Reads the file. One that is missing or unreadable counts as empty.
    pub fn stored_clock(&self) -> StoredClock {
        StoredClock::read(&self.shared.disk, self.dir())
    }

    /// Replaces the file durably. Blocks on the disk.
    ///
    /// # Errors
    /// After an I/O error, the previous file is intact.
    pub fn store_clock(&self, clock: &StoredClock) -> Result<(), StorageError> {
        let text = clock.text().unwrap_or_default();
        whole_file::replace(&self.shared.disk, &self.dir().join(CLOCK_FILE), text.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_read_as_it_was_written_whatever_its_line_ends() {
        let key = (Uuid::from_u128(7), 3);
        let misdated = vec![Misdated { key, first_offset: 1, next_offset: 5, behind_ms: i64::MAX, corrected_ms: 9 }];
        for behind_since in [None, Some(Vec::new()), Some(vec![(key, 5)])] {
            let stored = StoredClock { trusted_ms: 8, behind_since, misdated: misdated.clone() };
            assert_eq!(StoredClock::parse(&stored.text().unwrap().replace('\n', "\r\n\n")), stored);
        }
        assert_eq!(StoredClock::parse("trusted.ms=x\nmisdated=1 2\n\0"), StoredClock::default());
    }
}
