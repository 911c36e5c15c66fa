//! `tidemark cluster replicate`.

use clap::Args;
use tidemark_operations::balance::{Placement, Plan};

use super::{
    balance::{MOVES_MAX, MoveOptions},
    target::WHY_HIDDEN,
};
use crate::{failure::Failure, output, partition::check_retention};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster replicate                 prints the plan
  tidemark cluster replicate --yes           gives all topics three replicas
  tidemark cluster replicate orders --replication-factor 5 --yes

No replica is removed, and clients continue meanwhile. With --json, a line per partition; `done` is false without --yes:
  {\"topic\":\"orders\",\"partition\":0,\"replicas\":[1,2,3],\"done\":true}";

/// Gives topics more replicas, for example after the cluster has grown
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Replicate {
    /// Only these topics
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// The replicas that each partition should have at least
    #[arg(long, value_name = "N", default_value = "3", value_parser = clap::value_parser!(u8).range(1..))]
    replication_factor: u8,
    /// Carry out the plan instead of only printing it
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    moves: MoveOptions,
}

impl Replicate {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let ((admin, state), print_line) =
            (self.moves.target.state().await?, output::progress_printer(self.moves.json));
        if let Some(unknown) = self.topics.iter().find(|topic| state.partitions.iter().all(|one| one.topic != **topic))
        {
            return Err(
                Failure::new(format!("topic {unknown} does not exist")).next("`tidemark topic list` shows the topics")
            );
        }
        check_retention(&state.descriptions)?;
        let factor = usize::from(self.replication_factor);
        let plan = Plan::replicate(&state, factor, &|topic| {
            self.topics.is_empty() || self.topics.iter().any(|one| one == topic)
        });
        if let Some(Placement { topic, partition, to, .. }) = plan.partitions.iter().find(|one| one.to.len() < factor) {
            return Err(Failure::new(format!(
                "{topic}-{partition} can get only {} of {factor} replicas, because too few brokers are up, have the space and are not drained",
                to.len()
            ))
            .next("add a broker, or lower --replication-factor"));
        }
        if state.hidden_replicas > 0 && self.topics.is_empty() {
            output::note(&format!("warning: {} replicas are left out, because {WHY_HIDDEN}", state.hidden_replicas));
        }
        self.moves.print(&plan, self.yes)?;
        let changes = Vec::from_iter(plan.changes());
        if !self.yes && !changes.is_empty() {
            return Ok(print_line("nothing was changed: add --yes to do it")?);
        } else if self.yes {
            self.moves.carry_out(&admin, &changes, MOVES_MAX).await?;
        }
        Ok(print_line(&format!("all {} partitions have {factor} or more replicas", plan.partitions.len()))?)
    }
}
