//! `tidemark cluster config`: the defaults that all brokers share.

use std::{collections::BTreeMap, io::Write};

use clap::{Args, Subcommand};
use serde_json::json;
use tidemark_client::{
    Admin,
    admin::{ConfigChange, ConfigEntry, ConfigOp, ConfigResource, ConfigSource},
    wire::{
        amount::rough_span,
        lifetime::{RULES, Rule, UNDO_MS},
        own_topics::is_state,
    },
};
use tidemark_operations::{
    backup::one_topic::Inventory,
    deletion::{Effect, Limits, settings_of},
    only,
};
use tidemark_server::metadata::{broker_config::broker_setting, topic_config::topic_key};

use super::target::Target;
use crate::{deletion, failure::Failure, key_value::key_value, output, time, topic::setting};

const EXAMPLES: &str = r#"Examples:
  tidemark cluster config                               the defaults that decide how long records are kept
  tidemark cluster config get retention.ms
  tidemark cluster config set retention.ms=30d
  tidemark cluster config unset retention.ms

With --json, a line per setting:
  {"name":"log.retention.ms","value":"2592000000","source":"cluster"}"#;
const SET_EXAMPLES: &str = "\
Examples:
  tidemark cluster config set retention.ms=30d --dry-run     counts the records that this would delete
  tidemark cluster config set retention.ms=forever retention.bytes=500GB

The value overrides the files of all brokers, and a topic's own setting overrides it.

With --json, a line per setting:
  {\"name\":\"log.retention.ms\",\"value\":\"2592000000\",\"source\":\"cluster\"}";
const UNSET_EXAMPLES: &str = "\
Examples:
  tidemark cluster config unset retention.ms

The value from the brokers' files applies again, or the one that the cluster has kept from former files or from a backup. \
Only another value replaces a kept one.

With --json, a line per setting:
  {\"name\":\"log.retention.ms\",\"value\":\"604800000\",\"source\":\"default\"}";

/// Shows and changes the defaults of the whole cluster
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub(crate) struct Config {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, Args)]
struct Common {
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
struct Change {
    /// Only validate the request, and count the records that it would delete
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Shows the defaults, and where each comes from
    #[command(after_help = EXAMPLES)]
    Get {
        /// The keys of a broker or of a topic [default: those that keep records, and all that are set for the cluster]
        #[arg(value_name = "KEY", value_parser = broker_key)]
        keys: Vec<String>,
        #[command(flatten)]
        common: Common,
    },
    /// Sets defaults for all brokers, without a restart
    #[command(after_help = SET_EXAMPLES)]
    Set {
        /// The keys of a broker or of a topic, with values such as 30d, 20GB or forever
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = broker_setting_with_value)]
        settings: Vec<(String, String)>,
        #[command(flatten)]
        change: Change,
    },
    /// Removes defaults that were set for the cluster
    #[command(after_help = UNSET_EXAMPLES)]
    Unset {
        /// The keys of a broker or of a topic
        #[arg(required = true, value_name = "KEY", value_parser = broker_key)]
        keys: Vec<String>,
        #[command(flatten)]
        change: Change,
    },
}

/// A broker would store an unknown key, which has no effect.
fn broker_key(key: &str) -> Result<String, String> {
    if ["log.retention.hours", "log.retention.minutes"].contains(&key) {
        return Err("use retention.ms, which takes durations such as 36h or 30d".to_owned());
    }
    let known = topic_key(key).and_then(|known| known.broker_key).or_else(|| broker_setting(key).map(|_| key));
    known
        .map(str::to_owned)
        .ok_or_else(|| format!("the cluster has no default {key}; `tidemark cluster config` lists the main ones"))
}

fn broker_setting_with_value(text: &str) -> Result<(String, String), String> {
    let (key, value) = key_value(text)?;
    setting(&format!("{}={value}", broker_key(&key)?))
}

impl Config {
    pub(super) async fn run(self) -> Result<(), Failure> {
        match self.command.unwrap_or(Command::Get { keys: Vec::new(), common: self.common }) {
            Command::Get { keys, common } => show(&common.target.client().await?.admin(), &keys, common.json).await,
            Command::Set { settings, change } => {
                change
                    .apply(
                        settings
                            .into_iter()
                            .map(|(name, value)| ConfigChange { name, op: ConfigOp::Set(value) })
                            .collect(),
                    )
                    .await
            }
            Command::Unset { keys, change } => {
                change.apply(keys.into_iter().map(|name| ConfigChange { name, op: ConfigOp::Delete }).collect()).await
            }
        }
    }
}

/// Returns a broker with its settings. The controller is the first to have a change.
async fn describe(admin: &Admin) -> Result<(i32, BTreeMap<String, ConfigEntry>), Failure> {
    let cluster = admin.describe_cluster().await?;
    let broker = cluster
        .brokers
        .iter()
        .map(|broker| broker.id)
        .max_by_key(|id| Some(*id) == cluster.controller_id)
        .unwrap_or_default();
    let entries = only(admin.describe_configs(&[ConfigResource::Broker(Some(broker))]).await?)?;
    Ok((broker, entries.into_iter().map(|entry| (entry.name.clone(), entry)).collect()))
}

