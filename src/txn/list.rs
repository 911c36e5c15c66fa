//! `tidemark txn list`.

use std::{io::Write, time::Duration};

use clap::Args;
use serde_json::json;
use tidemark_client::admin::{TransactionFilter, TransactionListing};

use crate::{
    connect::Bootstrap,
    failure::Failure,
    output::{self, table},
    time,
};

const EXAMPLES: &str = "\
Examples:
  tidemark txn list
  tidemark txn list --state Ongoing --longer-than 5m   transactions that may block consumers
  tidemark txn list --json | jq -r .transactional_id

States: Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort, PrepareEpochFence, Dead. An id \
exists from the start of its producer until it has been unused for transactional.id.expiration.ms, a week by default.

With --json, a line per id:
  {\"transactional_id\":\"billing-1\",\"state\":\"Ongoing\",\"producer_id\":7,\"coordinator\":1}";

/// Lists transactional ids with their states
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct List {
    /// Only transactions in this state; may be repeated
    #[arg(long, value_name = "STATE")]
    state: Vec<String>,
    /// Only transactions that have been open for longer than this
    #[arg(long, value_name = "SPAN", value_parser = time::span)]
    longer_than: Option<Duration>,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl List {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let filter =
            TransactionFilter { states: self.state, longer_than: self.longer_than, ..TransactionFilter::default() };
        let transactions = self.bootstrap.client().await?.admin().list_transactions(&filter).await?;
        let mut out = output::stdout();
        if self.json {
            for TransactionListing { transactional_id, state, producer_id, coordinator } in &transactions {
                let line = json!({
                    "transactional_id": transactional_id,
                    "state": state,
                    "producer_id": producer_id,
                    "coordinator": coordinator,
                });
                writeln!(out, "{line}")?;
            }
        } else if transactions.is_empty() {
            output::note("no transactions");
        } else {
            let mut rows = vec![["TRANSACTIONAL ID", "STATE", "PRODUCER", "COORDINATOR"].map(str::to_owned).to_vec()];
            rows.extend(transactions.into_iter().map(|listed| {
                let (producer, coordinator) = (listed.producer_id.to_string(), listed.coordinator.to_string());
                vec![listed.transactional_id, listed.state, producer, coordinator]
            }));
            table(&mut out, &rows)?;
        }
        Ok(out.flush()?)
    }
}
