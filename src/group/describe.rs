//! `tidemark group describe`.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Write},
};

use clap::Args;
use serde_json::{Value, json};
use tidemark_client::{
    Admin,
    admin::{CommittedOffset, GroupDescription, GroupMember, OffsetSpec},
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

With --json, a line per group; `member` is the id of the assigned member, and `members` is null if they are unknown:
  {\"group\":\"billing\",\"state\":\"Stable\",\"protocol_type\":\"consumer\",\"protocol\":\"range\",\"coordinator\":1,\"members\":[{\"id\":\
\"app-1\",\"instance_id\":null,\"client_id\":\"app\",\"host\":\"10.0.0.7\",\"partitions\":[{\"topic\":\"orders\",\"partition\":0}]}],\"partitions\":\
[{\"topic\":\"orders\",\"partition\":0,\"offset\":1500,\"end\":1512,\"lag\":12,\"member\":\"app-1\"}]}";

/// The protocol type of share groups.
const SHARE: &str = "share";
/// The protocol type of Kafka Streams groups, whose members this command cannot describe.
const STREAMS: &str = "streams";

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

/// A consumer group and its progress.
struct GroupProgress {
    group: GroupDescription,
    partitions: Vec<Progress>,
}

/// A group's progress in one partition.
struct Progress {
    topic: String,
    partition: i32,
    /// `None` if no offset is committed.
    offset: Option<i64>,
    /// `None` if the partition has no reachable leader.
    end: Option<i64>,
    /// The index of the assigned member, if there is one.
    member: Option<usize>,
}

impl Describe {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        let names: Vec<_> = self.groups.iter().map(String::as_str).collect();
        let mut out = output::stdout();
        let mut failed = false;
        for (_, described) in admin.describe_groups(&names).await {
            match described {
                Ok(group) => {
                    let group_progress = group_progress(&admin, group).await?;
                    if self.json {
                        writeln!(out, "{}", group_progress.json())?;
                    } else {
                        group_progress.print(&mut out)?;
                    }
                }
                Err(error) => {
                    failed = true;
                    Failure::from(error).report();
                }
            }
        }
        out.flush()?;
        if failed { Err(Failure::already_reported()) } else { Ok(()) }
    }
}

async fn group_progress(admin: &Admin, group: GroupDescription) -> Result<GroupProgress, Failure> {
    let committed = match group.protocol_type.as_str() {
        SHARE => admin.share_group_offsets(&group.group).await?,
        _ => admin.group_offsets(&group.group).await?,
    };
    let committed: BTreeMap<_, _> = committed
        .iter()
        .map(|CommittedOffset { topic, partition, offset, .. }| ((topic, *partition), *offset))
        .collect();
    let assigned = |(index, member): (usize, &'_ GroupMember)| {
        member.partitions.iter().map(|(topic, partition)| ((topic.clone(), *partition), index)).collect::<Vec<_>>()
    };
    let readers: BTreeMap<(String, i32), usize> = group.members.iter().enumerate().flat_map(assigned).collect();
    let all: BTreeSet<(&str, i32)> = committed
        .keys()
        .map(|(topic, partition)| (topic.as_str(), *partition))
        .chain(readers.keys().map(|(topic, partition)| (topic.as_str(), *partition)))
        .collect();
    let requested: Vec<_> = all.iter().map(|(topic, partition)| (*topic, *partition, OffsetSpec::Latest)).collect();
    let ends = admin.list_offsets(&requested).await;
    let progress = ends.into_iter().map(|(topic, partition, end)| Progress {
        offset: committed.get(&(&topic, partition)).copied(),
        end: end.ok().and_then(|end| end.offset),
        member: readers.get(&(topic.clone(), partition)).copied(),
        topic,
        partition,
    });
    let partitions = progress.collect();
    Ok(GroupProgress { group, partitions })
}

impl Progress {
    /// Returns the number of unread offsets, including those that were deleted.
    fn lag(&self) -> Option<i64> {
        Some(self.end?.saturating_sub(self.offset?).max(0))
    }
}

impl GroupProgress {
    fn members_are_known(&self) -> bool {
        self.group.protocol_type != STREAMS
    }

    fn json(&self) -> Value {
        let member_id = |index: usize| self.group.members.get(index).map(|member| member.id.as_str());
        let partition = |progress: &Progress| {
            json!({
                "topic": progress.topic,
                "partition": progress.partition,
                "offset": progress.offset,
                "end": progress.end,
                "lag": progress.lag(),
                "member": progress.member.and_then(member_id),
            })
        };
        let member = |member: &GroupMember| {
            let partitions: Vec<_> = member
                .partitions
                .iter()
                .map(|(topic, partition)| json!({ "topic": topic, "partition": partition }))
                .collect();
            json!({
                "id": member.id,
                "instance_id": member.instance_id,
                "client_id": member.client_id,
                "host": member.host,
                "partitions": partitions,
            })
        };
        json!({
            "group": self.group.group,
            "state": self.group.state,
            "protocol_type": self.group.protocol_type,
            "protocol": self.group.protocol,
            "coordinator": self.group.coordinator,
            "members": self.members_are_known().then(|| self.group.members.iter().map(member).collect::<Vec<_>>()),
            "partitions": self.partitions.iter().map(partition).collect::<Vec<_>>(),
        })
    }

    fn print(&self, out: &mut impl Write) -> io::Result<()> {
        let GroupDescription { group, state, protocol_type, protocol, coordinator, members } = &self.group;
        let protocol = if protocol.is_empty() { String::new() } else { format!(", {protocol}") };
        let (kind, count) = match protocol_type.as_str() {
            STREAMS => ("streams group", "unknown".to_owned()),
            SHARE => ("share group", members.len().to_string()),
            _ => ("group", members.len().to_string()),
        };
        writeln!(out, "{kind} {group}: {state}{protocol}, members {count}, coordinator {coordinator}")?;
        let heads = ["  TOPIC", "PARTITION", "OFFSET", "END", "LAG", "MEMBER", "HOST", "CLIENT"];
        let mut rows = vec![heads.map(str::to_owned).to_vec()];
        let known = |number: Option<i64>| number.map_or_else(|| "-".to_owned(), |number| number.to_string());
        for progress in &self.partitions {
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
}
