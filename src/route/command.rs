//! The subcommands of `tidemark route`.

use clap::{Args, Subcommand};
use serde_json::json;
use tidemark_client::ClientError;
use tidemark_operations::route;

use super::{create::Create, list::List};
use crate::{
    connect::{self, Bootstrap},
    failure::Failure,
    output, time,
};

const DELETE_EXAMPLES: &str = "\
Examples:
  tidemark route delete hot

The records that the route has copied stay. With --json:
  {\"route\":\"hot\",\"removed\":true}";

#[derive(Debug, Subcommand)]
pub(crate) enum RouteCommand {
    Create(Box<Create>),
    List(List),
    Delete(Delete),
}

/// Deletes a route
#[derive(Debug, Args)]
#[command(after_help = DELETE_EXAMPLES)]
pub(crate) struct Delete {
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
            Self::Create(create) => connect::run(create.run()),
            Self::List(list) => connect::run(list.run()),
            Self::Delete(delete) => connect::run(delete.run()),
        }
    }
}

impl Delete {
    async fn run(self) -> Result<(), Failure> {
        let client = self.bootstrap.client().await?;
        let known = client
            .admin()
            .describe_routes()
            .await
            .into_iter()
            .flatten()
            .find(|route| route.name == self.name)
            .unwrap_or_default();
        client.admin().remove_route(&self.name).await.map_err(failed)?;
        if known.option("window").is_some() {
            let newest_ms = route::newest_row_ms(&client, &known.target).await.ok().flatten();
            let start = match newest_ms.and_then(|ms| route::end_of_window(|name| known.option(name), ms)) {
                Some(ms) => format!("--start {}", time::format(ms)),
                _ => "the same --start as this one".to_owned(),
            };
            output::note(&format!("its open windows got no rows; a route that continues it needs {start}"));
        }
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
