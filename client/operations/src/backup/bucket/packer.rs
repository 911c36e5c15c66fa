//! Collects sections and uploads them as packs. One pack fills while another is uploaded.

use std::{collections::BTreeMap, mem::take};

use bytes::Bytes;
use tidemark_record::BatchHeader;
use tidemark_system::Random;
use tokio::{sync::Mutex, task::yield_now};

use super::{
    pack::{PACK_BYTES, Pack, PackName, Section},
    writer::Writer,
};
use crate::{backup::data_file::DataFile, error::Result};

#[derive(Default)]
struct Waiting {
    series: BTreeMap<u64, Vec<(Section, Bytes)>>,
    bytes: u64,
}

pub(in crate::backup) struct Packer<'a> {
    writer: &'a Writer,
    random: &'a Random,
    waiting: Mutex<Waiting>,
    /// An upload holds this lock, so that the packs keep their order.
    uploaded: Mutex<Vec<Pack>>,
}

impl<'a> Packer<'a> {
    pub(super) fn new(writer: &'a Writer, random: &'a Random) -> Self {
        Self { writer, random, waiting: Mutex::default(), uploaded: Mutex::default() }
    }

    /// Adds the first batches of `records` to the series that `file` describes, and returns their size.
    pub async fn append(&self, file: &mut DataFile, headers: &[BatchHeader], records: &[u8]) -> Result<u64> {
        let before = file.bytes;
        headers.iter().for_each(|header| file.count(header));
        let bytes = file.bytes - before;
        self.add(file.number, file.end, &records[..bytes as usize]).await.map(|()| bytes)
    }

    pub(super) async fn add(&self, series: u64, end: i64, content: &[u8]) -> Result {
        let bytes = content.len() as u32;
        self.add_section(Section { series, end, bytes, stored_bytes: bytes }, content).await
    }

    /// Adds a section, which is already encrypted if it comes from an encrypted pack.
    pub(super) async fn add_section(&self, section: Section, content: &[u8]) -> Result {
        let mut waiting = self.waiting.lock().await;
        waiting.series.entry(section.series).or_default().push((section, Bytes::copy_from_slice(content)));
        waiting.bytes += content.len() as u64;
        if waiting.bytes >= PACK_BYTES {
            let (mut uploaded, full) = (self.uploaded.lock().await, take(&mut *waiting));
            drop(waiting);
            uploaded.push(self.upload(full).await?);
        }
        Ok(())
    }

    /// Uploads the rest, and returns all packs in order.
    pub(super) async fn finish(&self) -> Result<Vec<Pack>> {
        let rest = take(&mut *self.waiting.lock().await);
        let mut uploaded = take(&mut *self.uploaded.lock().await);
        if rest.bytes > 0 {
            uploaded.push(self.upload(rest).await?);
        }
        Ok(uploaded)
    }

    async fn upload(&self, waiting: Waiting) -> Result<Pack> {
        let is_plain = |(section, _): &(Section, Bytes)| section.bytes == section.stored_bytes;
        let (mut body, mut sections) = (Vec::with_capacity(waiting.bytes as usize), Vec::new());
        for parts in waiting.series.into_values() {
            for joined in parts.chunks(if parts.iter().all(is_plain) { parts.len() } else { 1 }) {
                let (start, last) = (body.len(), &joined[joined.len() - 1]);
                let pieces = Vec::from_iter(joined.iter().map(|(_, piece)| piece.clone()));
                if is_plain(last) && !self.writer.recipients.is_empty() {
                    self.writer.recipients.encrypt(&pieces, &mut body)?;
                } else {
                    for piece in pieces {
                        body.extend_from_slice(&piece);
                        yield_now().await;
                    }
                }
                let bytes = joined.iter().map(|(section, _)| section.bytes).sum();
                sections.push(Section { bytes, stored_bytes: (body.len() - start) as u32, ..last.0 });
            }
        }
        let pack = Pack::complete(PackName(self.writer.next_number(), self.random.u64()), &mut body, &sections).await;
        // A request that fails may still leave the object, which must then be deleted.
        self.writer.stored.lock().insert(pack.name, sections.into());
        self.writer.folder.0.put(&pack.name.path(), body.into()).await?;
        Ok(pack)
    }
}
