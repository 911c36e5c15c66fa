//! `tidemark cluster recover`: prints the recovery plan for a cluster that lost its majority, and applies it with
//! `--yes`. `tidemark_server::node::recover` chooses the surviving logs.

use std::{
    io::Write,
    path::{Path, PathBuf},
    sync::Arc,
};

use clap::Args;
use serde_json::{Value, json};
use tidemark_server::{
    node::recover::{RaftGroupReport, RecoverError, Recovery, RecoveryAction, SurvivingLog},
    os::{
        disk::{RealDisk, SharedDisk},
        random::Random,
    },
};

use super::local::LocalCluster;
use crate::{
    failure::Failure,
    logging,
    output::{self, ids, table},
};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster recover            shows what survives in ./tidemark-cluster; changes nothing
  tidemark cluster recover --yes      recovers the cluster
  tidemark cluster recover --data /srv/tidemark-1 --data /mnt/copy-of-2 --yes

Use this when a Raft group cannot elect a leader because more than half of its voters have lost their disks or their \
unsynced writes. Stop all brokers first. Pass every surviving data directory, copied to this machine if necessary. \
Each Raft group continues from its longest log, and a broker whose directory is not passed must start with an empty \
one. Without --yes, the directories are only opened, as they are when a broker starts. Exit codes: 0 recovered or \
nothing to do, 1 recovery is not possible, 2 recovery is needed.

