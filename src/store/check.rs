//! `tidemark store check`: tries whether a store works with the given settings.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use tidemark_system::Random;

use super::StoreOptions;
use crate::{failure::Failure, output};

/// A check should report an outage, but Google limits the writes to one name to one a second.
const WAIT: Duration = Duration::from_secs(3);

const EXAMPLES: &str = r#"Examples:
  tidemark store check s3://plant-history/core --s3-region eu-central-1
  tidemark store check s3://lake --s3-endpoint https://storage.example:9000
  tidemark store check gs://plant-history/core
  tidemark store check az://history/core --az-account plant
  tidemark store check file:///mnt/archive

With --json:
  {"url":"s3://plant-history/core","refuses_overwrites":true}"#;

/// Tries every kind of request that brokers, backups and exports send to a store
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Check {
    /// s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///PATH
    url: String,
    /// Accept a store without conditional writes, which can hold tiered records but no recovery points, backups or exports
    #[arg(long)]
    allow_overwrites: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    store: StoreOptions,
}

impl Check {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let store = self.store.open_waiting(&self.url, Some(WAIT))?;
        let (url, checked) = (store.url(), tidemark_store::check(&*store, &Random::os()).await?);
        if !self.allow_overwrites {
            let next =
                "all other requests work, which is enough for tiered records; --allow-overwrites accepts such a store";
            checked.require_conditions(&url).map_err(|error| Failure::new(error).next(next))?;
        }
        let conditions = if checked.refuses_overwrites {
            "and so do conditional writes"
        } else {
            "but conditional writes do not, so it cannot hold backups or exports, and gets no recovery points"
        };
        let text = format!("{url}: writing, reading, listing and deleting work, {conditions}");
        Ok(output::result(self.json, &json!({"url": url, "refuses_overwrites": checked.refuses_overwrites}), &text)?)
    }
}
