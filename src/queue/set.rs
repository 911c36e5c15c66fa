//! `tidemark queue set`.

use std::{collections::BTreeSet, time::Duration};

use clap::{Args, Command};
use serde_json::json;
use tidemark_assembly::dead_letters::prepare_dead_letters;
use tidemark_client::{
    Admin, ClientError,
    admin::{ConfigChange, ConfigOp},
    wire::{
        queue::{DEAD_LETTER_TOPIC, ORDERED_KEYS},
        queue_admin::{HOLD, TOPICS, items},
    },
};
use tidemark_operations::group::queue::topics;

use super::{
    describe::members,
    settings::{AGE_MAX, ATTEMPTS, DELAY, DELAY_MAX, LOCK, MULTIPLIER, Settings},
};
use crate::{connect::Bootstrap, failure::Failure, output, time};

const IN_PROGRESS: &str = "share.partition.max.record.locks";

const EXAMPLES: &str = "\
Examples:
  tidemark queue set workers --retry-delay 1s --max-attempts 5 --dead-letters dlq.jobs
  tidemark queue set workers --from earliest        Kafka's share consumers also get the records that exist already
  tidemark queue set workers --max-age 1d           older records expire instead of being delivered
  tidemark queue set workers --ordered-keys         each key has one record in progress at a time
  tidemark queue set workers --hold                 retention spares the records that the queue has not finished
  tidemark queue set workers --dead-letters none    dead records are only counted, and the check ignores them

A queue is a share group, and it need not exist yet. Changes apply to running workers. --dead-letters creates its topic, \
with up to three replicas and no limit on retention, and makes each letter a full copy of its record.

With --json, one line with the group's settings:
  {\"group\":\"workers\",\"settings\":{\"share.delivery.count.limit\":\"5\",\"errors.deadletterqueue.topic.name\":\"dlq.jobs\"}}";

/// Changes the attempts, delays, dead letters and hold of a queue
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Set {
    /// Name of the share group
    group: String,
    #[command(flatten)]
    options: QueueOptions,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

// A document for `edge apply` has the same options as its keys.
#[derive(Debug, Clone, Args)]
pub(crate) struct QueueOptions {
    /// How often a record is delivered at most
    #[arg(long, value_name = "N")]
    max_attempts: Option<u32>,
    /// How long a record waits after its first failed attempt; 0s turns delays off
    #[arg(long, value_name = "SPAN", value_parser = time::span)]
    retry_delay: Option<Duration>,
    /// The factor by which the delay grows with each attempt
    #[arg(long, value_name = "FACTOR")]
    retry_multiplier: Option<String>,
    /// The value up to which the delay grows
    #[arg(long, value_name = "SPAN", value_parser = time::span)]
    max_retry_delay: Option<Duration>,
    /// The topic for rejected, exhausted and expired records, or none
    #[arg(long, value_name = "TOPIC")]
    dead_letters: Option<String>,
    /// The age at which a record expires, or none
    #[arg(long, value_name = "SPAN", value_parser = age_max)]
    max_age: Option<String>,
    /// How long a worker may take for a record
    #[arg(long, value_name = "SPAN", value_parser = time::span)]
    lock: Option<Duration>,
    /// How many records of a partition may be in progress or delayed
    #[arg(long, value_name = "N")]
    max_in_progress: Option<u32>,
    /// Where the queue begins in a topic that it has not read: earliest, latest, or a time ago such as 1h
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, value_parser = start)]
    from: Option<String>,
    /// Whether records of open and aborted transactions are delivered
    #[arg(long, value_name = "LEVEL", value_parser = ["read_committed", "read_uncommitted"])]
    isolation: Option<String>,
    /// Whether a record waits until the earlier ones with its key are finished
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    ordered_keys: Option<bool>,
    /// Whether retention spares unfinished records. At the topic's tidemark.hold.bytes, release lets the oldest go, and refuse
    /// makes producers wait
    #[arg(long, value_name = "MODE", num_args = 0..=1, default_missing_value = "release", value_parser = ["off", "release", "refuse"])]
    hold: Option<String>,
    /// The topics of the hold, separated by commas [default: those that the queue has read]
    #[arg(long, value_name = "TOPICS")]
    topics: Option<String>,
}

fn age_max(text: &str) -> Result<String, String> {
    match text {
        "none" => Ok("-1".to_owned()),
        _ if time::span(text)?.is_zero() => Err("every record would expire at once; none turns expiry off".to_owned()),
        _ => Ok(time::span(text)?.as_millis().to_string()),
    }
}

