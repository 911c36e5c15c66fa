//! Reads a range as the bytes of one table.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use tidemark_table::{Export, ExportConfig, Shape, TableRange, sample};
use tokio::time::timeout;

use super::{Item, Read, Sink};
use crate::failure::Failure;

impl Read {
    pub(super) async fn table(&self, topics: &[String], sink: &mut dyn Sink) -> Result<(), Failure> {
        let config = self.export_config(false)?;
        let range = TableRange::resolve_for(&self.client, topics, &self.reader_config(), &self.query).await?;
        let offsets = range.offsets();
        sink.notes(held_back_notes(&range).collect()).await?;
        sink.put(Item::Progress(0, offsets)).await?;
        let known = if config.has_large_sample() { Some(self.sample(&config, &range, sink).await?) } else { None };
        let mut export = Export::sampling(self.client.clone(), config, range, known)?;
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

    async fn sample(&self, config: &ExportConfig, range: &TableRange, sink: &mut dyn Sink) -> Result<Shape, Failure> {
        let sampled = AtomicU64::new(0);
        let count = |records| sampled.store(records, Relaxed);
        let mut sampling = sample(&self.client, config, range, None, &count);
        loop {
            match timeout(Duration::from_millis(200), &mut sampling).await {
                Ok(shape) => return Ok(shape?),
                Err(_) => sink.put(Item::Sampled(sampled.load(Relaxed))).await?,
            }
        }
    }
}

pub(crate) fn held_back_notes(range: &TableRange) -> impl Iterator<Item = String> {
    range.parts.iter().filter(|part| part.held_back > 0).map(|part| {
        let (topic, partition, end, count) = (&part.topic, part.partition, part.end, part.held_back);
        format!("partition {topic}-{partition} is exported up to offset {end}, where an open transaction holds back {count} offsets")
    })
}
