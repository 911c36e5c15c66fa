//! Exports incrementally. Each round takes the records since the last files, up to an end that is fixed when it begins.

use std::{
    collections::{BTreeMap, HashMap},
    io::{self, Write},
    path::Path,
    time::Duration,
};

use futures_util::{StreamExt, TryStreamExt, stream};
use tidemark_client::{Bound, Client, MissCause, Missed, Position, TopicReaderConfig};
use tidemark_table::{Export, ExportConfig, Part, Shape, TableRange, sample, topics_matching};
use tokio::time::Instant;

use super::{
    draft::failed,
    files::{Files, OWN_FOLDER, Place, Published, Settings, VERSION, folder_of, name_and_id},
};
use crate::{failure::Failure, reading::held_back_notes, time};

/// The size at which a file ends.
pub const FILE_BYTES: u64 = 64 << 20;
/// While no record matches, a file without rows keeps the position this often.
const EMPTY_FILE_INTERVAL: Duration = Duration::from_secs(3600);
/// How many topics are looked up at once.
const LOOKUPS_MAX: usize = 8;

/// Hears what one round does.
pub trait Report: Send + Sync {
    /// So many records have been read to choose the columns.
    fn sampled(&self, records: u64);
    /// So many offsets have been read.
    fn exported(&self, offsets: u64);
    fn note(&self, line: &str);
    /// A file is complete. An error ends the round.
    fn published(&self, path: &Path, counts: &[(&str, u64)], bytes: u64) -> Result<(), Failure>;
}

pub struct Directory<F> {
    pub client: Client,
    pub pattern: String,
    pub range: TopicReaderConfig,
    pub config: ExportConfig,
    pub options: BTreeMap<String, String>,
    pub files: F,
    /// Gets the number of offsets that a round will read.
    pub report: Box<dyn Fn(u64) -> Box<dyn Report> + Send + Sync>,
    /// For the next file of a partition: how far nothing has matched, and since when.
    pub passed: HashMap<String, (Position, Instant)>,
}

impl<F: Files> Directory<F> {
    /// Exports what is new. A first round leaves nothing for later ones.
    pub async fn round(&mut self, is_first: bool) -> Result<(), Failure> {
        let topics = topics_matching(&self.client, &self.pattern).await?;
        loop {
            let (number, known) = self.files.settings().await?;
            let from_ms = self.agree(known.as_ref())?;
            let from = from_ms.filter(|_| known.is_none()).map_or(Bound::Earliest, Bound::Timestamp);
            let config = TopicReaderConfig { from, ..self.range.clone() };
            let mut range = TableRange::resolve(&self.client, &topics, &config).await?;
            let mut settings = known.clone().unwrap_or_else(|| self.first_settings(from_ms, &range));
            let starts = self.resume(&mut range, &settings).await?;
            let meter = (self.report)(range.offsets());
            if is_first && matches!(self.range.from, Bound::Timestamp(ms) if Some(ms) != from_ms) {
                let start = from_ms.map_or("the earliest record".to_owned(), time::format);
                meter.note(&format!("--from counts only in the first export into a directory, which began at {start}"));
            }
            held_back_notes(&range).filter(|_| is_first).for_each(|note| meter.note(&note));
            let progress = |records| meter.sampled(records);
            let columns = sample(&self.client, &self.config, &range, settings.columns.as_ref(), &progress).await?;
            if range.offsets() > 0 {
                settings.columns = Some(columns.clone());
            }
            if known.as_ref() != Some(&settings) && !self.files.add_settings(number + 1, &settings).await? {
                continue;
            }
            if known.is_none() && starts.iter().any(|start| *start > 0) {
                let own = self.files.path(OWN_FOLDER);
                meter.note(&format!(
                    "warning: {} was missing, so new files may have other columns than the old ones",
                    own.display()
                ));
            }
            columns
                .changes_since(&known.and_then(|known| known.columns).unwrap_or_default())
                .iter()
                .for_each(|note| meter.note(note));
            let (mut done, mut result) = (0, Ok(()));
            for (part, start) in range.parts.iter().zip(starts) {
                match self.export_part((&range, &columns), (part.clone(), start), (&*meter, done), is_first).await {
                    Err(failure) if failure.is_temporary() => return result.and(Err(failure)),
                    // A problem of one site must not hold back the others.
                    exported => result = result.and(exported),
                }
                done += part.offsets();
            }
            return result;
        }
    }

    fn first_settings(&self, from_ms: Option<i64>, range: &TableRange) -> Settings {
        let mut starts = BTreeMap::<_, BTreeMap<_, _>>::new();
        for part in &range.parts {
            starts.entry(name_and_id(part)).or_default().insert(part.partition, part.start.offset);
        }
        Settings { version: VERSION, options: self.options.clone(), from_ms, starts, columns: None }
    }

    /// Returns the time at which the first export began, after checking that the options are still the same.
    fn agree(&self, known: Option<&Settings>) -> Result<Option<i64>, Failure> {
        let own_ms = if let Bound::Timestamp(ms) = self.range.from { Some(ms) } else { None };
        let Some(known) = known else { return Ok(own_ms) };
        let mut names = known.options.keys().chain(self.options.keys());
        if let Some(name) = names.find(|name| known.options.get(*name) != self.options.get(*name)) {
            let earlier =
                known.options.get(name).map_or(format!("without {name}"), |value| format!("with {name} {value}"));
            let failure = Failure::new(format!("the files in this directory were exported {}", earlier.trim_end()));
            return Err(failure.next("use the same options, or another directory"));
        }
        Ok(known.from_ms)
    }

