//! `tidemark mirror plan`.

use std::io::Write;

use clap::Args;
use serde_json::{Map, Value, json};
use tidemark_client::admin::Acl;
use tidemark_mirror::{TopicAction, TopicPlan, plan};

use super::file::{FileArgs, failed, load};
use crate::{failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark mirror plan mm2.properties
  tidemark mirror plan mm2.properties --clusters backup --json

The action of a topic is create (a new copy), append (to a topic that exists), continue (at the stored position) or adopt \
(MirrorMaker 2 has copied it: run `tidemark mirror adopt` first).

With --json, one line per flow; a setting that would be removed is null:
  {\"flow\":\"A->B\",\"topics\":[{\"topic\":\"t\",\"copy\":\"A.t\",\"action\":\"create\",\"partitions_before\":0,\"partitions\":3,\"settings\":{}}],\"acls\":[]}";

/// Shows the topics, partitions, settings and ACLs that a properties file would change, and writes nothing
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Plan {
    #[command(flatten)]
    file: FileArgs,
    /// One JSON object per flow and line
    #[arg(long)]
    json: bool,
}

impl Plan {
    pub(super) async fn run(self) -> Result<(), Failure> {
        for flow in load(&self.file.path, &self.file.clusters)?.flows {
            let (name, plan) = (flow.name(), plan(&flow).await.map_err(failed)?);
            let acls = plan.acls.unwrap_or_else(|error| {
                output::note(&format!("warning: flow {name} cannot copy ACLs: {error}"));
                Vec::new()
            });
            let mut out = output::stdout();
            if self.json {
                let topics: Vec<_> = plan.topics.iter().map(topic_json).collect();
                let acls: Vec<_> = acls.iter().map(acl_json).collect();
                writeln!(out, "{}", json!({ "flow": name, "topics": topics, "acls": acls }))?;
            } else {
                writeln!(out, "flow {name}{}", if plan.topics.is_empty() { " selects no topic" } else { "" })?;
                let mut rows = vec![["TOPIC", "COPY", "ACTION", "PARTITIONS", "SETTINGS"].map(str::to_owned).to_vec()];
                rows.extend(plan.topics.iter().map(row));
                output::table(&mut out, if plan.topics.is_empty() { &[] } else { &rows })?;
                for Acl { name, principal, host, operation, permission, .. } in &acls {
                    writeln!(
                        out,
                        "new ACL: {} {} on {name} for {principal} from {host}",
                        permission.name(),
                        operation.name()
                    )?;
                }
            }
            out.flush()?;
        }
        Ok(())
    }
}

fn action(plan: &TopicPlan) -> &'static str {
    match plan.action {
        TopicAction::Create => "create",
        TopicAction::Append => "append",
        TopicAction::Continue => "continue",
        TopicAction::Adopt => "adopt",
    }
}

fn row(plan: &TopicPlan) -> Vec<String> {
    let partitions = match plan.partitions_before {
        before if before == 0 || before == plan.partitions => plan.partitions.to_string(),
        before => format!("{before} -> {}", plan.partitions),
    };
    let settings: Vec<_> = plan
        .settings
        .iter()
        .map(|(name, value)| format!("{name}={}", value.as_deref().unwrap_or("(default)")))
        .collect();
    vec![plan.topic.clone(), plan.copy.clone(), action(plan).to_owned(), partitions, settings.join(" ")]
}

fn topic_json(plan: &TopicPlan) -> Value {
    let settings: Map<_, _> = plan.settings.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
    json!({
        "topic": plan.topic,
        "copy": plan.copy,
        "action": action(plan),
        "partitions_before": plan.partitions_before,
        "partitions": plan.partitions,
        "settings": settings,
    })
}

fn acl_json(acl: &Acl) -> Value {
    json!({
        "topic": acl.name,
        "principal": acl.principal,
        "host": acl.host,
        "operation": acl.operation.name(),
        "permission": acl.permission.name(),
    })
}
