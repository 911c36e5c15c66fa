//! `tidemark queue discard` and `tidemark queue move`, which both take one record out of a queue.

use clap::Args;
use serde_json::json;

use super::place::Place;
use crate::{connect::Bootstrap, failure::Failure, output};

const DISCARD_EXAMPLES: &str = "\
Examples:
  tidemark queue discard workers --offset 7
  tidemark queue discard workers --topic jobs --partition 2 --offset 7

`tidemark queue peek` lists the offsets. The record stays in its topic, and the queue counts it as skipped.

With --json, one line:
  {\"group\":\"workers\",\"offset\":7,\"discarded\":true}";

const MOVE_EXAMPLES: &str = "\
Examples:
  tidemark queue move workers --offset 7 --to jobs.by-hand

The command appends a copy with the current time to the other topic, where all its readers get it, and then deletes the record from the queue. If it is \
interrupted, run it again; the topic gets no second copy. It fails if a worker gets the record between the two steps.

With --json, one line:
  {\"group\":\"workers\",\"offset\":7,\"moved_to\":\"jobs.by-hand\",\"appended\":true}";

#[derive(Debug, Args)]
struct One {
    #[command(flatten)]
    place: Place,
    /// The offset of the record
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..i64::MAX))]
    offset: i64,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// Deletes one waiting or dead record from a queue
#[derive(Debug, Args)]
#[command(after_help = DISCARD_EXAMPLES)]
pub(crate) struct Discard {
    #[command(flatten)]
    one: One,
}

/// Moves one waiting or dead record of a queue to a topic
#[derive(Debug, Args)]
#[command(after_help = MOVE_EXAMPLES)]
pub(crate) struct Move {
    #[command(flatten)]
    one: One,
    /// The topic that gets the record, or a queue that reads only one topic
    #[arg(long, value_name = "TOPIC")]
    to: String,
}

impl Discard {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let One { place, offset, json, bootstrap } = self.one;
        place.open(&bootstrap.client().await?).await?.delete_one(offset).await?;
        let object = json!({"group": place.group, "offset": offset, "discarded": true});
        Ok(output::result(json, &object, &format!("queue {}: offset {offset} discarded", place.group))?)
    }
}

impl Move {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let One { place, offset, json, bootstrap } = self.one;
        let is_appended = place.open(&bootstrap.client().await?).await?.move_one(offset, &self.to).await?;
        if !is_appended {
            output::note(&format!(
                "{} has got this record in an earlier move, so no second copy was appended",
                self.to
            ));
        }
        let object = json!({"group": place.group, "offset": offset, "moved_to": self.to, "appended": is_appended});
        Ok(output::result(json, &object, &format!("queue {}: offset {offset} moved to {}", place.group, self.to))?)
    }
}
