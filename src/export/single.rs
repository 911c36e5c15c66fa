//! Writes the items of one table to its destination.

use std::{
    io::{self, Write},
    path::Path,
};

use futures_util::future::BoxFuture;
use tidemark_export::draft::failed;

use super::Meter;
use crate::{
    failure::Failure,
    output,
    reading::{Item, Sink},
};

pub(super) struct TableSink<'a> {
    out: &'a mut (dyn Write + Send),
    /// `None` stands for stdout.
    path: Option<&'a Path>,
    meter: Option<Meter>,
    pub bytes: u64,
    pub counts: Vec<(String, u64)>,
}

impl<'a> TableSink<'a> {
    pub fn new(out: &'a mut (dyn Write + Send), path: Option<&'a Path>) -> Self {
        Self { out, path, meter: None, bytes: 0, counts: Vec::new() }
    }
}

impl Sink for TableSink<'_> {
    fn put(&mut self, item: Item) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let named = |cause: io::Error| match self.path {
                Some(path) => failed(path)(cause),
                None => cause.into(),
            };
            match item {
                Item::Piece(piece) => {
                    self.bytes += self.out.write_all(&piece).map(|()| piece.len() as u64).map_err(named)?
                }
                Item::Progress(done, all) => {
                    let is_seen = || self.path.is_some() || !io::IsTerminal::is_terminal(&io::stdout());
                    self.meter.get_or_insert_with(|| Meter::new(all, is_seen())).exported(done);
                }
                Item::Sampled(records) => self.meter.iter().for_each(|meter| meter.sampled(records - records % 4096)),
                Item::Counts(counts) => {
                    (self.counts, self.meter) = self.out.flush().map(|()| (counts, None)).map_err(named)?
                }
                Item::Note(note) | Item::Missed(note, _) => output::note(&note),
                Item::Record(..) | Item::Total(_) | Item::Pause | Item::End(_) => {}
            }
            Ok(())
        })
    }
}