    /// Moves each part behind its files. Returns the start in the name of its next file.
    async fn resume(&self, range: &mut TableRange, settings: &Settings) -> Result<Vec<i64>, Failure> {
        let topics = range.parts.chunk_by_mut(|one, other| one.topic == other.topic);
        stream::iter(topics).map(|parts| self.resume_topic(parts, settings)).buffered(LOOKUPS_MAX).try_concat().await
    }

    async fn resume_topic(&self, parts: &mut [Part], settings: &Settings) -> Result<Vec<i64>, Failure> {
        let folder = folder_of(&parts[0])?;
        for part in &mut *parts {
            if let Some(first) = settings.starts.get(&folder).and_then(|firsts| firsts.get(&part.partition)) {
                part.start = Position { topic_id: part.start.topic_id, ..Position::at(*first) };
            }
        }
        let (positions, mut starts) = (self.files.positions(&folder, parts).await?, Vec::with_capacity(parts.len()));
        for part in parts {
            let stored = positions.get(&part.partition).copied();
            let start = stored.map_or(0, |position| position.offset);
            let passed = self.passed.get(&Place { folder: &folder, partition: part.partition, start }.name());
            part.start = passed.map(|(position, _)| *position).or(stored).unwrap_or(part.start);
            starts.push(start);
        }
        Ok(starts)
    }

    async fn export_part(
        &mut self,
        (range, shape): (&TableRange, &Shape),
        (mut part, mut start): (Part, i64),
        (meter, done): (&dyn Report, u64),
        is_first: bool,
    ) -> Result<(), Failure> {
        let (folder, first_offset) = (folder_of(&part)?, part.start.offset);
        let directory = self.files.path(&folder);
        // A start beyond the end is read too: another export may be ahead, or the log has lost records.
        while part.start.offset != part.end {
            let place = Place { folder: &folder, partition: part.partition, start };
            let (path, mut draft) = (self.files.path(&place.name()), self.files.draft()?);
            let mut export =
                Export::new(self.client.clone(), self.config.clone(), range.with_parts(vec![part.clone()]), shape)?;
            let before = done + part.start.offset.abs_diff(first_offset);
            let copied = copy(&mut export, &mut draft, |offsets| meter.exported(before + offsets), failed(&path)).await;
            let is_rewritten = |missed: &&Missed| !matches!(missed.cause, MissCause::Deleted | MissCause::Gap);
            if let Some(missed) = export.report.missed.iter().find(is_rewritten) {
                let (directory, partition, offset) = (directory.display(), part.partition, missed.offsets.start);
                return Err(Failure::new(missed).next(match missed.cause {
                    MissCause::Truncated => format!(
                        "move the files of partition {partition} that have offsets from {offset} on out of {directory}, and export \
                         again; a file's name has its partition and first offset"
                    ),
                    _ => format!("move {directory} away to export the topic again"),
                }));
            }
            let bytes = copied?;
            let next = export.cursor().and_then(|cursor| cursor.position(part.partition));
            let Some(next) = next.filter(|next| next.offset > part.start.offset) else { break };
            let since = self.passed.remove(&place.name()).map_or_else(Instant::now, |(_, since)| since);
            let (mut notes, is_plain) =
                (export.report.notes(&self.config.query), export.report.counts().iter().all(|(_, count)| *count == 0));
            if is_plain && !is_first && since.elapsed() < EMPTY_FILE_INTERVAL {
                self.passed.insert(place.name(), (next, since));
                break;
            }
            if self.files.is_recreated(&folder).await? {
                let lost = "records that the old topic got after its last file are lost";
                notes.push(format!(
                    "topic {} was deleted and created again, unless another cluster also exports here; {lost}",
                    part.topic
                ));
            }
            part.start = match self.files.publish(draft, place, next).await {
                Ok(Published::Own) => {
                    notes.iter().for_each(|note| meter.note(&format!("{}: {note}", path.display())));
                    meter.published(&path, &export.report.counts(), bytes)?;
                    next
                }
                Ok(Published::Other(end)) => end,
                // The store may have the file all the same, and then no later run would mention what it lacks.
                Err(failure) if failure.is_temporary() => {
                    notes.iter().for_each(|note| meter.note(&format!("{}, if it was stored: {note}", path.display())));
                    return Err(failure);
                }
                Err(failure) => return Err(failure),
            };
            start = part.start.offset;
            if start > part.end {
                break;
            }
        }
        Ok(())
    }
}

/// Writes all of an export, and returns its size.
async fn copy(
    export: &mut Export,
    out: &mut dyn Write,
    show: impl Fn(u64),
    failed: impl Fn(io::Error) -> Failure,
) -> Result<u64, Failure> {
    let mut bytes = 0;
    while let Some(piece) = export.next().await? {
        out.write_all(&piece).map_err(&failed)?;
        bytes += piece.len() as u64;
        show(export.offsets_read());
    }
    out.flush().map(|()| bytes).map_err(failed)
}
