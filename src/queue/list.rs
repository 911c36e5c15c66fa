//! `tidemark queue list`.

use std::io::Write;

use clap::Args;
use futures_util::{StreamExt, stream};
use serde_json::json;
use tidemark_operations::group::{SHARE, queue::QueueState};

use super::describe::{cells, members};
use crate::{connect::Bootstrap, failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark queue list
  tidemark queue list --json | jq 'select(.dead > 0)'

A queue is listed from its first worker, or its first sender of AMQP or STOMP. `tidemark queue describe --help` explains the counts. The exit code is 1 if \
some are incomplete.

With --json, a line per queue, with these and the other sums of `queue describe`:
  {\"group\":\"workers\",\"members\":2,\"problems\":[],\"waiting\":40,\"in_progress\":8,\"delayed\":1,\"dead\":3,\"oldest_age_ms\":5200}";

const QUEUES_AT_ONCE: usize = 8;

/// Lists the queues with their workers and their unfinished records
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct List {
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl List {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let client = self.bootstrap.client().await?;
        let queues = client.admin().list_groups().await?.into_iter().filter(|one| one.protocol_type == SHARE);
        let receivers = client.admin().survey_queues(None).await?.0.receivers;
        let query = async |group: String| {
            let (members, state) = (members(&client.admin(), &group).await?, QueueState::query(&client, &group).await?);
            state.problems.iter().for_each(|problem| output::note(&format!("queue {group}: {problem}")));
            let members = members.unwrap_or(0) + receivers.iter().filter(|one| one.group_id == group).count();
            let sums = state.sums(json!({"group": group, "members": members, "problems": state.problems}));
            Ok::<_, Failure>((sums, state.is_incomplete))
        };
        let mut results = stream::iter(queues).map(|one| query(one.group)).buffered(QUEUES_AT_ONCE);
        let (mut rows, mut has_failed, mut out) = (Vec::new(), false, output::stdout());
        while let Some(result) = results.next().await {
            has_failed |= !matches!(result, Ok((_, false)));
            rows.extend(result.map(|(sums, _)| sums).map_err(|failure| failure.report()));
        }
        if self.json {
            rows.iter().try_for_each(|row| writeln!(out, "{row}"))?;
        } else if !rows.is_empty() {
            output::table(&mut out, &cells(&["group", "members", "waiting", "in_progress", "delayed", "dead"], &rows))?;
        } else if !has_failed {
            output::note("there are no queues; the first worker creates one, for example with `tidemark queue work`");
        }
        out.flush()?;
        if has_failed { Err(Failure::already_reported()) } else { Ok(()) }
    }
}
