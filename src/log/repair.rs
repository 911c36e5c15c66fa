//! `tidemark log repair`. It changes files only with `--yes`, and drops acknowledged data only with `--drop-damaged`.

use std::{
    io::Write,
    path::{Path, PathBuf},
};

use clap::Args;
use serde_json::{Value, json};
use tidemark_server::{
    log::{Extent, Log, LogConfig, LogIdentity, rebuild_index, segments_in},
    os::{disk::OpenMode, random::Random},
    raft::{Storage, StorageConfig},
};

use super::{
    audit::{Audit, Remedy, audit, coverage, read_journal},
    directory::{Directory, name},
};
use crate::{
    failure::Failure,
    output::{self, LinePrinter},
    time,
};

const EXAMPLES: &str = "\
Examples:
  tidemark log repair tidemark-data                       prints the repairs
  tidemark log repair tidemark-data --yes                 applies them; no acknowledged record is lost
  tidemark log repair tidemark-data --drop-damaged --yes  also drops damaged records and all later ones

The broker must be stopped. For a data directory, the command replays the journal, rebuilds invalid indexes and \
writes a checkpoint. For a copied partition, it truncates a torn tail. Without --drop-damaged, damage in the middle \
of a log remains, and the broker serves the records around it. If in doubt, copy the directory first.

