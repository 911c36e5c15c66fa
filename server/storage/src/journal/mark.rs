//! A sync mark outside the journal, for the records that a whole cluster depends on: votes, and the metadata log.
//!
//! The sync thread writes and syncs it before it reports such a record as durable. If the journal is readable up to the
//! mark, no such record that anybody relied on is in a torn tail.
//!
//! ```text
//! 0 magic   8 version u32   12 boot epoch u32   16 position u64   24 replica u64   32 crc of bytes 0..32 u32
//! ```

use std::{
    io::{self, IoSlice},
    path::Path,
};

use tidemark_record::FieldReader;

use super::record::{Lsn, ReplicaId};
use crate::os::{
    checksum,
    disk::{OpenMode, SharedDisk, SharedFile, is_shortage},
};

const NAME: &str = "mark";
const HEAD: &[u8; 12] = b"TIDEMARK\x01\0\0\0";
const LEN: usize = 36;

/// The contents of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Mark {
    /// The mark says nothing about the records of a later process, which may run an older release.
    pub boot_epoch: u32,
    /// The end of the last vote, or of the last record of `replica`.
    pub end: Lsn,
    pub replica: Option<ReplicaId>,
}

impl Mark {
    fn encode(self) -> Vec<u8> {
        let replica = self.replica.map_or(u64::MAX, |replica| replica.0);
        let mut out =
            [&HEAD[..], &self.boot_epoch.to_le_bytes(), &self.end.0.to_le_bytes(), &replica.to_le_bytes()].concat();
        out.extend(checksum::crc32c(&out).to_le_bytes());
        out
    }

    /// Returns `None` if the file is missing or corrupt.
    pub fn read(disk: &SharedDisk, dir: &Path) -> Option<Self> {
        let mut bytes = [0; LEN];
        disk.open(&dir.join(NAME), OpenMode::Read).ok()?.read_exact_at(&mut bytes, 0).ok()?;
        let mut fields = FieldReader::new(&bytes[HEAD.len()..]);
        let (boot_epoch, end, replica) = (fields.le()?, Lsn(fields.le()?), fields.le()?);
        let mark = Self { boot_epoch, end, replica: (replica != u64::MAX).then_some(ReplicaId(replica)) };
        (mark.encode() == bytes).then_some(mark)
    }
}

/// The file, once this process has written a mark.
#[derive(Default)]
pub(super) struct MarkFile(Option<SharedFile>);

impl MarkFile {
    /// Makes the mark durable. Without space or file descriptors, it leaves no valid mark at all.
    pub fn write(&mut self, disk: &SharedDisk, dir: &Path, mark: Mark) -> io::Result<()> {
        let create = || disk.open(&dir.join(NAME), OpenMode::Create).and_then(|file| disk.sync_dir(dir).map(|()| file));
        let file = match self.0.take().map_or_else(create, Ok) {
            Err(cause) if is_shortage(&cause) => return Ok(()),
            file => self.0.insert(file?),
        };
        match file.write_all_at(&[IoSlice::new(&mark.encode())], 0) {
            Err(cause) if is_shortage(&cause) => file.set_len(0)?,
            written => written?,
        }
        file.sync_data()
    }
}
