//! `tidemark txn abort`.

use std::{io::Write, time::Duration};

use clap::Args;
use serde_json::json;
use tidemark_client::Admin;

use super::{
    describe,
    hanging::{self, OpenTransaction},
};
use crate::{
    connect::Bootstrap,
    failure::Failure,
    output::{self, table},
    time,
};

const EXAMPLES: &str = "\
Examples:
  tidemark txn abort billing-1                    shows the open transaction of this id
  tidemark txn abort billing-1 --yes              aborts it; the producer that has the id is fenced
  tidemark txn abort --topic orders               looks for transactions that hang in the topic
  tidemark txn abort --topic orders --yes         aborts them
  tidemark txn abort --topic orders --partition 0 --start-offset 1200 --yes

An open transaction blocks read_committed consumers until it ends or its coordinator aborts it after a timeout. A \
transaction hangs if it is open in a partition but no coordinator tracks it. --topic aborts only hanging transactions \
that have been idle for --older-than. --start-offset aborts the transaction at that offset in any case, so its \
producer may lose part of a commit.

With --json, a line per id:
  {\"transactional_id\":\"billing-1\",\"state\":\"Ongoing\",\"open\":true,\"done\":true}
With --json and --topic, a line per open transaction; `hangs` is true if no coordinator tracks it:
  {\"topic\":\"orders\",\"partition\":0,\"start_offset\":1200,\"producer_id\":7,\"producer_epoch\":0,\"last_timestamp\":1795428000000,\
\"transactional_id\":null,\"hangs\":true,\"done\":true}";

/// Aborts open or hanging transactions
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Abort {
    /// The transactional ids
    #[arg(required_unless_present = "topic", conflicts_with = "topic", value_name = "TRANSACTIONAL_ID")]
    ids: Vec<String>,
    /// Look for hanging transactions in this topic
    #[arg(long, short, value_name = "TOPIC")]
    topic: Option<String>,
    /// Only in this partition; may be repeated
    #[arg(long, short, value_name = "N", requires = "topic", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Vec<i32>,
    /// Abort the transaction that starts at this offset, even if a coordinator tracks it
    #[arg(long, value_name = "OFFSET", requires = "partition")]
    start_offset: Option<i64>,
    /// Only transactions that have been idle this long; use the brokers' transaction.max.timeout.ms
    #[arg(long, value_name = "SPAN", default_value = "15m", value_parser = time::span)]
    older_than: Duration,
    /// Apply the changes instead of only printing them
    #[arg(long, short)]
    yes: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Abort {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        let succeeded = match &self.topic {
            Some(topic) => self.end_hanging(&admin, topic).await?,
            None => self.fence(&admin).await?,
        };
        if succeeded { Ok(()) } else { Err(Failure::already_reported()) }
    }

    /// Aborts the open transactions of the ids by fencing their producers. Returns false if any attempt failed.
    async fn fence(&self, admin: &Admin) -> Result<bool, Failure> {
        let ids: Vec<_> = self.ids.iter().map(String::as_str).collect();
        let (mut out, mut succeeded, mut left) = (output::stdout(), true, false);
        for (id, described) in admin.describe_transactions(&ids).await {
            let ended = match described {
                Ok(transaction) => {
                    // In any other state there is nothing to abort, so the producer is not fenced.
                    let is_open = transaction.is_ongoing();
                    let ended = if is_open && self.yes { Some(admin.fence_producer(&id).await) } else { None };
                    let done = matches!(ended, Some(Ok(())));
                    left |= is_open && !self.yes;
                    if self.json {
                        let line = json!({ "transactional_id": id, "state": transaction.state, "open": is_open, "done": done });
                        writeln!(out, "{line}")?;
                    } else {
                        describe::print(&mut out, &transaction)?;
                        let message = if done {
                            "aborted"
                        } else if is_open {
                            "open"
                        } else if transaction.is_ending() {
                            "its coordinator is already completing it"
                        } else {
                            "nothing is open"
                        };
                        writeln!(out, "  {message}")?;
                    }
                    ended.unwrap_or(Ok(()))
                }
                Err(error) => Err(error),
            };
            if let Err(error) = ended {
                succeeded = false;
                Failure::from(error).print();
            }
        }
        out.flush()?;
        self.suggest_yes(left);
        Ok(succeeded)
    }

    fn suggest_yes(&self, left: bool) {
        if left && !self.json {
            output::note("nothing was changed: add --yes to do it");
        }
    }

    /// Aborts the hanging transactions of a topic. Returns false if any attempt failed.
    async fn end_hanging(&self, admin: &Admin, topic: &str) -> Result<bool, Failure> {
        let partitions = self.partitions(admin, topic).await?;
        let partitions: Vec<_> = partitions.into_iter().map(|partition| (topic, partition)).collect();
        let open = hanging::open(admin, &partitions).await?;
        if let Some(offset) = self.start_offset.filter(|offset| !open.iter().any(|one| one.start_offset == *offset)) {
            return Err(Failure::new(format!("no open transaction begins at offset {offset}")));
        }
        if open.is_empty() && !self.json {
            output::note(&format!("no transaction is open in topic {topic}"));
        }
        let (now_ms, mut succeeded, mut shown) = (time::now_ms(), true, Vec::with_capacity(open.len()));
        for one in open {
            let verdict = self.verdict(&one, now_ms);
            let mut done = false;
            if verdict == Verdict::End && self.yes {
                match admin.abort_transaction(&one.topic, one.partition, &one.producer).await {
                    Ok(()) => done = true,
                    Err(error) => {
                        succeeded = false;
                        Failure::from(error).print();
                    }
                }
            }
            shown.push((one, verdict, done));
        }
        self.print(&shown)?;
        self.suggest_yes(!self.yes && shown.iter().any(|(_, verdict, _)| *verdict == Verdict::End));
        Ok(succeeded)
    }

    async fn partitions(&self, admin: &Admin, topic: &str) -> Result<Vec<i32>, Failure> {
        let mut existing = Vec::new();
        for (_, described) in admin.describe_topics(&[topic]).await? {
            existing.extend(described?.partitions.iter().map(|partition| partition.partition));
        }
        if let Some(missing) = self.partition.iter().find(|partition| !existing.contains(partition)) {
            return Err(Failure::new(format!("topic {topic} has no partition {missing}")));
        }
        existing.retain(|partition| self.partition.is_empty() || self.partition.contains(partition));
        Ok(existing)
    }

    fn verdict(&self, open: &OpenTransaction, now_ms: i64) -> Verdict {
        let idle_ms = now_ms.saturating_sub(open.producer.last_timestamp_ms);
        match self.start_offset {
            Some(offset) if offset == open.start_offset => Verdict::End,
            Some(_) => Verdict::Leave,
            None if open.transactional_id.is_some() => Verdict::Leave,
            None if u128::try_from(idle_ms).unwrap_or(0) < self.older_than.as_millis() => Verdict::TooRecent,
            None => Verdict::End,
        }
    }

    fn print(&self, shown: &[(OpenTransaction, Verdict, bool)]) -> Result<(), Failure> {
        let mut out = output::stdout();
        let heads = ["TOPIC", "PARTITION", "START OFFSET", "PRODUCER", "EPOCH", "LAST WRITTEN", "WHO ENDS IT"];
        let mut rows = vec![heads.map(str::to_owned).to_vec()];
        for (OpenTransaction { topic, partition, start_offset, producer, transactional_id }, verdict, done) in shown {
            if self.json {
                let line = json!({
                    "topic": topic,
                    "partition": partition,
                    "start_offset": start_offset,
                    "producer_id": producer.producer_id,
                    "producer_epoch": producer.producer_epoch,
                    "last_timestamp": producer.last_timestamp_ms,
                    "transactional_id": transactional_id,
                    "hangs": transactional_id.is_none() && *verdict != Verdict::TooRecent,
                    "done": done,
                });
                writeln!(out, "{line}")?;
                continue;
            }
            let actor = match (verdict, transactional_id) {
                _ if *done => "aborted".to_owned(),
                (Verdict::End, _) => "this command, with --yes".to_owned(),
                (Verdict::TooRecent, _) => "nobody yet: it is younger than --older-than".to_owned(),
                (Verdict::Leave, Some(id)) => format!("the coordinator of {id}"),
                (Verdict::Leave, None) => "nobody".to_owned(),
            };
            rows.push(vec![
                topic.clone(),
                partition.to_string(),
                start_offset.to_string(),
                producer.producer_id.to_string(),
                producer.producer_epoch.to_string(),
                time::format(producer.last_timestamp_ms),
                actor,
            ]);
        }
        if rows.len() > 1 {
            table(&mut out, &rows)?;
        }
        Ok(out.flush()?)
    }
}

/// The decision about an open transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    End,
    /// No coordinator tracks the transaction, but it is too recent to be sure that it hangs.
    TooRecent,
    Leave,
}