With --json, a line per Raft group; `fate` is well, survives or gone, and `lost_offsets` has the first and last offset:
  {\"topic\":\"orders\",\"partition\":0,\"brokers\":[1,2,3],\"logs\":[{\"broker\":1,\"epoch\":2,\"index\":41,\"log_start_offset\":0,\
\"log_end_offset\":40,\"high_watermark\":40,\"damages\":0,\"given_up\":false,\"failure\":null}],\"fate\":\"survives\",\"survivor\":1,\
\"may_lack_records\":true,\"lost_offsets\":null}";

/// The exit code when a recovery is needed but `--yes` was not given.
const EXIT_RECOVERY_NEEDED: u8 = 2;

/// Recovers a cluster that has lost a majority of its disks
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Recover {
    /// A surviving data directory; may be repeated [default: those in --dir]
    #[arg(long, value_name = "DIR")]
    data: Vec<PathBuf>,
    /// The directory of a local cluster from `tidemark cluster up`
    #[arg(long, value_name = "DIR", default_value = "tidemark-cluster", conflicts_with = "data")]
    dir: PathBuf,
    /// Apply the changes instead of only printing them
    #[arg(long)]
    yes: bool,
    /// Also list healthy Raft groups
    #[arg(long)]
    all: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
}

impl Recover {
    pub(super) fn run(self) -> Result<(), Failure> {
        logging::for_commands()?;
        let dirs = self.dirs()?;
        let disk: SharedDisk = Arc::new(RealDisk);
        let recovery = Recovery::open(&disk, &dirs, &Random::os()).map_err(failure)?;
        let mut out = output::stdout();
        let groups: Vec<&RaftGroupReport> = std::iter::once(&recovery.metadata).chain(&recovery.partitions).collect();
        if self.json {
            let shown = groups.iter().filter(|group| self.all || group.action != RecoveryAction::Well);
            shown.map(|group| line(group)).try_for_each(|line| writeln!(out, "{line}"))?;
        } else {
            self.print(&mut out, &recovery, &groups)?;
        }
        out.flush()?;
        let (needed, missing, voters) = (recovery.is_needed(), recovery.missing(), recovery.metadata.brokers.clone());
        if !self.yes || !needed {
            recovery.close().map_err(failure)?;
            return if needed { Err(Failure::already_reported().code(EXIT_RECOVERY_NEEDED)) } else { Ok(()) };
        }
        recovery.carry_out().map_err(failure)?;
        if !self.json {
            print_next_steps(&missing, &voters)?;
        }
        Ok(())
    }

    /// Returns the directories from `--data`, or else the surviving directories of the local cluster.
    fn dirs(&self) -> Result<Vec<PathBuf>, Failure> {
        if !self.data.is_empty() {
            return Ok(self.data.clone());
        }
        let dir = std::path::absolute(&self.dir).unwrap_or_else(|_| self.dir.clone());
        let cluster = LocalCluster::load(&dir)
            .map_err(|failure| failure.next("name the data directories that are left: --data DIR --data DIR …"))?;
        if let Some(node) = cluster.nodes.iter().find(|node| node.is_running(&cluster)) {
            return Err(
                Failure::new(format!("broker {} runs", node.id)).next("`tidemark cluster down` stops all of them")
            );
        }
        let (left, gone): (Vec<_>, Vec<_>) = cluster.nodes.iter().partition(|node| holds_data(&cluster.data(node.id)));
        for node in gone {
            output::note(&format!("broker {}: {} holds nothing", node.id, cluster.data(node.id).display()));
        }
        Ok(left.into_iter().map(|node| cluster.data(node.id)).collect())
    }

    fn print(&self, out: &mut impl Write, recovery: &Recovery, groups: &[&RaftGroupReport]) -> std::io::Result<()> {
        let brokers = ids(&recovery.brokers());
        writeln!(out, "cluster {}, directories of brokers {brokers}", recovery.cluster_id())?;
        for dir in &recovery.empty {
            writeln!(out, "{} does not belong to a cluster yet and is not changed", dir.display())?;
        }
        let heads = ["GROUP", "BROKERS", "LOG", "LAST", "OFFSETS", "COMMITTED", "OUTCOME"];
        let mut rows = vec![heads.map(str::to_owned).to_vec()];
        for group in groups.iter().filter(|group| self.all || group.action != RecoveryAction::Well) {
            rows.extend(rows_of(group));
        }
        if rows.len() > 1 {
            table(out, &rows)?;
        }
        let count = |action: fn(&RecoveryAction) -> bool| groups.iter().filter(|group| action(&group.action)).count();
        let well = count(|action| *action == RecoveryAction::Well);
        let (alone, gone) = (
            count(|action| matches!(action, RecoveryAction::Survives { .. })),
            count(|action| *action == RecoveryAction::Gone),
        );
        writeln!(out, "{well} Raft groups are healthy, {alone} continue from one log, {gone} have no surviving log")?;
        if alone > 0 {
            writeln!(out, "  acknowledged records beyond the end of such a log are lost, if there were any")?;
        }
        if gone > 0 {
            writeln!(
                out,
                "  a partition without a log stays unavailable until its topic is deleted, or its directory is found"
            )?;
        }
        for group in groups {
            if let Some((from, to)) = group.lost() {
                writeln!(out, "{}: offsets {from} to {} were committed, and are LOST", name(group), to - 1)?;
            }
        }
        if recovery.was_interrupted() {
            writeln!(out, "a recovery was interrupted: --yes completes it")?;
        }
        if !recovery.is_needed() {
            return writeln!(out, "nothing to do");
        }
        let missing = recovery.missing();
        if !missing.is_empty() {
            writeln!(out, "the directories of brokers {} are missing: pass any that survived", ids(&missing))?;
        }
        if !self.yes {
            writeln!(out, "nothing was changed; add --yes to apply the changes")?;
        }
        Ok(())
    }
}

fn print_next_steps(missing: &[i32], voters: &[i32]) -> std::io::Result<()> {
    output::print_line("done; next:")?;
    if !missing.is_empty() {
        let missing = ids(missing);
        output::print_line(&format!(
            "  empty the directories of brokers {missing}, if they still exist; the cluster rejects them otherwise"
        ))?;
    }
    output::print_line("  start all brokers as before; missing replicas are copied automatically")?;
    output::print_line("  tidemark cluster status                           shows the progress")?;
    if voters.len() > 1 {
        let voters = format!("tidemark cluster voters {}", ids(voters));
        output::print_line(&format!("  {voters:<50}restores the voters once these brokers are running"))?;
    }
    Ok(())
}

fn holds_data(dir: &Path) -> bool {
    dir.join("meta.properties").exists()
}

#[allow(clippy::needless_pass_by_value, reason = "map_err passes the error by value")]
fn failure(error: RecoverError) -> Failure {
    let failure = Failure::new(&error);
    match error {
        RecoverError::OtherCluster { .. } => failure.next("pass only directories that belong to the same cluster"),
        RecoverError::LeftOut(_) => failure.next("leave it out here, and move it away before its broker starts"),
        RecoverError::NoMetadata => failure.next("also pass the directory of a voter of the metadata quorum"),
        RecoverError::NoData(_) => failure.next("name the directories that brokers were started with (--data)"),
        _ => failure,
    }
}

fn name(group: &RaftGroupReport) -> String {
    format!("{}-{}", group.topic, group.key.1)
}

fn outcome(group: &RaftGroupReport, found: Option<&SurvivingLog>) -> &'static str {
    match (group.action, found) {
        (RecoveryAction::Gone, _) => "no log is left",
        (RecoveryAction::Well, _) => "unchanged",
        (RecoveryAction::Survives { broker_id, .. }, Some(found)) if found.broker_id == broker_id => "continues alone",
        (RecoveryAction::Survives { .. }, _) => "will be copied again",
    }
}

