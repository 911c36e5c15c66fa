//! `tidemark cluster repair`.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use tidemark_client::{Admin, error::Subject, wire::amount::rough_span};
use tidemark_messages::repair::{
    AbsentBroker, ManageRepairRequest, ManageRepairResponse, PAUSE, SHOW, TURN_OFF, TURN_ON,
};
use tidemark_query::time;

use super::target::Target;
use crate::{connect::from_controller, failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster repair                           shows what happens about each absent broker
  tidemark cluster repair --pause 4h                before the maintenance of a machine
  tidemark cluster repair --resume

With --json, one line; `state` is on, paused or off:
  {\"state\":\"on\",\"paused_ms\":0,\"after_ms\":900000,\"rate\":50000000,\"absent\":[{\"broker\":4,\"absent_ms\":960000,\
\"replicas\":12,\"moving\":3,\"votes\":false,\"message\":\"…\"}]}";

/// Shows, pauses or switches the automatic replacement of absent brokers
///
/// When a broker has been absent for tidemark.repair.after.ms (15 minutes), its replicas and its vote move to brokers that
/// have room. Moves that have begun also finish during a pause.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Repair {
    /// Begin no move for this time, such as 4h
    #[arg(long, value_name = "SPAN", group = "action", value_parser = time::span)]
    pause: Option<Duration>,
    /// End a pause
    #[arg(long, group = "action")]
    resume: bool,
    /// Turn the repair on, as it is in a new cluster
    #[arg(long, group = "action")]
    on: bool,
    /// Turn the repair off
    #[arg(long, group = "action")]
    off: bool,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Repair {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let actions = [(self.on, TURN_ON), (self.off, TURN_OFF), (self.resume || self.pause.is_some(), PAUSE)];
        let request = ManageRepairRequest {
            action: actions.into_iter().find(|(is_chosen, _)| *is_chosen).map_or(SHOW, |(_, action)| action),
            pause_ms: self.pause.map_or(0, |pause| pause.as_millis().try_into().unwrap_or(i64::MAX)),
        };
        let admin = self.target.client().await?.admin();
        // This finds the controller. One of an older release then refuses at once, while a forwarded request would wait.
        admin.describe_cluster().await?;
        let mut response = from_controller(admin.send_to_controller(&request)).await?;
        Admin::check(Subject::Cluster, response.error_code, response.error_message.take())?;
        if self.resume && !response.is_on {
            return Err(Failure::new("the repair is off, and not paused").next("`--on` turns it on"));
        }
        Ok(output::result(self.json, &object(&response), &describe(&response))?)
    }
}

fn describe(response: &ManageRepairResponse) -> String {
    let state = match response {
        ManageRepairResponse { is_on: false, .. } => "the repair is off".to_owned(),
        ManageRepairResponse { paused_ms: 0, after_ms, rate, .. } => format!(
            "the repair is on: it replaces a broker that has been absent for {}, at up to {} MB/s for each receiver",
            rough_span(*after_ms),
            *rate as f64 / 1e6
        ),
        _ => format!("the repair is paused for {}", rough_span(response.paused_ms.saturating_add(999))),
    };
    response.absent.iter().fold(state, |text, one| format!("{text}\n{}", one.message))
}

fn object(response: &ManageRepairResponse) -> Value {
    let absent = |one: &AbsentBroker| {
        json!({
            "broker": one.broker, "absent_ms": one.absent_ms, "replicas": one.replicas, "moving": one.moving,
            "votes": one.votes, "message": one.message,
        })
    };
    let state = match (response.is_on, response.paused_ms) {
        (false, _) => "off",
        (true, 0) => "on",
        (true, _) => "paused",
    };
    json!({
        "state": state, "paused_ms": response.paused_ms, "after_ms": response.after_ms, "rate": response.rate,
        "absent": response.absent.iter().map(absent).collect::<Value>(),
    })
}
