//! `tidemark topic config`.

use std::io::Write;

use clap::{Args, Subcommand};
use serde_json::json;
use tidemark_client::admin::{ConfigChange, ConfigEntry, ConfigOp, ConfigResource, ConfigSource};
use tidemark_operations::{backup::one_topic::Inventory, deletion::Effect};

use super::{compacted_times, setting};
use crate::{
    connect::Bootstrap,
    deletion,
    failure::Failure,
    output::{self, table},
    time,
};

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    Get(Get),
    Set(Set),
    Unset(Unset),
}

const GET_EXAMPLES: &str = "\
Examples:
  tidemark topic config get sensors                 what was set on the topic
  tidemark topic config get sensors --all           every setting, and where its value comes from
  tidemark topic config get sensors retention.ms

With --json, a line per setting:
  {\"name\":\"retention.ms\",\"value\":\"604800000\",\"source\":\"default\",\"read_only\":false}";

/// Shows the settings of a topic
#[derive(Debug, Args)]
#[command(after_help = GET_EXAMPLES)]
pub(crate) struct Get {
    /// Name of the topic
    topic: String,
    /// The keys to show [default: those that are set on the topic]
    keys: Vec<String>,
    /// Also show inherited and default values
    #[arg(long)]
    all: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

const SET_EXAMPLES: &str = "\
Examples:
  tidemark topic config set sensors retention.ms=1d retention.bytes=20GB
  tidemark topic config set state cleanup.policy=compact,delete segment.ms=60000

With --json, a line per setting:
  {\"topic\":\"sensors\",\"name\":\"retention.ms\",\"value\":\"86400000\"}";

/// Changes settings atomically
#[derive(Debug, Args)]
#[command(after_help = SET_EXAMPLES)]
pub(crate) struct Set {
    /// Name of the topic
    topic: String,
    /// Kafka's keys and their values
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = setting)]
    settings: Vec<(String, String)>,
    #[command(flatten)]
    change: Change,
}

const UNSET_EXAMPLES: &str = "\
Examples:
  tidemark topic config unset sensors retention.ms

With --json, a line per setting:
  {\"topic\":\"sensors\",\"name\":\"retention.ms\",\"value\":null}";

/// Resets settings to their defaults
#[derive(Debug, Args)]
#[command(after_help = UNSET_EXAMPLES)]
pub(crate) struct Unset {
    /// Name of the topic
    topic: String,
    /// Kafka's keys
    #[arg(required = true, value_name = "KEY")]
    keys: Vec<String>,
    #[command(flatten)]
    change: Change,
}

impl ConfigCommand {
    pub(super) async fn run(self) -> Result<(), Failure> {
        match self {
            Self::Get(get) => get.run().await,
            Self::Set(Set { topic, settings, change }) => change.set(&topic, settings).await,
            Self::Unset(Unset { topic, keys, change }) => {
                let changes = keys.into_iter().map(|name| ConfigChange { name, op: ConfigOp::Delete });
                change.apply(&topic, changes.collect()).await
            }
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct Change {
    /// Set nothing aside of what a shorter retention deletes, or has deleted
    #[arg(long)]
    permanently: bool,
    /// Only validate the request, and count the records that it would delete
    #[arg(long)]
    pub dry_run: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub bootstrap: Bootstrap,
}

impl Change {
    pub async fn set(&self, topic: &str, settings: Vec<(String, String)>) -> Result<(), Failure> {
        let changes = settings.into_iter().map(|(name, value)| ConfigChange { name, op: ConfigOp::Set(value) });
        self.apply(topic, changes.collect()).await
    }

    async fn apply(&self, topic: &str, changes: Vec<ConfigChange>) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        let effect = Effect::of_change(&admin, topic, &changes, time::now_ms()).await;
        let mut inventory = Inventory::default();
        if self.permanently {
            inventory = Inventory::query(&admin, Some(vec![topic.to_owned()])).await.unwrap_or_default();
        }
        admin.alter_configs(&ConfigResource::Topic(topic.to_owned()), &changes, self.dry_run).await?;
        if self.permanently && !self.dry_run {
            admin.purge_topic(topic, false).await?;
        }
        if self.permanently {
            deletion::warn(&effect);
            deletion::warn_of_set_aside("--permanently also", inventory.with_predecessors(topic));
        } else {
            deletion::warn_with_way_back(&effect, &admin).await;
        }
        for change in &changes {
            let (value, text) = match &change.op {
                ConfigOp::Set(value) => (Some(value), format!("topic {topic}: {}={value}", change.name)),
                _ => (None, format!("topic {topic}: {} is the default again", change.name)),
            };
            output::result(self.json, &json!({ "topic": topic, "name": change.name, "value": value }), &text)?;
        }
        if self.dry_run {
            output::note("these settings are valid, and --dry-run has changed nothing");
        } else {
            compacted_times::warn(&admin, topic, changes.iter().map(|change| &change.name)).await;
        }
        Ok(())
    }
}

impl Get {
    async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        let described = admin.describe_configs(&[ConfigResource::Topic(self.topic.clone())]).await?;
        let entries = described.into_iter().next().map_or_else(|| Ok(Vec::new()), |(_, entries)| entries)?;
        if let Some(unknown) = self.keys.iter().find(|key| !entries.iter().any(|entry| entry.name == **key)) {
            return Err(Failure::new(format!("topic {} has no setting {unknown}", self.topic))
                .next(format!("`tidemark topic config get {} --all` lists the settings", self.topic)));
        }
        let shown: Vec<_> = entries.iter().filter(|entry| self.shows(entry)).collect();
        if shown.is_empty() && !self.json {
            output::note(&format!("nothing is set on topic {}; --all shows the defaults", self.topic));
        }
        print(&shown, self.json)
    }

    fn shows(&self, entry: &ConfigEntry) -> bool {
        if self.keys.is_empty() {
            self.all || entry.source == ConfigSource::Topic
        } else {
            self.keys.contains(&entry.name)
        }
    }
}

fn print(entries: &[&ConfigEntry], as_json: bool) -> Result<(), Failure> {
    let mut out = output::stdout();
    if as_json {
        for entry in entries {
            let line = json!({ "name": entry.name, "value": entry.value, "source": source(entry.source), "read_only": entry.read_only });
            writeln!(out, "{line}")?;
        }
    } else {
        let row = |entry: &&ConfigEntry| {
            let value = entry.value.as_deref().unwrap_or(if entry.sensitive { "(hidden)" } else { "" });
            vec![format!("{}={value}", entry.name), format!("({})", source(entry.source))]
        };
        table(&mut out, &entries.iter().map(row).collect::<Vec<_>>())?;
    }
    Ok(out.flush()?)
}

fn source(source: ConfigSource) -> &'static str {
    match source {
        ConfigSource::Topic => "topic",
        ConfigSource::DynamicBroker => "broker, while it runs",
        ConfigSource::DynamicDefaultBroker => "all brokers, while they run",
        ConfigSource::StaticBroker => "broker",
        ConfigSource::Default => "default",
        ConfigSource::Other(_) => "elsewhere",
    }
}