async fn show(admin: &Admin, keys: &[String], as_json: bool) -> Result<(), Failure> {
    let (broker, entries) = describe(admin).await?;
    let is_replicated = admin.undo_ms().await?.is_some();
    let kept = admin.kept_defaults().await?;
    let is_shown = |entry: &&ConfigEntry| match keys {
        [] => Rule::find(&entry.name).is_some() || entry.source == ConfigSource::DynamicDefaultBroker,
        _ => keys.contains(&entry.name),
    };
    let mut rows = Vec::new();
    for entry in entries.values().filter(is_shown) {
        let rule = Rule::find(&entry.name);
        let value = entry.value.as_deref().or(rule.map(|rule| rule.built_in));
        let (source, explanation) = match entry.source {
            ConfigSource::DynamicDefaultBroker => ("cluster", "set for the cluster".to_owned()),
            ConfigSource::StaticBroker if kept.contains(&entry.name) => {
                ("kept", "kept from former files or from a backup".to_owned())
            }
            ConfigSource::StaticBroker if is_replicated && rule.is_some() => {
                ("files", "from the brokers' files".to_owned())
            }
            ConfigSource::StaticBroker => ("broker", format!("from the file of broker {broker}")),
            ConfigSource::Default => ("default", "built in".to_owned()),
            _ => ("broker", format!("set for broker {broker}")),
        };
        let meaning = match value.and_then(|value| value.parse::<i64>().ok()) {
            Some(-1) => "no limit".to_owned(),
            Some(ms @ 1..) if entry.name.ends_with(".ms") => rough_span(ms),
            _ => String::new(),
        };
        match as_json {
            true => output::print_line(&json!({"name": entry.name, "value": value, "source": source}).to_string())?,
            false => rows.push(vec![
                format!("{}={}", entry.name, value.unwrap_or_default()),
                meaning,
                format!("({explanation}{})", if entry.read_only { "; only files can set it" } else { "" }),
            ]),
        }
    }
    let mut out = output::stdout();
    output::table(&mut out, &rows)?;
    Ok(out.flush()?)
}

impl Change {
    async fn apply(&self, changes: Vec<ConfigChange>) -> Result<(), Failure> {
        let admin = self.common.target.client().await?.admin();
        let resource = ConfigResource::Broker(None);
        admin.alter_configs(&resource, &changes, true).await?;
        let effect = effect(&admin, &changes).await?;
        warn_of_shorter_undo(&admin, &changes).await?;
        let keys = Vec::from_iter(changes.iter().map(|change| change.name.clone()));
        if self.dry_run {
            deletion::warn_with_way_back(&effect, &admin).await;
            let object = json!({"names": keys, "altered": false, "expired_records": effect.expired.records});
            return Ok(output::result(
                self.common.json,
                &object,
                "these settings are valid, and --dry-run has changed nothing",
            )?);
        }
        admin.alter_configs(&resource, &changes, false).await?;
        deletion::warn_with_way_back(&effect, &admin).await;
        show(&admin, &keys, self.common.json).await
    }
}

/// Returns the value that a rule has after the changes, if they touch it.
async fn new_value(admin: &Admin, rule: &Rule, changes: &[ConfigChange]) -> Result<Option<String>, Failure> {
    let value = match changes.iter().find(|change| change.name == rule.key).map(|change| &change.op) {
        None => return Ok(None),
        Some(ConfigOp::Set(value)) => Some(value.clone()),
        Some(_) => admin.describe_static_configs(describe(admin).await?.0).await?.remove(rule.key).flatten(),
    };
    Ok(Some(value.unwrap_or_else(|| rule.built_in.to_owned())))
}

async fn warn_of_shorter_undo(admin: &Admin, changes: &[ConfigChange]) -> Result<(), Failure> {
    let Some(Ok(undo_ms)) = new_value(admin, &UNDO_MS, changes).await?.map(|ms| ms.parse::<i64>()) else {
        return Ok(());
    };
    let inventory = Inventory::query(admin, None).await.unwrap_or_default();
    let due_ms = time::now_ms().saturating_sub(undo_ms);
    let ended =
        inventory.topics.values().filter(|one| undo_ms < inventory.undo_ms && one.first_removal_ms() <= Some(due_ms));
    deletion::warn_of_set_aside("the shorter tidemark.undo.ms", ended);
    Ok(())
}

/// Counts what the changes delete in the topics that have no value of their own.
async fn effect(admin: &Admin, changes: &[ConfigChange]) -> Result<Effect, Failure> {
    let mut defaults = BTreeMap::new();
    for rule in RULES {
        let Some(key) = rule.topic_key.filter(|key| Limits::KEYS.contains(key)) else { continue };
        defaults.extend(new_value(admin, rule, changes).await?.map(|value| (key, value)));
    }
    if defaults.is_empty() {
        return Ok(Effect::default());
    }
    let topics =
        Vec::from_iter(admin.list_topics().await?.into_iter().map(|topic| topic.name).filter(|name| !is_state(name)));
    let mut limits = Vec::new();
    for (topic, mut settings) in settings_of(admin, &topics).await? {
        let former = Limits::of(&settings);
        for entry in settings.iter_mut().filter(|entry| entry.source != ConfigSource::Topic) {
            entry.value = defaults.get(&*entry.name).cloned().or(entry.value.take());
        }
        limits.push((topic, Limits::of(&settings).beyond(former)));
    }
    Ok(Effect::of(admin, limits, time::now_ms()).await)
}
