//! `tidemark mirror resume`.

use clap::{ArgGroup, Args};
use serde_json::json;
use tidemark_mirror::{Resumption, resume, resume_continuing};
use tidemark_operations::deletion;

use super::options::Target;
use crate::{failure::Failure, output, time};

const EXAMPLES: &str = "\
Examples:
  tidemark mirror resume plant-7.sensors --continue -b core.example:9092
  tidemark mirror resume plant-7.sensors --new-name plant-7.sensors-2 -b core.example:9092
  tidemark mirror resume plant-7.sensors --overwrite -b core.example:9092

A copy stops if its source topic was created again, lost the end of its log, or is on a replaced disk. \
With --continue, the records that the copy lacks follow its old ones; the edge link does that by itself. Otherwise the \
mirror copies the source from its beginning, also in place of a copy that has continued.

With --json, one object:
  {\"topic\":\"plant-7.sensors\",\"copy\":\"plant-7.sensors-2\"}";

/// Mirrors a stopped topic again
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, group = ArgGroup::new("decision").required(true))]
pub(crate) struct Resume {
    /// The stopped copy
    topic: String,
    /// Keep the name and the records of the copy, and append those of the source
    #[arg(long = "continue", group = "decision")]
    continues: bool,
    /// Delete all records of the copy, and keep its name
    #[arg(long, group = "decision")]
    overwrite: bool,
    /// Keep the stopped copy, and mirror to this name from now on
    #[arg(long, value_name = "NAME", group = "decision")]
    new_name: Option<String>,
    #[command(flatten)]
    target: Target,
    /// Print the result as a JSON object
    #[arg(long)]
    json: bool,
}

impl Resume {
    pub(super) async fn run(self) -> Result<(), Failure> {
        if self.continues {
            let text = match resume_continuing(&self.target.client().await?, &self.topic).await? {
                true => format!(
                    "topic {} keeps its records; within a minute, a running mirror aborts its open transactions and appends the source's records",
                    self.topic
                ),
                false => format!("topic {} continues already, so nothing was changed", self.topic),
            };
            return Ok(output::result(self.json, &json!({ "topic": self.topic, "copy": self.topic }), &text)?);
        }
        let resumption = self.new_name.clone().map_or(Resumption::Overwrite, Resumption::NewName);
        let client = self.target.client().await?;
        let content = if self.overwrite {
            Some(deletion::content(&client.admin(), &self.topic, time::now_ms()).await)
        } else {
            None
        };
        resume(&client, &self.topic, &resumption).await?;
        if let Some(content) = content {
            let way_back = deletion::way_back(
                &client.admin(),
                std::slice::from_ref(&self.topic),
                &format!("{} --as NAME", self.topic),
            )
            .await;
            output::note(&format!("the copy had {content}; {way_back}"));
        }
        if !self.json {
            output::note(
                "groups, queues and devices begin anew in the new copy, so they may get records again that they have finished",
            );
        }
        let copy = self.new_name.as_ref().unwrap_or(&self.topic);
        Ok(output::print_line(&match self.json {
            true => json!({ "topic": self.topic, "copy": copy }).to_string(),
            false => format!("topic {copy} is empty and ready; a running mirror starts to fill it within seconds"),
        })?)
    }
}
