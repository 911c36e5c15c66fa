//! `tidemark txn describe`.

use std::io::{self, Write};

use clap::Args;
use serde_json::{Value, json};
use tidemark_client::admin::TransactionDescription;

use crate::{connect::Bootstrap, failure::Failure, output, time};

const EXAMPLES: &str = "\
Examples:
  tidemark txn describe billing-1
  tidemark txn describe billing-1 billing-2 --json

The listed partitions belong to the open transaction, and read_committed consumers wait there until it ends. The \
coordinator aborts a transaction that exceeds its timeout.

With --json, a line per id; `start_time` is in milliseconds since 1970, and null before the first transaction:
  {\"transactional_id\":\"billing-1\",\"state\":\"Ongoing\",\"producer_id\":7,\"producer_epoch\":0,\"coordinator\":1,\"timeout_ms\":60000,\
\"start_time\":1795428000000,\"partitions\":[{\"topic\":\"orders\",\"partition\":0}]}";

/// Shows the state, start time and partitions of transactions
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Describe {
    /// The transactional ids
    #[arg(required = true, value_name = "TRANSACTIONAL_ID")]
    ids: Vec<String>,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Describe {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        let ids: Vec<_> = self.ids.iter().map(String::as_str).collect();
        let (mut out, mut failed) = (output::stdout(), false);
        for (_, described) in admin.describe_transactions(&ids).await {
            match described {
                Ok(transaction) if self.json => writeln!(out, "{}", object(&transaction))?,
                Ok(transaction) => print(&mut out, &transaction)?,
                Err(error) => {
                    failed = true;
                    Failure::from(error).print();
                }
            }
        }
        out.flush()?;
        if failed { Err(Failure::already_reported()) } else { Ok(()) }
    }
}

fn object(transaction: &TransactionDescription) -> Value {
    let partitions = transaction.partitions.iter();
    let partitions = partitions.map(|(topic, partition)| json!({ "topic": topic, "partition": partition }));
    json!({
        "transactional_id": transaction.transactional_id,
        "state": transaction.state,
        "producer_id": transaction.producer_id,
        "producer_epoch": transaction.producer_epoch,
        "coordinator": transaction.coordinator,
        "timeout_ms": transaction.timeout_ms,
        "start_time": transaction.start_time_ms,
        "partitions": partitions.collect::<Vec<_>>(),
    })
}

pub(super) fn print(out: &mut impl Write, transaction: &TransactionDescription) -> io::Result<()> {
    let TransactionDescription { transactional_id, state, producer_id, producer_epoch, coordinator, .. } = transaction;
    writeln!(
        out,
        "transactional id {transactional_id}: {state}, producer {producer_id} epoch {producer_epoch}, coordinator {coordinator}"
    )?;
    // A completed transaction still reports its start time.
    let is_open = transaction.is_ongoing() || transaction.is_ending();
    if let Some(start_ms) = transaction.start_time_ms.filter(|_| is_open) {
        let open_s = time::now_ms().saturating_sub(start_ms).max(0) / 1000;
        let timeout_s = transaction.timeout_ms / 1000;
        writeln!(out, "  open since {}: {open_s} s, aborted after {timeout_s} s", time::format(start_ms))?;
    }
    for (topic, partition) in &transaction.partitions {
        writeln!(out, "  {topic}-{partition}")?;
    }
    Ok(())
}
