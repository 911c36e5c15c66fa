//! The subcommands of `tidemark table`.

use clap::{Args, Subcommand};
use serde_json::json;
use tidemark_client::ClientError;
use tidemark_messages::table::{AlterTableRequest, DELETE};
use tidemark_operations::table;

use super::{create::Create, list::List};
use crate::{
    connect::{self, Bootstrap},
    failure::Failure,
    output,
};

const DELETE_EXAMPLES: &str = "\
Examples:
  tidemark table delete sensors

The files stay, and readers can still open their location. `tidemark table create` with that location continues the table.

With --json:
  {\"table\":\"sensors\",\"deleted\":true,\"to\":\"s3://lake/sensors\"}";

#[derive(Debug, Subcommand)]
pub(crate) enum TableCommand {
    Create(Create),
    List(List),
    Delete(Delete),
}

/// Stops writing a table, and removes it from the catalogue
#[derive(Debug, Args)]
#[command(after_help = DELETE_EXAMPLES)]
pub(crate) struct Delete {
    /// The name of the table
    name: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl TableCommand {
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
        let request = AlterTableRequest { action: DELETE, name: self.name.clone(), ..Default::default() };
        let admin = self.bootstrap.client().await?.admin();
        let listed = table::describe(&admin, false).await.into_iter().flatten().find(|table| table.name == self.name);
        let location = table::alter(&admin, &request).await.map_err(failed)?.location;
        if let Some(lag @ 1..) = listed.map(|table| table.lag) {
            output::note(&format!("the table had a lag of {lag}; it gets these records only if you create it again"));
        }
        let object = json!({ "table": self.name, "deleted": true, "to": location });
        Ok(output::result(self.json, &object, &format!("table {} deleted; its files stay in {location}", self.name))?)
    }
}

pub(super) fn failed(error: ClientError) -> Failure {
    match error {
        ClientError::UnsupportedVersion { address, .. } => Failure::new(format!("the broker {address} has no tables"))
            .next("upgrade it; `tidemark export --follow` writes Parquet files from any cluster"),
        error => error.into(),
    }
}
