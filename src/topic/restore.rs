//! `tidemark topic restore`.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use tidemark_client::{
    Admin,
    wire::{amount::rough_span, undo::UNKNOWN_DEFAULTS},
};
use tidemark_operations::{
    backup::one_topic::{Inventory, Options, Plan, Replaced, Source},
    deletion::{Effect, way_back},
};
use uuid::Uuid;

use crate::{
    backup::{Meter, open_files},
    connect::Bootstrap,
    deletion,
    failure::Failure,
    output,
    store::StoreOptions,
    time,
};

const EXAMPLES: &str = r#"Examples:
  tidemark topic restore orders                                        prints the plan
  tidemark topic restore orders --yes                                  undoes a deletion
  tidemark topic restore orders --as orders-old --yes                  what a shortened retention has removed, beside the topic
  tidemark topic restore orders --replace --yes                        the same, back in the topic itself
  tidemark topic restore orders --from backups/ --as orders-old --yes
  tidemark topic restore orders --from s3://backups/core --yes

The records keep their offsets, and the topic gets a new id. It is closed to clients until the command ends; if that is interrupted, run it again. It needs Alter on the cluster and Describe on the topic.

With --json; `restored` is false without --yes:
  {"topic":"orders","restored":true,"records":300}"#;

/// Brings back a deleted topic, the records of a shortened retention, or a topic of a backup
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Restore {
    /// The name that the topic had
    topic: String,
    /// Restore under this name
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    /// Take the place of an existing topic. After a shortened retention, and in a mirror's copy, its records stay. Otherwise they are deleted
    #[arg(long)]
    replace: bool,
    /// The id from `topic list --deleted`, if several topics had the name [default: the last]
    #[arg(long, value_name = "ID", conflicts_with = "from")]
    id: Option<Uuid>,
    /// Read the backups in this directory or bucket, or the recovery points of a cluster's store
    #[arg(long, value_name = "DIR")]
    from: Option<PathBuf>,
    /// The number of the backup [default: the newest that has records of the topic]
    #[arg(long, value_name = "N", requires = "from")]
    backup: Option<u32>,
    /// A file with the secret key of age for an encrypted backup. It can be repeated
    #[arg(long, value_name = "FILE", requires = "from")]
    identity: Vec<PathBuf>,
    /// The replicas of every partition [default: as many as before, or one on each broker if there are fewer]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Apply the change instead of only printing it
    #[arg(long)]
    yes: bool,
    /// Go on without the records that are damaged, gone or on a stopped broker, and on a nearly full disk
    #[arg(long)]
    force: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
    #[command(flatten)]
    store: StoreOptions,
}

impl Restore {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        let name = self.name.as_ref().unwrap_or(&self.topic);
        let inventory = Inventory::query(&admin, Some(vec![self.topic.clone(), name.clone()])).await?;
        let mut plan = self.plan(&admin, &inventory, name).await?;
        let origin = match &plan.source {
            Source::Backup(_, manifest) => format!("backup {} of {}", manifest.number, time::format(manifest.time_ms)),
            Source::SetAside(one) if one.topic.deleted_ms == 0 => "what the shortened retention has removed".to_owned(),
            Source::SetAside(one) => format!("the topic that was deleted at {}", time::format(one.topic.deleted_ms)),
        };
        let report = |restored, records: i64, text: String| {
            output::result(self.json, &json!({"topic": name, "restored": restored, "records": records}), &text)
        };
        if plan.is_done {
            plan.warnings.iter().for_each(|warning| output::note(warning));
            return Ok(report(
                true,
                0,
                format!("topic {name} was already restored with these records, so nothing was changed"),
            )?);
        }
        plan.notes.iter().for_each(|note| output::note(note));
        if let Some(replaced) = plan.replaced {
            note_replacement(&admin, name, replaced).await;
        }
        if !self.yes {
            plan.warnings.iter().for_each(|warning| output::note(warning));
            let amount = plan.source.amount();
            let text = format!(
                "topic {name} would get {} from {origin}\nnothing was changed; add --yes",
                amount.describe(time::now_ms())
            );
            return Ok(report(false, amount.records, text)?);
        }
        let meter = Meter::new(None);
        plan.verify(&admin, &|step, bytes| meter.add(step, bytes)).await?;
        let restored = plan.run(&admin, &|step, bytes| meter.add(step, bytes)).await;
        drop(meter);
        let restored = restored.inspect_err(|_| {
            output::note(&format!(
                "a restore that has begun keeps topic {name} closed until you repeat the command, or delete the topic"
            ))
        })?;
        restored.warnings.iter().for_each(|warning| output::note(warning));
        let amount = restored.amount;
        report(
            true,
            amount.records,
            format!("topic {name} is restored with {} from {origin}", amount.describe(time::now_ms())),
        )?;
        if restored.groups > 0 {
            output::note(&format!(
                "the number of groups and queues whose positions were carried over is {}",
                restored.groups
            ));
        }
        if restored.is_copy {
            output::note("the topic is a read-only copy as before, and a running mirror continues it within a minute");
        }
        check_retention(&admin, name, &plan, inventory.undo_ms).await
    }

    async fn plan(&self, admin: &Admin, inventory: &Inventory, name: &str) -> Result<Plan, Failure> {
        let options = Options {
            topic: self.topic.clone(),
            name: name.to_owned(),
            id: self.id,
            replaces: self.replace,
            accepts_gaps: self.force,
            replication_factor: self.replication_factor.unwrap_or(0),
            store_wait: self.store.wait(),
            notify: Some(output::note),
        };
        let mut notes = Vec::new();
        let source = match &self.from {
            Some(dir) => {
                Source::backup(
                    open_files(dir, &self.store, &self.identity).await?,
                    self.backup,
                    inventory,
                    &options,
                    &mut notes,
                )
                .await?
            }
            None => Source::set_aside(inventory, &options, &mut notes)?,
        };
        notes.iter().for_each(|note| output::note(note));
        Ok(Plan::new(admin, inventory, source, options).await?)
    }
}

async fn note_replacement(admin: &Admin, name: &str, Replaced { amount, is_joined }: Replaced) {
    let records = amount.describe(time::now_ms());
    output::note(&match (amount.records, is_joined) {
        (0, _) => format!("the present topic {name} is empty, and makes way"),
        (_, true) => format!("the present topic {name} has {records}, which stay at their offsets"),
        (_, false) => format!(
            "warning: this deletes the present topic {name} with its {records} and the positions of its groups; {}",
            way_back(admin, &[name.to_owned()], &format!("{name} --as NAME")).await
        ),
    });
}

/// Warns of restored records that are older than the topic's retention.
async fn check_retention(admin: &Admin, name: &String, plan: &Plan, undo_ms: i64) -> Result<(), Failure> {
    let topics = std::slice::from_ref(name);
    if let Source::Backup(_, manifest) = &plan.source
        && plan.notes.iter().any(|note| note == UNKNOWN_DEFAULTS)
    {
        deletion::keep_unexplained_history(admin, topics, manifest.time_ms).await?;
    }
    // The restore is complete even if the caller may not read the settings.
    let effect = Effect::of_retention(admin, topics, time::now_ms()).await.unwrap_or_default();
    deletion::warn(&effect);
    if effect.expired.records > 0 {
        output::note(&format!(
            "nothing in it expires by age for {}; to keep these records, run `tidemark topic config set {name} retention.ms=-1`",
            rough_span(undo_ms)
        ));
    }
    Ok(())
}
