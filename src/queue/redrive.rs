//! `tidemark queue redrive`.

use clap::Args;
use tidemark_client::{
    queue::{Queue, RedriveReport},
    wire::queue::DEAD_LETTER_TOPIC,
};
use tidemark_operations::group::queue::{self, topics};

use super::{
    describe::{members, missing},
    settings::Settings,
};
use crate::{
    connect::Bootstrap,
    failure::Failure,
    output,
    progress::{self, Unit},
};

const EXAMPLES: &str = "\
Examples:
  tidemark queue redrive workers
  tidemark queue redrive workers --topic jobs

The originals of the queue's dead letters get a new set of attempts, at their old offsets, so other groups see no change. If \
an original has left the log, the copy in its letter is appended to the topic instead. The letters stay in their topic, and \
each is redriven only once. The exit code is 1 if a dead record could not be redriven.

With --json, a line per topic:
  {\"topic\":\"jobs\",\"redriven\":3,\"gone\":0,\"postponed\":0,\"without_letter\":0,\"appended\":0}";

/// Delivers the dead records of a queue again
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Redrive {
    /// Name of the share group
    group: String,
    /// Only the records of this topic; may be repeated
    #[arg(long, short, value_name = "TOPIC")]
    topic: Vec<String>,
    /// Read the letters from this topic, such as the copy of the source's letters after a promotion
    #[arg(long, value_name = "TOPIC")]
    dead_letters: Option<String>,
    /// Give up the records whose originals have left the log, so that other consumers do not get them again
    #[arg(long)]
    no_append: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Redrive {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (client, group) = (self.bootstrap.client().await?, &self.group);
        let admin = client.admin();
        members(&admin, group).await?.ok_or_else(|| missing(group))?;
        let (settings, read) = (Settings::read(&admin, group).await?, topics(&admin, group).await?);
        let letters = self.dead_letters.as_deref().unwrap_or_else(|| settings.text(DEAD_LETTER_TOPIC));
        if letters.is_empty() {
            return Err(Failure::new(format!("queue {group} keeps no dead letters, so it has only counted its dead records"))
                .next(format!("`tidemark queue set {group} --dead-letters dlq.NAME` keeps later ones; `tidemark group reset` delivers all records again; after a promotion, --dead-letters TOPIC names the copy of the letters")));
        } else if let Some(other) = self.topic.iter().find(|topic| !read.contains(topic)) {
            return Err(Failure::new(format!("queue {group} has not read topic {other}")));
        }
        let (mut result, mut has_redriven) = (Ok(()), false);
        for topic in if self.topic.is_empty() { &read } else { &self.topic } {
            let bar = progress::bar(output::progress_is_seen(), None, Unit::Records);
            let report =
                Queue::new(client.clone(), group, topic).redrive_with(letters, !self.no_append, &|| bar.inc(1)).await;
            bar.finish_and_clear();
            let report = report?;
            let (line, RedriveReport { redriven, gone, postponed, without_letter, appended, not_appended, .. }) =
                (queue::redriven(topic, &report), report);
            output::result(self.json, &line, &format!("topic {topic}: {redriven} redriven"))?;
            has_redriven |= redriven > 0;
            if appended > 0 {
                output::note(&format!(
                    "topic {topic}: {appended} had left the log and were appended to it, so other consumers get them again too"
                ));
            }
            let refusal = not_appended.map(|cause| format!(" and cannot be appended ({cause})")).unwrap_or_default();
            for (count, why) in [
                (
                    gone,
                    format!("the original has left the log{refusal}; `tidemark consume {letters}` shows the letters"),
                ),
                (
                    postponed,
                    match refusal.is_empty() {
                        true => "the queue is full, or the letter is not written yet; run the command again later"
                            .to_owned(),
                        false => format!(
                            "an original has left the log{refusal}; remove that cause, or give it up with --no-append"
                        ),
                    },
                ),
                (without_letter, format!("the original has left the log, or {letters} has no letter for it")),
            ] {
                if count > 0 {
                    output::note(&format!("topic {topic}: {count} not redriven, because {why}"));
                }
            }
            if gone + postponed + without_letter > 0 {
                result = Err(Failure::already_reported());
            }
        }
        if result.is_ok() && !has_redriven {
            output::note(&format!(
                "queue {group} has no dead records; letters from before its deletion or that of a topic do not count"
            ));
        }
        result
    }
}
