//! The subcommands of `tidemark route`.

use clap::{Args, Subcommand};
use serde_json::json;
use tidemark_client::ClientError;

use super::{add::Add, list::List};
use crate::{
    connect::{self, Bootstrap},
    failure::Failure,
    output,
};

const REMOVE_EXAMPLES: &str = "\
Examples:
  tidemark route remove hot

The records that the route has copied stay. With --json:
  {\"route\":\"hot\",\"removed\":true}";

#[derive(Debug, Subcommand)]
pub(crate) enum RouteCommand {
    Add(Box<Add>),
    List(List),
    Remove(Remove),
}

/// Removes a route
#[derive(Debug, Args)]
#[command(after_help = REMOVE_EXAMPLES, alias = "delete")]
pub(crate) struct Remove {
    /// The name of the route
    name: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl RouteCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Add(add) => connect::run(add.run()),
            Self::List(list) => connect::run(list.run()),
            Self::Remove(remove) => connect::run(remove.run()),
        }
    }
}

impl Remove {
    async fn run(self) -> Result<(), Failure> {
        self.bootstrap.client().await?.admin().remove_route(&self.name).await.map_err(failed)?;
        let object = json!({ "route": self.name, "removed": true });
        Ok(output::result(self.json, &object, &format!("route {} removed", self.name))?)
    }
}

pub(super) fn failed(error: ClientError) -> Failure {
    match error {
        ClientError::UnsupportedVersion { address, .. } => Failure::new(format!("the broker {address} has no routes"))
            .next("routes need Tidemark 0.1.1; `tidemark mirror run --where` filters between any two clusters"),
        error => error.into(),
    }
}
