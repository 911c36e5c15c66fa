//! `tidemark route list`.

use clap::Args;
use tidemark_operations::route::describe_all;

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
        for (route, object) in routes.iter().zip(describe_all(&admin, &routes).await) {
            let (state, reason, lag) =
                (object["state"].as_str().unwrap_or_default(), object["reason"].as_str(), object["lag"].as_i64());
            if lag.is_none() && state == "running" {
                output::warn_of_unknown_offsets(&format!("the route {}", route.name));
            }
            let text = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
            let (name, source, target) = (route.name.clone(), route.source.clone(), route.target.clone());
            let (lag, condition, columns) =
                (lag.map(|lag| lag.to_string()), route.condition.clone(), route.columns.clone());
            items.push((
                object.clone(),
                [name, source, target, state.to_owned(), text(lag), text(condition), text(columns)],
            ));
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
                    .map(str::to_owned)
                    .into_iter()
                    .chain(missed)
                    .chain(route.note.clone())
                    .map(|remark| format!("{}: {remark}", route.name)),
            );
        }
        output::list(self.json, ["ROUTE", "FROM", "TO", "STATE", "LAG", "WHERE", "SELECT"], items)?;
        if routes.is_empty() && !self.json {
            output::note(
                "there are no routes that you may see; `tidemark route create NAME --from TOPIC --to TOPIC --where CONDITION` adds one",
            );
        }
        for remark in remarks.iter().filter(|_| !self.json) {
            output::print_line(&remark.replace(char::is_control, "\u{fffd}"))?;
        }
        Ok(())
    }
}
