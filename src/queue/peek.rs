//! `tidemark queue peek`.

use clap::Args;
use tidemark_operations::group::queue_records::{Shown, letter_topic};

use super::{place::Place, settings::span};
use crate::{connect::Bootstrap, failure::Failure, json, output};

const EXAMPLES: &str = "\
Examples:
  tidemark queue peek workers                    the first records that are not finished
  tidemark queue peek workers --dead -n 100
  tidemark queue peek workers --from 5000 --partition 2 --json

The command changes nothing. ATTEMPTS counts those that have failed, and the table shortens keys and values. A dead record \
that has a dead letter is shown as its letter has it.

With --json, a line per record, which begins as that of `tidemark consume --json` does:
  {\"topic\":\"jobs\",\"partition\":0,\"offset\":7,\"timestamp\":1798761600000,\"time\":\"2027-01-01T00:00:00.000Z\",\
\"key\":null,\"value\":\"photo-1\",\"headers\":[],\"state\":\"exhausted\",\"attempts\":5,\"is_letter\":false}";

const CELL_CHARS_MAX: usize = 60;

/// Lists the unfinished or the dead records of a queue
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Peek {
    #[command(flatten)]
    place: Place,
    /// List the dead records
    #[arg(long)]
    dead: bool,
    /// Begin at this offset
    #[arg(long, value_name = "OFFSET", default_value_t = 0)]
    from: i64,
    /// The most records
    #[arg(long, short = 'n', value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    max: u16,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

fn shortened(bytes: Option<&[u8]>) -> String {
    let text = bytes.map_or("-".into(), String::from_utf8_lossy);
    match text.char_indices().nth(CELL_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.into_owned(),
    }
}

impl Peek {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (client, group) = (self.bootstrap.client().await?, &self.place.group);
        let records = self.place.open(&client).await?;
        let shown = if self.dead {
            let letters = letter_topic(&client.admin().describe_group_configs(group).await?);
            records.dead(letters.as_deref(), self.from, self.max.into()).await?
        } else {
            records.waiting(self.from, self.max.into()).await?
        };
        let now_ms = client.environment().now_ms();
        let row = |one: &Shown| {
            let Shown { topic, partition, record, state, attempts, .. } = one;
            let cells = [
                topic.clone(),
                partition.to_string(),
                record.offset.to_string(),
                (*state).to_owned(),
                attempts.to_string(),
                span((now_ms - record.timestamp_ms).max(0) / 1000 * 1000),
                shortened(record.key.as_deref()),
                shortened(record.value.as_deref()),
            ];
            (one.with_state(serde_json::json!(json::record(topic, *partition, record))), cells)
        };
        let columns = ["TOPIC", "PARTITION", "OFFSET", "STATE", "ATTEMPTS", "AGE", "KEY", "VALUE"];
        output::list(self.json, columns, shown.iter().map(row))?;
        let (count, kind) = (records.count(self.dead), if self.dead { "dead" } else { "unfinished" });
        let rest = count - shown.len() as i64;
        if count == 0 {
            output::note(&format!("queue {group} has no {kind} records"));
        } else if rest > 0 && shown.len() == usize::from(self.max) {
            output::note(&format!("queue {group} has {count} {kind} records; --max and --from show more"));
        } else if rest > 0 && self.dead && self.from == 0 {
            output::note(&format!(
                "{rest} further dead records have left the log, or were only counted; `tidemark queue purge {group} --dead` \
                 gives up all dead records"
            ));
        }
        Ok(())
    }
}
