//! `tidemark route list`.

use clap::Args;
use serde_json::json;
use tidemark_client::{
    Admin, Isolation,
    admin::{DescribedRoute, OffsetSpec},
};

use super::command::failed;
use crate::{connect::Bootstrap, failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark route list

The lag is the number of offsets in the source that the route has not passed yet. A route is starting, running, retrying \
after an error, or stopped until somebody acts. The reasons follow the table.

With --json, a line per route:
  {\"route\":\"hot\",\"from\":\"sensors\",\"to\":\"alarms\",\"where\":\"value.t>90\",\"select\":null,\"schemas_topic\":null,\
\"creator\":\"User:alice\",\"broker\":1,\"state\":\"running\",\"lag\":0,\"reason\":null,\"missed_offsets\":0,\"note\":null,\
\"options\":{},\"late_records\":0,\"records_without_room\":0}";

/// Lists the routes with their lag, or the reason why they have stopped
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
        let admin = self.bootstrap.client().await?.admin();
        let (routes, mut items, mut remarks) = (admin.describe_routes().await.map_err(failed)?, Vec::new(), Vec::new());
        for route in &routes {
            let (state, reason) = match (&route.stopped, &route.problem) {
                (Some(reason), _) => ("stopped", Some(reason)),
                (_, Some(reason)) => ("retrying", Some(reason)),
                _ => (if route.positions.is_empty() { "starting" } else { "running" }, None),
            };
            let (lag, broker) = (lag(&admin, route).await, Some(route.broker_id).filter(|id| *id >= 0));
            let options: serde_json::Map<_, _> =
                route.options.iter().map(|one| (one.name.clone(), one.text.clone().into())).collect();
            let object = json!({
                "route": route.name, "from": route.source, "to": route.target, "where": route.condition,
                "select": route.columns, "schemas_topic": route.schemas_topic, "creator": route.principal, "broker": broker,
                "state": state, "lag": lag, "reason": reason, "missed_offsets": route.missed_offsets, "note": route.note, "options": options, "late_records": route.late_records,
                "records_without_room": route.records_without_room,
            });
            let text = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
            let (name, source, target) = (route.name.clone(), route.source.clone(), route.target.clone());
            let (lag, condition, columns) =
                (lag.map(|lag| lag.to_string()), route.condition.clone(), route.columns.clone());
            items.push((object, [name, source, target, state.to_owned(), text(lag), text(condition), text(columns)]));
            let shown = route
                .options
                .iter()
                .map(|one| format!("--{} {}", one.name, if one.name == "proto" { "FILE" } else { &one.text }));
            remarks.extend(
                shown.reduce(|all, next| format!("{all} {next}")).map(|all| format!("{}: it has {all}", route.name)),
            );
            let missed = (route.missed_offsets > 0)
                .then(|| format!("{} offsets were deleted before the route read them", route.missed_offsets));
            remarks.extend(
                reason
                    .cloned()
                    .into_iter()
                    .chain(missed)
                    .chain(route.note.clone())
                    .map(|remark| format!("{}: {remark}", route.name)),
            );
        }
        output::list(self.json, ["ROUTE", "FROM", "TO", "STATE", "LAG", "WHERE", "SELECT"], items)?;
        if routes.is_empty() && !self.json {
            output::note("no routes; `tidemark route create NAME --from TOPIC --to TOPIC --where CONDITION` adds one");
        }
        for remark in remarks.iter().filter(|_| !self.json) {
            output::print_line(&remark.replace(char::is_control, "\u{fffd}"))?;
        }
        Ok(())
    }
}

/// Compares the positions with the ends of the source as they are now.
async fn lag(admin: &Admin, route: &DescribedRoute) -> Option<i64> {
    route.positions.first()?;
    let (_, topic) = admin.describe_topics(&[&route.source]).await.ok()?.pop()?;
    let partitions =
        (0..topic.ok()?.partitions.len() as i32).map(|index| (route.source.as_str(), index, OffsetSpec::Latest));
    let ends = admin.list_offsets_for(&partitions.collect::<Vec<_>>(), Isolation::ReadUncommitted).await;
    let position = |index: i32| route.positions.get(index as usize).map_or(0, |position| position.offset);
    ends.into_iter().map(|(_, index, end)| Some((end.ok()?.offset? - position(index)).max(0))).sum()
}