With --json, a line per partition; `done` is false without --yes, and if damage remains:
  {\"name\":\"sensors-0\",\"done\":true,\"remarks\":[{\"text\":\"…\",\"plan\":\"…\"}]}";

/// Prints the needed repairs, and applies them with --yes
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Repair {
    /// A data directory, or a partition's directory that was copied out of one
    dir: PathBuf,
    /// Apply the changes instead of only printing them
    #[arg(long)]
    yes: bool,
    /// Drop damaged records and all later records of their partition
    #[arg(long)]
    drop_damaged: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
}

impl Repair {
    pub(super) fn run(self) -> Result<(), Failure> {
        let directory = Directory::open(&self.dir)?;
        if let Some(data_dir) = directory.data_dir.as_ref().filter(|_| !directory.whole) {
            return Err(Failure::new(format!(
                "{} is part of a data directory, whose journal may hold records that the segments lack",
                self.dir.display()
            ))
            .next(format!("tidemark log repair {}", data_dir.display())));
        }
        let journal = read_journal(&directory);
        if let Some(Err(cause)) = &journal {
            return Err(
                Failure::new(cause).next("a journal cannot be repaired; copy the partitions out and repair each copy")
            );
        }
        let mut audits = Vec::new();
        for dir in &directory.partitions {
            let mut audit = audit(&directory, dir, coverage(journal.as_ref(), dir))?;
            audit.count_droppable(&*directory.disk)?;
            audits.push(audit);
        }
        let (print_line, whole) = (output::progress_printer(self.json), directory.whole);
        if !self.json {
            self.print(&audits, whole)?;
        }
        let todo = whole || audits.iter().flat_map(|audit| &audit.remarks).any(|remark| !self.stays(remark.remedy));
        if !todo {
            print_line("nothing to do")?;
        } else if !self.yes {
            print_line("nothing was changed; add --yes to apply the changes")?;
        } else {
            self.apply(directory, &audits, print_line)?;
        }
        if self.json {
            audits.iter().try_for_each(|audit| output::print_line(&self.object(audit).to_string()))?;
        }
        if audits.iter().flat_map(|audit| &audit.remarks).any(|remark| self.stays(remark.remedy)) {
            return Err(Failure::new("some damage remains"));
        }
        Ok(())
    }

    /// Prints each problem and its repair.
    fn print(&self, audits: &[Audit], whole: bool) -> Result<(), Failure> {
        let mut out = output::stdout();
        for audit in audits {
            writeln!(out, "{}", audit.summary())?;
            for remark in &audit.remarks {
                writeln!(out, "  {}", remark.text)?;
                writeln!(out, "    -> {}", self.plan(audit, remark.remedy))?;
            }
        }
        if whole {
            writeln!(out, "journal\n    -> is replayed as at every start, and a checkpoint is written")?;
        }
        Ok(out.flush()?)
    }

    /// Describes a partition's problems and repairs as JSON.
    fn object(&self, audit: &Audit) -> Value {
        let remarks = audit.remarks.iter();
        let done = self.yes && !remarks.clone().any(|remark| self.stays(remark.remedy));
        let remarks = remarks.map(|remark| json!({ "text": remark.text, "plan": self.plan(audit, remark.remedy) }));
        json!({ "name": name(&audit.dir), "done": done, "remarks": remarks.collect::<Vec<_>>() })
    }

    fn plan(&self, audit: &Audit, remedy: Remedy) -> String {
        match remedy {
            Remedy::Index { .. } => "its index is rebuilt from the segment".into(),
            Remedy::Start => "restored from the journal, as at every start".into(),
            Remedy::Swap => "the compaction is finished or discarded, as at every start".into(),
            Remedy::Cut { .. } => "the torn tail is cut".into(),
            Remedy::Drop { offset, .. } if self.drop_damaged => {
                format!(
                    "everything from offset {offset} on is DROPPED, and those offsets are reused; {}",
                    dropped(audit, offset)
                )
            }
            Remedy::Drop { offset, .. } => {
                format!(
                    "left alone; --drop-damaged would drop everything from offset {offset} on; {}",
                    dropped(audit, offset)
                )
            }
            Remedy::None => "left alone: move the directory away, or restore what is missing".into(),
        }
    }

    fn stays(&self, remedy: Remedy) -> bool {
        match remedy {
            Remedy::None => true,
            Remedy::Drop { .. } => !self.drop_damaged,
            Remedy::Index { .. } | Remedy::Start | Remedy::Swap | Remedy::Cut { .. } => false,
        }
    }

    fn apply(&self, directory: Directory, audits: &[Audit], print_line: LinePrinter) -> Result<(), Failure> {
        let mut shortened = Vec::new();
        for audit in audits {
            if let Some((base_offset, position)) = self.cut_at(audit) {
                cut(&directory, &audit.dir, base_offset, position)?;
                shortened.push(name(&audit.dir));
            }
            for remark in &audit.remarks {
                if let Remedy::Index { base_offset, active } = remark.remedy
                    && self.cut_at(audit).is_none_or(|(base, _)| base_offset < base)
                {
                    rebuild_index(&*directory.disk, &audit.dir, base_offset, active).map_err(Failure::new)?;
                }
            }
        }
        match directory.data_dir.clone().filter(|_| directory.whole) {
            Some(data_dir) => {
                let node_id = directory.node_id()?;
                let disk = directory.disk.clone();
                // The broker's recovery takes the lock itself.
                drop(directory);
                recover(disk, data_dir, node_id, &shortened, print_line)?;
            }
            None => {
                for audit in audits.iter().filter(|audit| !audit.remarks.iter().any(|remark| self.stays(remark.remedy)))
                {
                    reopen(&directory, audit, print_line)?;
                }
            }
        }
        Ok(print_line("done; `tidemark log verify` checks the result")?)
    }

    /// Returns the earliest segment and position at which the partition must be truncated.
    fn cut_at(&self, audit: &Audit) -> Option<(i64, u64)> {
        let places = audit.remarks.iter().filter_map(|remark| match remark.remedy {
            Remedy::Drop { base_offset, position, .. } if self.drop_damaged => Some((base_offset, position)),
            Remedy::Cut { base_offset, position } => Some((base_offset, position)),
            _ => None,
        });
        places.min()
    }
}

/// Says how many records of which ages a partition has from an offset on.
fn dropped(audit: &Audit, offset: i64) -> String {
    let intact = audit.intact_from.get(&offset).copied().unwrap_or_default();
    format!("that is the damage and {} after it", intact.describe(time::now_ms()))
}

/// Truncates a segment at `position` and removes all later segments. A segment without a complete header is removed
/// too.
fn cut(directory: &Directory, dir: &Path, base_offset: i64, position: u64) -> Result<(), Failure> {
    let disk = &*directory.disk;
    let failed = |path: &Path, cause: std::io::Error| Failure::new(format!("{}: {cause}", path.display()));
    let first_gone = if position == 0 { base_offset } else { base_offset + 1 };
    let bases = segments_in(disk, dir).map_err(Failure::new)?;
    if bases.first().is_none_or(|first| *first >= first_gone) {
        return Err(Failure::new(format!("{}: no valid segment remains", dir.display()))
            .next("move the directory away; the topic can then be deleted and created again"));
    }
    for base in bases.into_iter().filter(|base| *base >= first_gone) {
        for suffix in ["log", "index", "txnindex", "snapshot"] {
            let path = dir.join(format!("{base:020}.{suffix}"));
            if disk.exists(&path) {
                disk.remove_file(&path).map_err(|cause| failed(&path, cause))?;
            }
        }
    }
    if position > 0 {
        let path = dir.join(format!("{base_offset:020}.log"));
        let file = disk.open(&path, OpenMode::ReadWrite).map_err(|cause| failed(&path, cause))?;
        file.set_len(position).and_then(|()| file.sync_data()).map_err(|cause| failed(&path, cause))?;
        rebuild_index(disk, dir, base_offset, true).map_err(Failure::new)?;
    }
    disk.sync_dir(dir).map_err(|cause| failed(dir, cause))
}

/// Recovers as a starting broker does: replays the journal, truncates torn tails and writes a checkpoint.
fn recover(
    disk: tidemark_server::os::disk::SharedDisk,
    data_dir: PathBuf,
    node_id: i32,
    shortened: &[String],
    print_line: LinePrinter,
) -> Result<(), Failure> {
    let config = StorageConfig::new(data_dir, node_id);
    let storage = Storage::open(disk, &config, &Random::os()).map_err(Failure::new)?;
    for name in shortened {
        match storage.reopen_as_found(name).map_err(Failure::new)? {
            Some(end) => print_line(&format!("{name} ends at offset {end} now"))?,
            None => output::note(&format!("{name} is in no checkpoint: the next start sets it aside")),
        }
    }
    storage.close().map_err(Failure::new)
}

/// Rebuilds the derived files of a partition outside a data directory.
fn reopen(directory: &Directory, audit: &Audit, print_line: LinePrinter) -> Result<(), Failure> {
    let header = audit.segments.iter().find_map(|segment| segment.header);
    let Some(header) = header else {
        return Err(Failure::new(format!("{}: no segment has a complete header", audit.dir.display())));
    };
    let identity = LogIdentity { topic_id: header.topic_id, partition: header.partition };
    let opened = Log::open(directory.disk.clone(), &audit.dir, identity, LogConfig::default(), Extent::LastSegment);
    let (mut log, report) = opened.map_err(Failure::new)?;
    log.capture().and_then(|capture| capture.sync()).map_err(Failure::new)?;
    let (end, cut) = (log.log_end_offset(), report.truncated_bytes);
    Ok(print_line(&format!("{}: ends at offset {end} ({cut} bytes more were cut)", name(&audit.dir)))?)
}
