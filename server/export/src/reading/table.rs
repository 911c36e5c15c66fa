//! Reads a range as the bytes of one table.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use tidemark_client::Bound;
use tidemark_table::{Export, TableRange, sample, topics_matching};
use tokio::time::timeout;

use super::{Item, Read, Sink};
use crate::failure::Failure;

impl Read {
    pub(super) async fn table(&self, sink: &mut dyn Sink) -> Result<(), Failure> {
        let (client, wanted, config) = (&self.client, self.reader_config(), self.export_config(false)?);
        let range = TableRange::resolve(client, &topics_matching(client, &self.request.topic).await?, &wanted).await?;
        let (offsets, mut notes) = (range.offsets(), held_back_notes(&range).collect::<Vec<_>>());
        if let (Bound::Offset(offset @ 1..), Bound::Latest, 0) = (wanted.from, wanted.to, offsets) {
            notes.push(format!("no partition has reached offset {offset}; a date is written like 2026-11-23"));
        }
        sink.notes(notes).await?;
        sink.put(Item::Progress(0, offsets)).await?;
        let sampled = AtomicU64::new(0);
        let count = |records| sampled.store(records, Relaxed);
        let mut sampling = sample(client, &config, &range, None, &count);
        let shape = loop {
            match timeout(Duration::from_millis(200), &mut sampling).await {
                Ok(shape) => break shape?,
                Err(_) => sink.put(Item::Sampled(sampled.load(Relaxed))).await?,
            }
        };
        drop(sampling);
        let mut export = Export::new(client.clone(), config, range, &shape)?;
        while let Some(piece) = export.next().await? {
            if !piece.is_empty() {
                sink.put(Item::Piece(piece.into())).await?;
            }
            sink.put(Item::Progress(export.offsets_read(), offsets)).await?;
        }
        sink.put(Item::Counts(export.counts().map(|(name, count)| (name.to_owned(), count)).collect())).await?;
        let advice = (export.report.formulas.records > 0).then(|| "--exact-text leaves such text as it is".to_owned());
        sink.notes(export.notes().into_iter().chain(advice).collect()).await
    }
}

pub(crate) fn held_back_notes(range: &TableRange) -> impl Iterator<Item = String> {
    range.parts.iter().filter(|part| part.held_back > 0).map(|part| {
        let (topic, partition, end, count) = (&part.topic, part.partition, part.end, part.held_back);
        format!("partition {topic}-{partition} is exported up to offset {end}, where an open transaction holds back {count} offsets")
    })
}
