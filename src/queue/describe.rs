//! `tidemark queue describe`.

use std::io::Write;

use clap::Args;
use serde_json::{Value, json};
use tidemark_client::{Admin, KafkaError};
use tidemark_operations::group::queue::{QueueState, receiver};

use super::settings::{Settings, span};
use crate::{connect::Bootstrap, failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark queue describe workers
  tidemark queue describe workers --json

WAITING records wait for a worker or for their key, IN PROGRESS ones are locked, and DELAYED ones wait for a time. DEAD records \
were rejected, have used up their attempts or have expired, and nobody has dealt with them. REMOVED records left the log \
while they were unfinished. OLDEST is the age of the first unfinished record. The members include the receivers of AMQP and \
STOMP, which a second table lists. The exit code is 1 if a partition's leader does \
not answer.

With --json, one line with the sums. Each of `partitions` has the same counts:
  {\"group\":\"workers\",\"members\":2,\"waiting\":40,\"in_progress\":8,\"delayed\":1,\"dead\":3,\"accepted\":900,\"rejected\":1,\"exhausted\":2,\"expired\":0,\"removed\":0,\"skipped\":0,\"redriven\":0,\"unwritten_dead_letters\":0,\"oldest_age_ms\":5200,\"problems\":[],\"settings\":{},\"receivers\":[],\"partitions\":[{\"topic\":\"jobs\",\"partition\":0,\"start_offset\":890,\"end_offset\":952}]}";

/// Shows how many records of a queue are waiting, in progress, delayed and dead
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Describe {
    /// Name of the share group
    group: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// Returns the number of members, or `None` if there is no such group. Fails for a group of another type.
pub(super) async fn members(admin: &Admin, group: &str) -> Result<Option<usize>, Failure> {
    match admin.describe_groups(&[group]).await.pop().map(|(_, described)| described) {
        Some(Ok(described)) if described.protocol_type == "share" => Ok(Some(described.members.len())),
        Some(Ok(_)) => Err(Failure::new(format!("{group} is a consumer group, not a queue"))
            .next(format!("`tidemark group describe {group}` shows it"))),
        Some(Err(error)) if error.kafka_error().is_none_or(|error| error.code != KafkaError::GROUP_ID_NOT_FOUND) => {
            Err(error.into())
        }
        _ => Ok(None),
    }
}

pub(super) fn missing(group: &str) -> Failure {
    Failure::new(format!("there is no queue named {group}")).next(match group {
        "DLQ" | "ActiveMQ.DLQ" | "ExpiryQueue" => {
            "dead records stay in their own queue; `tidemark queue list` counts them"
        }
        _ => "`tidemark queue list` shows them; a queue's first worker or sender creates it",
    })
}

impl Describe {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (client, group) = (self.bootstrap.client().await?, &self.group);
        let admin = client.admin();
        // The settings need a permission of their own.
        let (members, settings) = (members(&admin, group).await?, Settings::read(&admin, group).await);
        if members.is_none() && !settings.as_ref().is_ok_and(Settings::has_own) {
            return Err(missing(group));
        } else if members.is_none() {
            output::note(&format!("queue {group} has only settings so far; its first worker creates it"));
        }
        let state = QueueState::query(&client, group).await?;
        let (survey, silent) = admin.survey_queues(Some(group)).await?;
        silent
            .iter()
            .for_each(|id| output::note(&format!("broker {id} does not answer, so its receivers are missing")));
        let receivers = Vec::from_iter(survey.receivers.iter().map(receiver));
        let members = members.unwrap_or(0) + receivers.len();
        let (mut all, rows) = (state.sums(json!({"group": group, "members": members})), state.rows());
        if self.json {
            (all["problems"], all["settings"]) =
                (state.problems.into(), settings.map(|settings| settings.to_json()).unwrap_or_default());
            all["partitions"] = rows.into();
            all["receivers"] = receivers.into();
            output::print_line(&all.to_string())?;
        } else {
            let settings = settings
                .map_or_else(|error| format!("the settings cannot be read ({error})"), |settings| settings.to_text());
            output::print_line(&format!("queue {group}: members {}; {settings}", all["members"]))?;
            print(&all, rows, &state.problems)?;
            let row = |one: Value| {
                let cells =
                    ["client_id", "principal", "host", "topic", "selector"].map(|name| output::cell(&one[name]));
                (one, cells.map(|cell| if cell.is_empty() { "-".to_owned() } else { cell }))
            };
            output::list(false, ["RECEIVER", "USER", "HOST", "TOPIC", "SELECTOR"], receivers.into_iter().map(row))?;
        }
        if state.is_incomplete {
            return Err(Failure::new(format!("the counts of queue {group} are incomplete"))
                .next("`tidemark cluster status` shows the brokers"));
        }
        Ok(())
    }
}

/// Returns a table with these counts, and with the age of the oldest record.
pub(super) fn cells(columns: &[&str], rows: &[Value]) -> Vec<Vec<String>> {
    let heads = columns.iter().chain(&["oldest"]).map(|name| name.to_uppercase().replace('_', " ")).collect();
    let rows = rows.iter().map(|row| {
        let cells = columns.iter().map(|name| row[name].as_str().map_or_else(|| row[name].to_string(), str::to_owned));
        cells.chain([row["oldest_age_ms"].as_i64().map_or("-".to_owned(), |ms| span(ms / 1000 * 1000))]).collect()
    });
    std::iter::once(heads).chain(rows).collect()
}

fn print(all: &Value, mut partitions: Vec<Value>, problems: &[String]) -> std::io::Result<()> {
    const COLUMNS: [&str; 8] =
        ["topic", "partition", "waiting", "in_progress", "delayed", "dead", "removed", "accepted"];
    if partitions.is_empty() && problems.is_empty() {
        return output::print_line("the queue has read no topic yet, or none that you may describe");
    }
    if partitions.len() > 1 {
        let mut sums = all.clone();
        (sums["topic"], sums["partition"]) = ("(all)".into(), "-".into());
        partitions.push(sums);
    }
    let mut out = output::stdout();
    output::table(&mut out, &cells(&COLUMNS, &partitions))?;
    if all["dead"] != 0 || all["redriven"] != 0 {
        writeln!(
            out,
            "{} rejected, {} exhausted their attempts, {} expired; {} of these redriven or dealt with",
            all["rejected"], all["exhausted"], all["expired"], all["redriven"]
        )?;
    }
    problems.iter().try_for_each(|problem| writeln!(out, "{problem}"))?;
    out.flush()
}
