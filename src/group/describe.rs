//! `tidemark group describe`.

use std::io::{self, Write};

use clap::Args;
use futures_util::{StreamExt, stream};
use tidemark_client::admin::{GroupDescription, GroupMember};
use tidemark_operations::{
    REPORTS_AT_ONCE,
    group::{GroupProgress, SHARE, STREAMS},
};

use crate::{
    connect::Bootstrap,
    failure::Failure,
    output::{self, table},
};

const EXAMPLES: &str = "\
Examples:
  tidemark group describe billing
  tidemark group describe billing audit --json
  tidemark group describe billing --json | jq '[.partitions[].lag] | add'

OFFSET is the committed offset, where the group resumes after a restart; a member may have read further. END is the \
offset of the next record to be written, and LAG is the difference. For a share group, OFFSET is the first \
unprocessed record.

With --json, a line per group; `member` is the id of the assigned member:
  {\"group\":\"billing\",\"state\":\"Stable\",\"protocol_type\":\"consumer\",\"protocol\":\"range\",\"coordinator\":1,\"members\":[{\"id\":\
\"app-1\",\"instance_id\":null,\"client_id\":\"app\",\"host\":\"10.0.0.7\",\"partitions\":[{\"topic\":\"orders\",\"partition\":0}]}],\"partitions\":\
[{\"topic\":\"orders\",\"partition\":0,\"offset\":1500,\"end\":1512,\"lag\":12,\"member\":\"app-1\"}]}";

/// Shows the offsets, lag and members of consumer groups
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Describe {
    /// Names of the groups
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Describe {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        let names: Vec<_> = self.groups.iter().map(String::as_str).collect();
        let mut out = output::stdout();
        let mut failed = false;
        let mut reports = stream::iter(admin.describe_groups(&names).await)
            .map(|(_, group)| async { Ok::<_, Failure>(GroupProgress::query(&admin, group?).await?) })
            .buffered(REPORTS_AT_ONCE);
        while let Some(report) = reports.next().await {
            match report {
                Ok(group_progress) => {
                    if group_progress.partitions.iter().any(|one| one.end.is_none()) {
                        output::warn_of_unknown_offsets(&format!("the group {}", group_progress.group.group));
                    }
                    if self.json {
                        writeln!(out, "{}", group_progress.json())?;
                    } else {
                        print(&group_progress, &mut out)?;
                    }
                }
                Err(failure) => {
                    failed = true;
                    failure.print();
                }
            }
        }
        out.flush()?;
        if failed { Err(Failure::already_reported()) } else { Ok(()) }
    }
}

fn print(found: &GroupProgress, out: &mut impl Write) -> io::Result<()> {
    let GroupDescription { group, state, protocol_type, protocol, coordinator, members } = &found.group;
    let protocol = if protocol.is_empty() { String::new() } else { format!(", {protocol}") };
    let kind = match protocol_type.as_str() {
        STREAMS => "streams group",
        SHARE => "share group",
        _ => "group",
    };
    let count = members.len();
    writeln!(out, "{kind} {group}: {state}{protocol}, members {count}, coordinator {coordinator}")?;
    if state == "NotReady" {
        writeln!(
            out,
            "  a topic is missing or has the wrong partitions; the logs of the application and of the coordinator name it"
        )?;
    }
    let heads = ["  TOPIC", "PARTITION", "OFFSET", "END", "LAG", "MEMBER", "HOST", "CLIENT"];
    let mut rows = vec![heads.map(str::to_owned).to_vec()];
    let known = |number: Option<i64>| number.map_or_else(|| "-".to_owned(), |number| number.to_string());
    for progress in &found.partitions {
        let member = progress.member.and_then(|index| members.get(index));
        let cell = |text: fn(&GroupMember) -> &str| member.map_or("-", text).to_owned();
        rows.push(vec![
            format!("  {}", progress.topic),
            progress.partition.to_string(),
            known(progress.offset),
            known(progress.end),
            known(progress.lag()),
            cell(|member| &member.id),
            cell(|member| &member.host),
            cell(|member| &member.client_id),
        ]);
    }
    if rows.len() > 1 {
        table(out, &rows)?;
    }
    for idle in members.iter().filter(|member| member.partitions.is_empty()) {
        writeln!(out, "  member {} on {} ({}) reads nothing", idle.id, idle.host, idle.client_id)?;
    }
    Ok(())
}