/// Returns one row for each surviving log, or a single row if the Raft group has none.
fn rows_of(group: &RaftGroupReport) -> Vec<Vec<String>> {
    let dash = || "-".to_owned();
    if group.found.is_empty() {
        let cells = [name(group), ids(&group.brokers), dash(), dash(), dash(), dash(), outcome(group, None).to_owned()];
        return vec![cells.to_vec()];
    }
    let row = |found: &SurvivingLog| {
        let remains = &found.remains;
        let last = remains.last.map_or_else(dash, |(epoch, index)| format!("{epoch}/{index}"));
        let offsets = format!("{} to {}", remains.log_start_offset, remains.log_end_offset);
        let outcome = match &remains.failure {
            Some(why) => format!("cannot be used: {why}"),
            None if remains.given_up => format!("{}; may lack its latest records", outcome(group, Some(found))),
            None => outcome(group, Some(found)).to_owned(),
        };
        let (broker, committed) = (found.broker_id.to_string(), remains.high_watermark.to_string());
        vec![name(group), ids(&group.brokers), broker, last, offsets, committed, outcome]
    };
    group.found.iter().map(row).collect()
}

fn line(group: &RaftGroupReport) -> Value {
    let log = |found: &SurvivingLog| {
        let remains = &found.remains;
        json!({
            "broker": found.broker_id,
            "epoch": remains.last.map(|(epoch, _)| epoch),
            "index": remains.last.map(|(_, index)| index),
            "log_start_offset": remains.log_start_offset,
            "log_end_offset": remains.log_end_offset,
            "high_watermark": remains.high_watermark,
            "damages": remains.damages,
            "given_up": remains.given_up,
            "failure": remains.failure,
        })
    };
    let (action, survivor) = match group.action {
        RecoveryAction::Well => ("well", None),
        RecoveryAction::Survives { broker_id, .. } => ("survives", Some(broker_id)),
        RecoveryAction::Gone => ("gone", None),
    };
    json!({
        "topic": group.topic,
        "partition": group.key.1,
        "brokers": group.brokers,
        "logs": group.found.iter().map(log).collect::<Vec<_>>(),
        "fate": action,
        "survivor": survivor,
        "may_lack_records": action == "survives",
        "lost_offsets": group.lost().map(|(from, to)| json!([from, to - 1])),
    })
}
