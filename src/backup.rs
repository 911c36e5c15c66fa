//! `tidemark backup`. `tidemark_operations::backup` does the work.

use std::{io::IsTerminal, num::NonZeroUsize, path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use indicatif::{DecimalBytes, ProgressBar};
use serde_json::json;
use tidemark_client::wire::{
    edge::{CORE_TOPIC, EDGE_TOPIC},
    own_topics::{CLAIMS, DEVICES},
};
use tidemark_link::{Operator, settings::SettingsState};
use tidemark_operations::backup::{self, Created, Directory, Manifest};
use tidemark_system::Mutex;
use tokio::time::Instant;

use crate::{
    connect::{self, Bootstrap},
    failure::Failure,
    output,
    progress::{self, Unit},
    time,
};

const CREATE: &str = "\
Examples:
  tidemark backup create backups/                   each run adds a backup, and copies only what is new
  tidemark backup create backups/ --keep 14         then deletes all but the newest 14

A backup has password hashes and keys, so it needs Alter on the cluster, and only you can read the directory. With --json:
  {\"backup\":2,\"cluster_id\":\"…\",\"time_ms\":1790000000000,\"topics\":12,\"groups\":3,\"bytes\":9000,\"copied_bytes\":500}";
const LIST: &str = "\
Examples:
  tidemark backup list backups/

With --json, a line per backup:
  {\"backup\":2,\"cluster_id\":\"…\",\"time_ms\":1790000000000,\"topics\":12,\"groups\":3,\"bytes\":9000}";
const VERIFY: &str = "\
Examples:
  tidemark backup verify backups/
  tidemark backup verify backups/ --backup 1

This needs no broker. Without --backup, it also fails if the last attempt was interrupted. With --json, a line per intact backup:
  {\"backup\":2,\"cluster_id\":\"…\",\"time_ms\":1790000000000,\"topics\":12,\"groups\":3,\"bytes\":9000}";
const RESTORE: &str = "\
Examples:
  tidemark backup restore backups/ --bootstrap new-1:9092     then: tidemark backup confirm
  tidemark backup restore backups/ --backup 1 --replication-factor 3

Clients can neither read nor write until it is complete. If it is interrupted, run it again. With --json:
  {\"backup\":2,\"cluster_id\":\"…\",\"time_ms\":1790000000000,\"topics\":12,\"groups\":3,\"bytes\":9000}";
const CONFIRM: &str = "\
Examples:
  tidemark backup confirm

Restored records that are older than their topic's retention are deleted from then on. With --json:
  {\"confirmed\":true}";
/// Without a terminal, progress is a line in this time.
const REPORT_EVERY: Duration = Duration::from_secs(10);

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Backs up a running cluster to a directory
    #[command(after_help = CREATE)]
    Create(Create),
    /// Lists the backups in a directory
    #[command(after_help = LIST)]
    List(Place),
    /// Checks every byte of the backups
    #[command(after_help = VERIFY)]
    Verify(Choice),
    /// Fills a new cluster from a backup, at the same offsets
    #[command(after_help = RESTORE)]
    Restore(Restore),
    /// Resumes retention, which a restore pauses
    #[command(after_help = CONFIRM)]
    Confirm {
        /// Go on although managed sites may then lose settings that are newer than the backup
        #[arg(long, short)]
        yes: bool,
        /// Print the result as JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        bootstrap: Bootstrap,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Place {
    /// The directory with the backups of one cluster
    dir: PathBuf,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Choice {
    #[command(flatten)]
    place: Place,
    /// The number of the backup [default: all for verify, and the newest for restore]
    #[arg(long, value_name = "N")]
    backup: Option<u32>,
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    #[command(flatten)]
    place: Place,
    /// Keep only this many backups [default: all]
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    /// Check only the sizes of the files that the last backup has left, instead of reading them
    #[arg(long)]
    quick: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

#[derive(Debug, Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    choice: Choice,
    /// The replicas of every partition [default: as many as before, or one on each broker if there are fewer]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Restore a core or an edge although the new cluster has another id
    #[arg(long)]
    other_cluster_id: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl BackupCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(place) => list(&place),
            Self::Verify(choice) => verify(&choice),
            Self::Create(create) => connect::run(create.run()),
            Self::Restore(restore) => connect::run(restore.run()),
            Self::Confirm { yes, json, bootstrap } => connect::run(async move {
                let client = bootstrap.client().await?;
                let admin = client.admin();
                let topics = admin.list_topics().await?;
                if !yes && topics.iter().any(|topic| topic.name == CORE_TOPIC) {
                    check_sites(&Operator(client)).await?;
                }
                backup::confirm(&admin).await?;
                note_risks(&|name| topics.iter().any(|topic| topic.name == name));
                Ok(output::result(json, &json!({"confirmed": true}), "retention is in force")?)
            }),
        }
    }
}

/// Fails unless each managed site has the settings that the core's documents give it.
async fn check_sites(core: &Operator) -> Result<(), Failure> {
    let mut sites = match core.describe(None).await {
        Err(error) if error.kind == tidemark_link::ErrorKind::NoLink => return Ok(()),
        Err(error) => {
            return Err(Failure::new(format!("the managed sites cannot be checked: {error}"))
                .next("try again; --yes goes on anyway"));
        }
        Ok(overview) => overview.sites,
    };
    sites.retain(|_, site| site.is_managed && !(site.is_online && site.state <= SettingsState::Applied));
    let Some(first) = sites.keys().next() else { return Ok(()) };
    Err(Failure::new(format!(
        "{} of the managed sites, such as {first}, may have newer settings than the backup; they would lose these, which can delete records",
        sites.len()
    ))
    .next("run `tidemark edge apply` with the current files, and check `tidemark edge list`; --yes goes on anyway"))
}

/// Says what a restore has taken back besides records.
fn note_risks(has_topic: &dyn Fn(&str) -> bool) {
    const RISKS: [(&str, &str); 5] = [
        (
            CORE_TOPIC,
            "once the restore is confirmed, managed sites follow the backup's documents and labels; repeat later changes of these",
        ),
        (
            CORE_TOPIC,
            "an edge that was revoked or replaced after the backup can connect again; check `tidemark edge list`, and revoke it again",
        ),
        (
            CORE_TOPIC,
            "an edge that has joined or got a new key after the backup is refused; `tidemark edge list --refused` shows it, and `tidemark edge admit` lets it in",
        ),
        (
            DEVICES.name,
            "a device that was disabled or deleted after the backup can log in again, also at its edge, and one that was added cannot; repeat those changes",
        ),
        (CLAIMS.name, "a command that this cluster has delivered after the backup can arrive again"),
    ];
    output::note("warning: users, passwords and ACLs are those of the backup; repeat what was withdrawn after it");
    RISKS.iter().filter(|(topic, _)| has_topic(topic)).for_each(|(_, risk)| output::note(&format!("warning: {risk}")));
}

/// The bar, and the current step with the time of its last line.
struct Meter(ProgressBar, Mutex<(&'static str, Instant)>);

impl Meter {
    fn new(total: Option<u64>) -> Self {
        Self(progress::bar(std::io::stderr().is_terminal(), total, Unit::Bytes), Mutex::new(("", Instant::now())))
    }

    fn add(&self, step: &'static str, bytes: u64) {
        let (bar, (current, reported)) = (&self.0, &mut *self.1.lock());
        if std::mem::replace(current, step) != step {
            bar.reset();
            bar.set_message(step);
        }
        bar.inc(bytes);
        if bar.is_hidden() && reported.elapsed() > REPORT_EVERY {
            *reported = Instant::now();
            output::note(&format!("{step}: {} so far", DecimalBytes(bar.position())));
        }
    }
}

fn sentence(manifest: &Manifest, state: &str) -> String {
    let (summary, time, size) = (manifest.summary(), time::format(manifest.time_ms), DecimalBytes(manifest.bytes()));
    format!(
        "backup {} of {time} is {state}: topics {}, groups {}, {size}",
        manifest.number, summary["topics"], summary["groups"]
    )
}

impl Create {
    async fn run(self) -> Result<(), Failure> {
        let (client, keep, meter) =
            (self.bootstrap.client().await?, self.keep.map_or(usize::MAX, Into::into), Meter::new(None));
        let Created { manifest, copied_bytes, notes } =
            backup::create(&client, &self.place.dir, keep, self.quick, &move |step, bytes| meter.add(step, bytes))
                .await?;
        notes.iter().for_each(|note| output::note(note));
        let mut summary = manifest.summary();
        summary["copied_bytes"] = copied_bytes.into();
        Ok(output::result(
            self.place.json,
            &summary,
            &format!("{}; {} were copied", sentence(&manifest, "complete"), DecimalBytes(copied_bytes)),
        )?)
    }
}

impl Choice {
    fn open(&self) -> Result<(Directory, Manifest), Failure> {
        let directory = Directory::open(&self.place.dir)?;
        let manifest = directory.manifest(self.backup)?;
        if self.backup.is_none() && directory.was_interrupted() {
            let (number, time) = (manifest.number, time::format(manifest.time_ms));
            return Err(Failure::new(format!(
                "the last attempt was interrupted, and the newest complete backup is that of {time}"
            ))
            .next(format!("add --backup {number} to use that one, or run `tidemark backup create` again")));
        }
        Ok((directory, manifest))
    }

    fn report(&self, manifest: &Manifest, state: &str) -> Result<(), Failure> {
        manifest.warnings().for_each(|warning| output::note(&warning));
        Ok(output::result(self.place.json, &manifest.summary(), &sentence(manifest, state))?)
    }
}

fn list(place: &Place) -> Result<(), Failure> {
    let (directory, mut rows, mut result) = (Directory::open(&place.dir)?, Vec::new(), Ok(()));
    for number in directory.numbers()? {
        match directory.manifest(Some(number)) {
            Ok(one) => rows.push((
                one.summary(),
                [number.to_string(), time::format(one.time_ms), DecimalBytes(one.bytes()).to_string(), one.cluster_id],
            )),
            Err(error) => result = Err(error.into()),
        }
    }
    if directory.was_interrupted() {
        output::note("the last attempt was interrupted, and is not listed");
    } else if rows.is_empty() {
        output::note("the directory has no complete backup; `tidemark backup create` makes one");
    }
    output::list(place.json, ["BACKUP", "TIME", "SIZE", "CLUSTER"], rows)?;
    result
}

fn verify(choice: &Choice) -> Result<(), Failure> {
    let ((directory, _), mut result) = (choice.open()?, Ok(()));
    for number in directory.numbers()?.into_iter().filter(|number| choice.backup.is_none_or(|own| own == *number)) {
        let meter = Meter::new(None);
        match directory
            .manifest(Some(number))
            .and_then(|one| directory.verify(&one, &move |step, bytes| meter.add(step, bytes)).map(|()| one))
        {
            Ok(one) => choice.report(&one, "intact")?,
            Err(error) => {
                output::note(&error.to_string());
                result = Err(Failure::already_reported());
            }
        }
    }
    result
}

impl Restore {
    async fn run(self) -> Result<(), Failure> {
        let ((directory, manifest), admin) = (self.choice.open()?, self.bootstrap.client().await?.admin());
        let (old_id, is_edge) = (&manifest.cluster_id, manifest.has_topic(EDGE_TOPIC));
        let has_other_id = admin.describe_cluster().await?.cluster_id != *old_id;
        if has_other_id && (is_edge || manifest.has_topic(CORE_TOPIC)) && !self.other_cluster_id {
            return Err(Failure::new("the backup has an edge link, whose other side knows this site by its cluster id")
                .next(format!("start the new brokers with empty directories and `--set cluster.id={old_id}`, or add --other-cluster-id")));
        }
        let (meter, factor) = (Meter::new(Some(manifest.bytes())), self.replication_factor.unwrap_or(0));
        let notes =
            backup::restore(&admin, &directory, &manifest, factor, &move |step, bytes| meter.add(step, bytes)).await?;
        self.choice.report(&manifest, "restored")?;
        note_risks(&|name| manifest.has_topic(name));
        let own = [
            has_other_id.then_some(
                "the cluster has a new id, so a mirror that copies from it needs `tidemark mirror resume --continue`",
            ),
            is_edge.then_some("the site connects to its core when its brokers have been restarted"),
            Some("retention is paused, so that old records stay; `tidemark backup confirm` resumes it"),
        ];
        notes.iter().map(String::as_str).chain(own.into_iter().flatten()).for_each(output::note);
        Ok(())
    }
}
