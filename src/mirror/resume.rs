//! `tidemark mirror resume`.

use clap::{ArgGroup, Args};
use serde_json::json;
use tidemark_mirror::{Resumption, resume};

use super::options::Target;
use crate::{failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark mirror resume plant-7.sensors --new-name plant-7.sensors-2 --to core.example:9092
  tidemark mirror resume plant-7.sensors --overwrite --to core.example:9092

A copy stops if its source topic was created again, lost the end of its log, or is on a replaced disk. \
After this command, the mirror copies the source from its beginning.

With --json, one object:
  {\"topic\":\"plant-7.sensors\",\"copy\":\"plant-7.sensors-2\"}";

/// Mirrors a stopped topic again, into an empty copy
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, group = ArgGroup::new("decision").required(true))]
pub(crate) struct Resume {
    /// The stopped copy
    topic: String,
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
        let resumption = self.new_name.clone().map_or(Resumption::Overwrite, Resumption::NewName);
        resume(&self.target.client().await?, &self.topic, &resumption).await?;
        let copy = self.new_name.as_ref().unwrap_or(&self.topic);
        Ok(output::print_line(&match self.json {
            true => json!({ "topic": self.topic, "copy": copy }).to_string(),
            false => format!("topic {copy} is empty and ready; a running mirror starts to fill it within seconds"),
        })?)
    }
}
