//! `tidemark cluster upgrade`: raises the feature level `tidemark.version`.

use std::io::Write;

use clap::Args;
use serde_json::json;
use tidemark_client::{
    Admin, ClientError,
    admin::{BrokerDescription, BrokerRelease},
    wire::{
        broker::kind::UNSAFE_SETTING,
        broker_files::{FIRST_LEVEL, UPGRADE_DANGER},
    },
};
use tidemark_operations::health::Descriptions;
use tidemark_server::metadata::TIDEMARK_VERSION;

use super::target::Target;
use crate::{
    failure::Failure,
    output::{self, table},
};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster upgrade --dry-run     shows the release of each broker, and whether the level can rise
  tidemark cluster upgrade             raises the level

With --json, one line; `level` is the level afterwards, and `level_max` the highest that any broker supports:
  {\"level_before\":0,\"level\":1,\"level_max\":1,\"brokers\":[{\"broker\":1,\"release\":\"0.1.1\",\"level_min\":0,\"level_max\":1}]}";

/// Lets the brokers use the formats of their release, after which there is no rollback
///
/// A broker with a new release keeps to the formats of the cluster's level of the feature tidemark.version, so it can
/// return to the old release with a restart. This command raises the level to that of the newest release in the cluster.
/// It fails unless every registered broker supports that level, including the stopped ones. A single broker needs the
/// command, too.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Upgrade {
    /// Only show the releases and check that the level can rise
    #[arg(long, alias = "check")]
    dry_run: bool,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Upgrade {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.target.client().await?.admin();
        let brokers = admin.describe_cluster().await?.brokers;
        let descriptions = Descriptions::query(&admin, &brokers).await;
        let Some(BrokerDescription { level: before, releases, .. }) = descriptions.newest() else {
            return Err(not_described(descriptions));
        };
        let level_max = releases.iter().map(|broker| broker.level_max).fold(*before, i16::max);
        let mut outcome = Ok(());
        if level_max > *before {
            outcome = check_releases(releases, level_max).and_then(|()| check_settings(&descriptions));
            if outcome.is_ok() {
                outcome = check_absent(&admin, &descriptions, releases, *before).await;
            }
        }
        let raises = level_max > *before && outcome.is_ok() && !self.dry_run;
        if raises {
            admin.raise_feature_level(TIDEMARK_VERSION, level_max).await?;
        }
        let (level, mut out) = (if raises { level_max } else { *before }, output::stdout());
        if self.json {
            let broker = |BrokerRelease { broker_id, release, level_min, level_max }: &BrokerRelease| json!({ "broker": broker_id, "release": release, "level_min": level_min, "level_max": level_max });
            let brokers: Vec<_> = releases.iter().map(broker).collect();
            let line = json!({ "level_before": before, "level": level, "level_max": level_max, "brokers": brokers });
            writeln!(out, "{line}")?;
        } else {
            let row = |BrokerRelease { broker_id, release, level_min, level_max }: &BrokerRelease| {
                vec![broker_id.to_string(), release.clone(), format!("{level_min} to {level_max}")]
            };
            let heads = ["BROKER", "RELEASE", "LEVELS"].map(str::to_owned).to_vec();
            table(&mut out, &[heads].into_iter().chain(releases.iter().map(row)).collect::<Vec<_>>())?;
            match outcome {
                _ if raises => writeln!(out, "the level rose from {before} to {level}; older releases cannot return")?,
                _ if level == level_max => writeln!(out, "the level is {level}, the highest that the brokers support")?,
                Ok(()) => writeln!(out, "the level is {level}; `tidemark cluster upgrade` raises it to {level_max}")?,
                Err(_) => writeln!(out, "the level stays at {level}")?,
            }
        }
        out.flush()?;
        outcome
    }
}

fn not_described(descriptions: Descriptions) -> Failure {
    let mut errors = descriptions.0.into_values().filter_map(Result::err).peekable();
    if errors.peek().is_none() {
        return Failure::new("no broker answered in time").next("`tidemark cluster status` shows the brokers");
    }
    errors.find(|error| !matches!(error, ClientError::UnsupportedVersion { .. })).map_or_else(
        || {
            Failure::new("no running broker knows the feature tidemark.version")
                .next("restart the brokers with a newer release of Tidemark first, one at a time")
        },
        Failure::from,
    )
}

fn check_releases(releases: &[BrokerRelease], level: i16) -> Result<(), Failure> {
    let Some(BrokerRelease { broker_id, release, .. }) = releases.iter().find(|broker| broker.level_max < level) else {
        return Ok(());
    };
    Err(Failure::new(format!("broker {broker_id} last ran release {release}, which does not support level {level}"))
        .next(format!("start it with the new release, or remove it with `tidemark cluster remove {broker_id}`")))
}

/// A broker with a setting that is unsafe to ignore starts only at level 0, so the upgrade would end it at its next
/// restart. An upgrade must not shorten a retention either.
fn check_settings(descriptions: &Descriptions) -> Result<(), Failure> {
    if let Some((id, problem)) = descriptions.problems().find(|(_, problem)| problem.kind == UNSAFE_SETTING) {
        return Err(Failure::new(format!("broker {id} would not start at the new level: {}", problem.message))
            .next("correct its settings, restart it, and run this command again"));
    }
    if let Some((_, problem)) = descriptions.problems().find(|(_, problem)| problem.message.ends_with(UPGRADE_DANGER)) {
        return Err(Failure::new(format!("the new level would delete records: {}", problem.message))
            .next("correct the files or use `tidemark cluster config set`, and run this command again"));
    }
    Ok(())
}

/// Nobody knows the file of a stopped broker, so it may keep more than the others.
async fn check_absent(
    admin: &Admin,
    descriptions: &Descriptions,
    releases: &[BrokerRelease],
    level: i16,
) -> Result<(), Failure> {
    let ids = releases.iter().map(|broker| broker.broker_id);
    let absent = Vec::from_iter(ids.filter(|id| !descriptions.0.get(id).is_some_and(Result::is_ok)));
    if let Some(id) = absent.first().filter(|_| level < FIRST_LEVEL)
        && descriptions.upgrade_endangers(admin, &absent).await
    {
        return Err(Failure::new(format!(
            "broker {id} does not answer, and at the new level it may follow the others and keep less"
        ))
        .next("start it or choose a value with `tidemark cluster config set`, and run this command again"));
    }
    for id in absent {
        output::note(&format!("warning: broker {id} does not answer, so its settings were not checked"));
    }
    Ok(())
}
