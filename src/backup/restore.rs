//! `tidemark backup restore` and `confirm`.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use tidemark_client::{
    Admin,
    wire::{
        edge::{CORE_TOPIC, EDGE_TOPIC},
        own_topics::{CLAIMS, DEVICES, is_state},
        undo::UNKNOWN_DEFAULTS,
    },
};
use tidemark_link::{Operator, settings::SettingsState};
use tidemark_operations::{
    backup::{self, one_topic::Files},
    deletion::Effect,
};

use super::{
    read::Choice,
    source::{Place, Source},
};
use crate::{connect::Bootstrap, deletion, failure::Failure, output, store::StoreOptions, time};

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

impl Restore {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let ((mut source, manifest), admin) = (self.choice.open().await?, self.bootstrap.client().await?.admin());
        let (old_id, is_edge) = (&manifest.cluster_id, manifest.has_topic(EDGE_TOPIC));
        let has_other_id = admin.describe_cluster().await?.cluster_id != *old_id;
        if has_other_id && (is_edge || manifest.has_topic(CORE_TOPIC)) && !self.other_cluster_id {
            return Err(Failure::new("the backup has an edge link, whose other side knows this site by its cluster id")
                .next(format!("start the new brokers with empty directories and `--set cluster.id={old_id}`, or add --other-cluster-id")));
        }
        let notes = source.restore(&admin, &manifest, self.replication_factor.unwrap_or(0)).await?;
        self.choice.report(&manifest, "restored")?;
        note_risks(&|name| manifest.has_topic(name));
        let own = [
            has_other_id.then_some(
                "the cluster has a new id, so a mirror that copies from it needs `tidemark mirror resume --continue`",
            ),
            is_edge.then_some("the site connects to its core when its brokers have been restarted"),
            manifest.is_recovery_point().then_some(
                "this copy deletes nothing of the original in the bucket until you run `tidemark store adopt`",
            ),
            Some("retention is paused, so that old records stay; `tidemark backup confirm` resumes it"),
        ];
        notes.iter().map(String::as_str).chain(own.into_iter().flatten()).for_each(output::note);
        if notes.iter().any(|note| note == UNKNOWN_DEFAULTS) {
            deletion::keep_unexplained_history(&admin, &topics_with_records(&admin).await?, manifest.time_ms).await?;
        }
        let effect = expired(&admin).await;
        deletion::warn(&effect);
        if effect.expired.records > 0 {
            output::note("to keep these records, raise the retention before you confirm");
        }
        Ok(())
    }
}

/// Opens backups for the restore of one topic.
pub(crate) async fn open_files(dir: &Path, store: &StoreOptions, identities: &[PathBuf]) -> Result<Files, Failure> {
    let place = Place { dir: dir.to_owned(), json: false, store: store.clone() };
    Ok(match place.open(identities).await? {
        Source::Directory(directory) => Files::Directory(directory),
        Source::Store(backups) => Files::Store(backups),
    })
}

async fn topics_with_records(admin: &Admin) -> Result<Vec<String>, Failure> {
    Ok(admin.list_topics().await?.into_iter().map(|topic| topic.name).filter(|name| !is_state(name)).collect())
}

/// Counts the records that go when retention resumes. The command succeeds without that count.
async fn expired(admin: &Admin) -> Effect {
    let counted = async { Ok(Effect::of_retention(admin, &topics_with_records(admin).await?, time::now_ms()).await?) };
    counted.await.unwrap_or_else(|failure: Failure| {
        output::note(&format!(
            "warning: the records that retention deletes cannot be counted: {}",
            failure.in_one_line()
        ));
        Effect::default()
    })
}

pub(super) async fn confirm(bootstrap: &Bootstrap, force: bool, dry_run: bool, json: bool) -> Result<(), Failure> {
    let client = bootstrap.client().await?;
    let admin = client.admin();
    let topics = admin.list_topics().await?;
    if !force && topics.iter().any(|topic| topic.name == CORE_TOPIC) {
        check_sites(&Operator(client)).await?;
    }
    deletion::warn_with_way_back(&expired(&admin).await, &admin).await;
    if dry_run {
        return Ok(output::result(json, &json!({"confirmed": false}), "--dry-run has changed nothing")?);
    }
    backup::confirm(&admin).await?;
    note_risks(&|name| topics.iter().any(|topic| topic.name == name));
    Ok(output::result(json, &json!({"confirmed": true}), "retention is in force")?)
}

/// Fails unless each managed site has the settings that the core's documents give it.
async fn check_sites(core: &Operator) -> Result<(), Failure> {
    let mut sites = match core.describe(None).await {
        Err(error) if error.kind == tidemark_link::ErrorKind::NoLink => return Ok(()),
        Err(error) => {
            return Err(Failure::new(format!("the managed sites cannot be checked: {error}"))
                .next("try again; --force goes on anyway"));
        }
        Ok(overview) => overview.sites,
    };
    sites.retain(|_, site| site.is_managed && !(site.is_online && site.state <= SettingsState::Applied));
    let Some(first) = sites.keys().next() else { return Ok(()) };
    Err(Failure::new(format!(
        "{} of the managed sites, such as {first}, may have newer settings than the backup; they would lose these, which can delete records",
        sites.len()
    ))
    .next("run `tidemark edge apply` with the current files, and check `tidemark edge list`; --force goes on anyway"))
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
