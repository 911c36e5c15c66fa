//! `journal/doubts` keeps what the unconfirmed members may have lost, because a start overwrites the torn tail that says
//! so. A member that the file does not list may have lost anything.
//!
//! ```text
//! magic, version u32, boot epoch i32, rows, crc u32
//! row: replica u64, kind u8, term u64, index u64, the vote's term u64, node u64, committed u8
//! ```

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use tidemark_record::FieldReader;

use super::whole_file;
use crate::{
    journal::ReplicaId,
    os::{
        checksum,
        disk::{OpenMode, SharedDisk},
    },
    raft::{StorageError, consensus::Doubt},
};

const HEAD: &[u8; 12] = b"TIDEDOUB\x01\0\0\0";
/// The read limit, far above the size of a valid file.
const BYTES_MAX: u64 = 64 << 20;

/// The contents of the file.
#[derive(Debug, Default)]
pub(super) struct Doubts {
    /// The start that has written the file. A later one without this file may have met another torn tail.
    pub boot_epoch: i32,
    /// Each member's doubt and vote. The vote may have come from the torn tail.
    pub members: BTreeMap<ReplicaId, (Doubt, (u64, u64, bool))>,
}

fn path(dir: &Path) -> PathBuf {
    dir.join("journal").join("doubts")
}

impl Doubts {
    /// Returns `None` if the file is missing or corrupt.
    pub fn read(disk: &SharedDisk, dir: &Path) -> Option<Self> {
        let file = disk.open(&path(dir), OpenMode::Read).ok()?;
        let mut bytes = vec![0; file.size().ok()?.min(BYTES_MAX) as usize];
        file.read_exact_at(&mut bytes, 0).ok()?;
        let (body, _) = bytes.split_last_chunk().filter(|(body, crc)| checksum::crc32c(body).to_le_bytes() == **crc)?;
        let mut fields = FieldReader::new(body.strip_prefix(HEAD)?);
        let mut doubts = Self { boot_epoch: fields.le()?, members: BTreeMap::new() };
        while !fields.is_empty() {
            let replica = ReplicaId(fields.le()?);
            let doubt = match (fields.le::<u8>()?, fields.le()?, fields.le()?) {
                (0, ..) => Doubt::Nothing,
                (1, term, index) => Doubt::UpTo { term, index },
                _ => Doubt::Anything,
            };
            doubts.members.insert(replica, (doubt, (fields.le()?, fields.le()?, fields.flag()?)));
        }
        Some(doubts)
    }

    /// Replaces the file durably. Without members or without space, it deletes the file.
    pub fn write(&self, disk: &SharedDisk, dir: &Path) -> Result<(), StorageError> {
        let (path, mut out) = (path(dir), [&HEAD[..], &self.boot_epoch.to_le_bytes()].concat());
        for (replica, (doubt, vote)) in &self.members {
            let (kind, term, index) = match *doubt {
                Doubt::Nothing => (0, 0, 0),
                Doubt::UpTo { term, index } => (1, term, index),
                Doubt::Anything => (2, 0, 0),
            };
            out.extend(replica.0.to_le_bytes());
            out.push(kind);
            out.extend([term, index, vote.0, vote.1].into_iter().flat_map(u64::to_le_bytes));
            out.push(vote.2.into());
        }
        out.extend(checksum::crc32c(&out).to_le_bytes());
        match (!self.members.is_empty()).then(|| whole_file::replace(disk, &path, &out)) {
            None | Some(Err(StorageError::Full { .. })) if disk.exists(&path) => {
                StorageError::at(&path, disk.remove_file(&path))
            }
            None | Some(Err(StorageError::Full { .. })) => Ok(()),
            Some(written) => written,
        }
    }
}
