//! Collects sections and uploads them as packs. One pack fills while another is uploaded.

use std::{collections::BTreeMap, mem::take};

use bytes::Bytes;
use tidemark_system::Random;
use tokio::{sync::Mutex, task::yield_now};

use super::{
    pack::{PACK_BYTES, Pack, PackName, Section},
    writer::Writer,
};
use crate::{backup::step::Step, error::Result};

#[derive(Default)]
struct Waiting {
    series: BTreeMap<u64, Vec<(Section, Bytes)>>,
    /// The last step of each partition, by the id of its topic and its index.
    steps: BTreeMap<(String, u16), Step>,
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

    /// Whether the manifest gets the timestamps of records. Only `--keep` needs them, and encryption must hide them.
    pub fn notes_periods(&self) -> bool {
        self.writer.receipts.is_some() && self.writer.recipients.is_empty()
    }

    /// Adds the batches with which the series of a step ends.
    pub async fn append(&self, step: Step, batches: &[u8]) -> Result {
        self.push(plain_section(step.file.number, step.file.end, batches), batches, Some(step)).await
    }

    pub(super) async fn add(&self, series: u64, end: i64, content: &[u8]) -> Result {
        self.add_section(plain_section(series, end, content), content).await
    }

    /// Adds a section, which is already encrypted if it comes from an encrypted pack.
    pub(super) async fn add_section(&self, section: Section, content: &[u8]) -> Result {
        self.push(section, content, None).await
    }

    async fn push(&self, section: Section, content: &[u8], step: Option<Step>) -> Result {
        let mut waiting = self.waiting.lock().await;
        if let Some(step) = step.filter(|_| self.writer.receipts.is_some()) {
            waiting.steps.insert((step.id.clone(), step.index), step);
        }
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
        self.writer.announce(&pack, waiting.steps.into_values().collect()).await?;
        // A request that fails may still leave the object, which must then be deleted.
        self.writer.own.lock().insert(pack.name);
        self.writer.stored.lock().insert(pack.name, sections.into());
        self.writer.folder.0.put(&pack.name.path(), body.into()).await?;
        Ok(pack)
    }
}

fn plain_section(series: u64, end: i64, content: &[u8]) -> Section {
    Section { series, end, bytes: content.len() as u32, stored_bytes: content.len() as u32 }
}
