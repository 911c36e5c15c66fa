//! A pack is one object with sections of many partitions, followed by their directory. `packer` writes it.

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};
use tidemark_record::{
    batch::extend_checksum,
    fields::{FieldReader, FieldWriter},
};
use tidemark_store::StoreError;

use super::folder::{Folder, PACKS};
use crate::{backup::PIECE_BYTES, error::Result};

/// A pack is uploaded when it has reached this size.
pub(super) const PACK_BYTES: u64 = 48 << 20;
const ENTRY_BYTES: usize = 24;
/// The manifest repeats a directory with up to this many sections, which saves the next run a request.
const REPEATED_SECTIONS_MAX: usize = 16;

/// The number of the manifest for which a pack was written, and a random number. No later manifest can add the pack.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct PackName(pub u32, pub u64);

impl PackName {
    pub fn path(self) -> String {
        format!("{PACKS}/{}", self.file_name())
    }

    pub fn file_name(self) -> String {
        format!("{:06}-{:016x}", self.0, self.1)
    }

    pub fn parse(file_name: &str) -> Option<Self> {
        let (number, random) = file_name.split_once('-')?;
        Some(Self(number.parse().ok()?, u64::from_str_radix(random, 16).ok()?))
            .filter(|name| name.file_name() == file_name)
    }
}

/// Consecutive batches or rows of one partition.
#[derive(Clone, Copy)]
pub(super) struct Section {
    pub series: u64,
    /// The offset after its content.
    pub end: i64,
    pub bytes: u32,
    /// Its size in the pack, which encryption increases.
    pub stored_bytes: u32,
}

/// The sections of a pack, each with its content.
pub(super) type Content = Vec<(Section, Bytes)>;

/// What a manifest says about a pack.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Pack {
    pub name: PackName,
    pub bytes: u64,
    /// The SHA-256 of the whole object.
    digest: String,
    directory_start: u64,
    directory_crc: u32,
    /// A short directory in Base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    directory: Option<String>,
}

/// Returns the SHA-256 in Base64, and lets other tasks run meanwhile.
pub(super) async fn digest(bytes: &[u8]) -> String {
    let mut context = Context::new(&SHA256);
    for piece in bytes.chunks(PIECE_BYTES / 4) {
        context.update(piece);
        tokio::task::yield_now().await;
    }
    BASE64_STANDARD.encode(context.finish())
}

impl Pack {
    /// Appends the directory to the sections in `body`.
    pub async fn complete(name: PackName, body: &mut Vec<u8>, sections: &[Section]) -> Self {
        let mut out = FieldWriter::default();
        for section in sections {
            out.long(section.series as i64);
            out.long(section.end);
            out.uint(section.bytes);
            out.uint(section.stored_bytes);
        }
        let (directory, directory_start) = (out.finish(), body.len() as u64);
        body.reserve_exact(directory.len());
        body.extend(&directory);
        Self {
            name,
            bytes: body.len() as u64,
            digest: digest(body).await,
            directory_start,
            directory_crc: extend_checksum(0, &directory),
            directory: (sections.len() <= REPEATED_SECTIONS_MAX).then(|| BASE64_STANDARD.encode(directory)),
        }
    }

    fn parse_directory(&self, bytes: &[u8]) -> Option<Vec<Section>> {
        let read = |entry| {
            let mut fields = FieldReader::new(entry);
            Some(Section {
                series: fields.be()?,
                end: fields.long()?,
                bytes: fields.uint()?,
                stored_bytes: fields.uint()?,
            })
        };
        let sections: Vec<_> = bytes.chunks(ENTRY_BYTES).map(read).collect::<Option<_>>()?;
        let stored_bytes: u64 = sections.iter().map(|section| u64::from(section.stored_bytes)).sum();
        (extend_checksum(0, bytes) == self.directory_crc && stored_bytes == self.directory_start).then_some(sections)
    }

    /// Returns the directory, or `None` if it is missing or damaged. The caller has compared the size with a listing.
    pub async fn sections(&self, folder: &Folder) -> Result<Option<Vec<Section>>, StoreError> {
        let bytes = match &self.directory {
            Some(text) => BASE64_STANDARD.decode(text).ok().map(Bytes::from),
            None if self.directory_start >= self.bytes => None,
            None => folder.get(&self.name.path(), Some(self.directory_start..self.bytes)).await?,
        };
        Ok(bytes.and_then(|bytes| self.parse_directory(&bytes)))
    }

    /// Returns the sections as they are stored, or `None` if the pack is missing or damaged. The caller has compared the size
    /// with a listing.
    pub async fn download(&self, folder: &Folder) -> Result<Option<Content>, StoreError> {
        let Some(mut body) = folder.get(&self.name.path(), None).await? else { return Ok(None) };
        if digest(&body).await != self.digest {
            return Ok(None);
        }
        let sections = body.get(self.directory_start as usize..).and_then(|bytes| self.parse_directory(bytes));
        Ok(sections.map(|all| all.into_iter().map(|one| (one, body.split_to(one.stored_bytes as usize))).collect()))
    }
}
