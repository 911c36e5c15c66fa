//! `tidemark cluster scale`, which the Helm chart runs before and after it changes the number of pods.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use tidemark_operations::health::{BrokerState, ClusterState};
use tokio::time::{Instant, sleep};

use super::target::Target;
use crate::{failure::Failure, output, time};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster scale 3 --dry-run    fails unless all brokers from id 3 on are drained and have no vote
  tidemark cluster scale 3            waits until exactly the brokers 0, 1 and 2 run, and removes the others

The command starts and stops no process. With --json:
  {\"brokers\":3,\"leaving\":[3],\"done\":true}";

/// Waits until a StatefulSet has its new number of brokers, and removes the others from the cluster
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Scale {
    /// The new number of brokers
    #[arg(value_parser = clap::value_parser!(i32).range(1..))]
    brokers: i32,
    /// Only check that the other brokers can be stopped
    #[arg(long, alias = "check")]
    dry_run: bool,
    /// How long to wait for the brokers
    #[arg(long, value_name = "SPAN", default_value = "10m", value_parser = time::span)]
    timeout: Duration,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Scale {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (began, mut awaited) = (Instant::now(), None);
        let (admin, leaving) = loop {
            let (admin, state) = self.target.state().await?;
            let leaving: Vec<_> = state.brokers.iter().filter(|one| one.broker.id >= self.brokers).collect();
            leaving.iter().try_for_each(|one| check_dispensable(&state, one))?;
            let missing = (0..self.brokers)
                .find(|id| !state.broker(*id).is_some_and(BrokerState::is_up))
                .map(|id| format!("broker {id} has not started"));
            let running = leaving
                .iter()
                .find(|one| !one.is_fenced)
                .map(|one| format!("broker {} has not stopped", one.broker.id));
            match missing.or(running).filter(|_| !self.dry_run) {
                None => break (admin, Vec::from_iter(leaving.iter().map(|one| one.broker.id))),
                Some(what) if began.elapsed() > self.timeout => return Err(Failure::new(what).next("look at its log")),
                Some(what) if awaited.replace(what.clone()).as_ref() != Some(&what) => {
                    output::note(&format!("{what} yet"))
                }
                Some(_) => sleep(Duration::from_secs(1)).await,
            }
        };
        for id in leaving.iter().filter(|_| !self.dry_run) {
            admin.unregister_broker(*id).await?;
        }
        let text =
            format!("the cluster {} {} brokers", if self.dry_run { "can run with" } else { "has" }, self.brokers);
        Ok(output::result(
            self.json,
            &json!({"brokers": self.brokers, "leaving": leaving, "done": !self.dry_run}),
            &text,
        )?)
    }
}

fn check_dispensable(state: &ClusterState, one: &BrokerState) -> Result<(), Failure> {
    let id = one.broker.id;
    if one.role != "observer" {
        let next = "`tidemark cluster voters` shows and changes the voters";
        return Err(
            Failure::new(format!("broker {id} cannot leave, because the metadata quorum may need its vote")).next(next)
        );
    } else if one.holds > 0 || (one.is_up() && state.description(id).is_some_and(|own| !own.is_cordoned)) {
        let cause = format!("broker {id} cannot leave, because it is not drained and holds {} partitions", one.holds);
        return Err(Failure::new(cause).next(format!("run `tidemark cluster drain {id}` first")));
    }
    Ok(())
}
