//! Exports what is new in one partition, file after file.

use std::{
    io::{self, Write},
    sync::atomic::Ordering::Relaxed,
    time::Duration,
};

use tidemark_client::{MissCause, Missed};
use tidemark_table::{Export, ExportConfig, ExportError, Part, TableRange};
use tokio::time::Instant;

use crate::{
    births,
    directory::{Directory, Report},
    draft::failed,
    failure::Failure,
    files::{Files, Place, Published, Settings, folder_of},
};

/// While no record matches, a file without rows keeps the position this often.
const EMPTY_FILE_INTERVAL: Duration = Duration::from_secs(3600);

/// What the partitions of a round share.
pub(crate) struct Round {
    pub config: ExportConfig,
    pub range: TableRange,
    /// The newest settings, and their number.
    pub settings: Settings,
    pub number: u64,
    pub meter: Box<dyn Report>,
    /// The offsets of the partitions that are done.
    pub done: u64,
    pub is_first: bool,
}

/// Why a partition was not exported to its end.
pub(crate) enum Stop {
    /// Its topic is the cause.
    Topic(Failure),
    /// The output is the cause.
    Output(Failure),
    /// Another export has changed the settings, so the round must begin again.
    Overtaken,
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Output(failure)
    }
}

impl From<ExportError> for Stop {
    fn from(error: ExportError) -> Self {
        Self::Topic(error.into())
    }
}

impl<F: Files> Directory<F> {
    /// `start` is that in the name of the next file.
    pub(crate) async fn export_part(&mut self, round: &mut Round, mut part: Part, mut start: i64) -> Result<(), Stop> {
        let folder = folder_of(&part)?;
        let first_offset = part.start.offset;
        let directory = self.files.path(&folder);
        // A start beyond the end is read too: another export may be ahead, or the log has lost records.
        while part.start.offset != part.end {
            let place = Place { folder: &folder, partition: part.partition, start };
            let path = self.files.path(&place.name());
            let mut draft = self.files.draft()?;
            let range = round.range.with_parts(vec![part.clone()]);
            let mut export =
                Export::sampling(self.client.clone(), round.config.clone(), range, round.settings.columns.clone())?;
            if let Some(name) = round.settings.births.get(&folder) {
                births::restore(&self.files, name, &mut export, &part.topic).await?;
            }
            let before = round.done + part.start.offset.abs_diff(first_offset);
            let copied =
                copy(&mut export, &mut draft, |offsets| round.meter.exported(before + offsets), failed(&path)).await;
            let is_rewritten = |missed: &&Missed| !matches!(missed.cause, MissCause::Deleted | MissCause::Gap);
            if let Some(missed) = export.report.missed.iter().find(is_rewritten) {
                let directory = directory.display();
                let partition = part.partition;
                let offset = missed.offsets.start;
                return Err(Stop::Topic(Failure::new(missed).next(match missed.cause {
                    MissCause::Truncated => format!(
                        "move the files of partition {partition} that have offsets from {offset} on out of {directory}, and export \
                         again; a file's name has its partition and first offset"
                    ),
                    _ => format!("move {directory} away to export the topic again"),
                })));
            }
            let bytes = copied?;
            let next = export.cursor().and_then(|cursor| cursor.position(part.partition));
            let Some(next) = next.filter(|next| next.offset > part.start.offset) else { break };
            self.agree_on_file(round, &mut export, &part).await?;
            if !round.config.allows_missed && !export.report.missed.iter().all(Missed::precedes_first_record) {
                self.has_left_out.store(true, Relaxed);
            }
            let meter = &*round.meter;
            let since = self.passed.remove(&place.name()).map_or_else(Instant::now, |(_, since)| since);
            let mut notes = export.report.notes(&round.config.query);
            let is_plain = export.report.counts().iter().all(|(_, count)| *count == 0);
            if is_plain && !round.is_first && since.elapsed() < EMPTY_FILE_INTERVAL {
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
                    meter.published(&path, &Vec::from_iter(export.counts()), bytes)?;
                    next
                }
                Ok(Published::Other(end)) => end,
                // The store may have the file all the same, and then no later run would mention what it lacks.
                Err(failure) if failure.is_temporary() => {
                    notes.iter().for_each(|note| meter.note(&format!("{}, if it was stored: {note}", path.display())));
                    return Err(failure.into());
                }
                Err(failure) => return Err(failure.into()),
            };
            start = part.start.offset;
            if start > part.end {
                break;
            }
        }
        Ok(())
    }

    /// Stores the columns and the births that a file adds, before it gets its name.
    async fn agree_on_file(&mut self, round: &mut Round, export: &mut Export, part: &Part) -> Result<(), Stop> {
        let mut settings = round.settings.clone();
        if let Some(name) = births::save(&self.files, export, &part.topic).await? {
            settings.births.insert(folder_of(part)?, name);
        }
        settings.columns = export.shape().cloned();
        if self.change_settings(round, settings).await? { Ok(()) } else { Err(Stop::Overtaken) }
    }
}

/// Writes all of an export, and returns its size.
async fn copy(
    export: &mut Export,
    out: &mut dyn Write,
    show: impl Fn(u64),
    failed: impl Fn(io::Error) -> Failure,
) -> Result<u64, Stop> {
    let mut bytes = 0;
    while let Some(piece) = export.next().await? {
        out.write_all(&piece).map_err(&failed)?;
        bytes += piece.len() as u64;
        show(export.offsets_read());
    }
    Ok(out.flush().map(|()| bytes).map_err(failed)?)
}
