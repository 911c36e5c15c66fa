//! A file with batches of one partition, as the broker sent them. A later backup may extend it, so a manifest describes
//! only its beginning. In format 2, the same description stands for a series of sections in packs.

use std::{
    fs::File,
    io::{self, BufReader, Read, Take},
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
use tidemark_record::{BatchHeader, HEADER_LEN, batch};

use super::{Directory, PIECE_BYTES, Progress, manifest::sha256};
use crate::error::{Result, refused};

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct DataFile {
    /// The file's name is this number in hexadecimal digits.
    pub number: u64,
    pub bytes: u64,
    /// The offset after the last batch.
    pub end: i64,
    /// The checksum of the last batch, by which the next backup recognises the log.
    pub last_crc: u32,
    /// A chain of SHA-256 over the headers of the batches, each of which has the checksum of its records.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    digest: String,
}

/// Checks a file while it reads it.
pub(super) struct DataReader<'a> {
    path: PathBuf,
    input: Take<BufReader<File>>,
    expected: &'a DataFile,
    seen: DataFile,
}

impl DataFile {
    pub fn new(number: u64) -> Self {
        Self { number, ..Self::default() }
    }

    pub fn note(&mut self, header: &BatchHeader) {
        self.digest = sha256(&[self.digest.as_bytes(), &header.encode()].concat());
        self.count(header);
    }

    pub fn count(&mut self, header: &BatchHeader) {
        (self.bytes, self.end, self.last_crc) =
            (self.bytes + header.size_in_bytes() as u64, header.next_offset(), header.crc);
    }

    pub fn write(path: &Path, position: u64, batches: &[u8]) -> io::Result<()> {
        File::options().write(true).create_new(position == 0).mode(0o600).open(path)?.write_all_at(batches, position)
    }

    pub fn open(&self, directory: &Directory) -> Result<DataReader<'_>> {
        let reader = self.open_damaged(directory)?;
        let found = reader.input.get_ref().get_ref().metadata().map_err(|cause| damaged(&reader.path, &cause))?;
        if found.len() < self.bytes {
            return Err(damaged(&reader.path, &io::Error::other("it is too short")));
        }
        Ok(reader)
    }

    /// Opens a file that may be too short.
    pub fn open_damaged(&self, directory: &Directory) -> Result<DataReader<'_>> {
        let path = directory.data_path(self.number);
        let input = BufReader::new(File::open(&path).map_err(|cause| damaged(&path, &cause))?).take(self.bytes);
        Ok(DataReader { path, input, expected: self, seen: Self::default() })
    }

    pub fn verify(&self, directory: &Directory, progress: Progress<'_>) -> Result {
        let mut reader = self.open(directory)?;
        while let Some(piece) = reader.next(0)? {
            progress("verifying", piece.len() as u64);
        }
        Ok(())
    }
}

fn damaged(path: &Path, cause: &io::Error) -> crate::OperationError {
    let next = "use another copy of the directory or an earlier --backup; the next `tidemark backup create` copies these records again";
    refused(format!("the backup's file {} is damaged: {cause}", path.display()), next)
}

impl DataReader<'_> {
    /// Returns the next batches that end after the offset `from`.
    pub fn next(&mut self, from: i64) -> Result<Option<Vec<u8>>> {
        let piece = self.read(from).map_err(|cause| damaged(&self.path, &cause))?;
        Ok((!piece.is_empty()).then_some(piece))
    }

    fn read(&mut self, from: i64) -> io::Result<Vec<u8>> {
        let mut piece = Vec::new();
        while !self.is_at_end() && piece.len() < PIECE_BYTES {
            let start = piece.len();
            self.read_batch(&mut piece)?;
            self.seen.note(&batch::verify(&piece[start..]).map_err(io::Error::other)?);
            if self.seen.end <= from {
                piece.truncate(start);
            }
        }
        if self.is_at_end() && self.seen.digest != self.expected.digest {
            return Err(io::Error::other("it has other batches than the manifest describes"));
        }
        Ok(piece)
    }

    fn is_at_end(&self) -> bool {
        self.input.limit() == 0
    }

    fn read_batch(&mut self, piece: &mut Vec<u8>) -> io::Result<()> {
        let start = piece.len();
        (&mut self.input).take(HEADER_LEN as u64).read_to_end(piece)?;
        let rest = BatchHeader::parse(&piece[start..]).map_err(io::Error::other)?.size_in_bytes() - HEADER_LEN;
        (&mut self.input).take(rest as u64).read_to_end(piece).map(drop)
    }

    /// Returns the next batch of a damaged file, or `None` in place of a damaged one. It ends at a damaged header.
    pub fn salvage(mut self) -> impl Iterator<Item = Option<(BatchHeader, Vec<u8>)>> {
        std::iter::from_fn(move || {
            let mut bytes = Vec::new();
            self.read_batch(&mut bytes).ok()?;
            Some(batch::verify(&bytes).ok().map(|header| (header, bytes)))
        })
    }
}