fn start(text: &str) -> Result<String, String> {
    match text {
        "earliest" | "latest" => Ok(text.to_owned()),
        _ => Ok(format!("by_duration:PT{}S", time::span(text.trim_start_matches('-'))?.as_secs_f64())),
    }
}

fn change(name: &str, value: String) -> ConfigChange {
    ConfigChange { name: name.to_owned(), op: ConfigOp::Set(value) }
}

impl QueueOptions {
    pub fn names() -> Vec<String> {
        Self::augment_args(Command::new(""))
            .get_arguments()
            .filter_map(|option| Some(option.get_long()?.to_owned()))
            .collect()
    }

    pub fn parse_one(name: &str, value: &str) -> Result<Self, String> {
        crate::table_options::parse([format!("--{name}={value}")])
    }

    /// Returns the keys and the values of the group's settings.
    pub fn settings(self) -> Vec<(&'static str, String)> {
        let ms = |span: Option<Duration>| span.map(|span| span.as_millis().to_string());
        let letters = self.dead_letters.as_deref().map(|topic| if topic == "none" { "" } else { topic });
        let target = letters.filter(|topic| !topic.is_empty());
        let values = [
            (ATTEMPTS, self.max_attempts.map(|count| count.to_string())),
            (DELAY, ms(self.retry_delay)),
            (MULTIPLIER, self.retry_multiplier),
            (DELAY_MAX, ms(self.max_retry_delay)),
            (DEAD_LETTER_TOPIC, letters.map(str::to_owned)),
            ("errors.deadletterqueue.copy.record.enable", target.map(|_| "true".to_owned())),
            (AGE_MAX, self.max_age),
            (LOCK, ms(self.lock)),
            (IN_PROGRESS, self.max_in_progress.map(|count| count.to_string())),
            ("share.auto.offset.reset", self.from),
            ("share.isolation.level", self.isolation),
            (ORDERED_KEYS, self.ordered_keys.map(|is_on| is_on.to_string())),
            (HOLD, self.hold),
            (TOPICS, self.topics),
        ];
        values.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }
}

impl Set {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (group, settings) = (&self.group, self.options.clone().settings());
        let target = settings
            .iter()
            .find(|(name, topic)| *name == DEAD_LETTER_TOPIC && !topic.is_empty())
            .map(|(_, topic)| topic);
        let mut changes: Vec<_> = settings.iter().map(|(name, value)| change(name, value.clone())).collect();
        if changes.is_empty() {
            return Err(Failure::new("no setting is given").next("`tidemark queue set --help` lists them"));
        }
        let admin = self.bootstrap.client().await?.admin();
        if members(&admin, group).await?.is_some() && self.options.from.is_some() {
            output::note("--from does not move the queue in the topics that it has read; `tidemark group reset` does");
        }
        if self.options.hold.as_ref().is_some_and(|hold| hold != "off") && self.options.topics.is_none() {
            changes.push(change(TOPICS, held_topics(&admin, group).await?));
        }
        if let Some(topic) = target {
            admin.alter_group_configs(group, &changes, true).await.map_err(explain)?;
            prepare_dead_letters(&admin, topic).await?.iter().for_each(|note| output::note(note));
        }
        admin.alter_group_configs(group, &changes, false).await.map_err(explain)?;
        let settings = Settings::read(&admin, group).await?;
        Ok(output::result(
            self.json,
            &json!({"group": group, "settings": settings.to_json()}),
            &format!("queue {group}: {}", settings.to_text()),
        )?)
    }
}

/// Returns the topics that a queue is stored for or has read.
async fn held_topics(admin: &Admin, group: &str) -> Result<String, Failure> {
    let settings = Settings::read(admin, group).await?;
    let mut all = BTreeSet::from_iter(items(settings.text(TOPICS)).map(str::to_owned));
    if members(admin, group).await?.is_some() {
        all.extend(topics(admin, group).await?);
    }
    if all.is_empty() {
        return Err(Failure::new(format!("queue {group} has read no topic yet")).next("name its topics with --topics"));
    }
    Ok(Vec::from_iter(all).join(","))
}

/// Names the broker's settings that have refused a value.
fn explain(error: ClientError) -> Failure {
    let key = [ATTEMPTS, LOCK, IN_PROGRESS].into_iter().find(|key| error.to_string().contains(key));
    match key.and_then(|key| key.strip_prefix("share.")) {
        Some(name) => Failure::new(error)
            .next(format!("the broker's settings group.share.min.{name} and group.share.max.{name} are the bounds")),
        None => error.into(),
    }
}
