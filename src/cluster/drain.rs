//! `tidemark cluster drain`.

use clap::Args;
use tidemark_operations::balance::{Placement, Plan};

use super::balance::{MoveOptions, check_complete, warn_of_old_brokers};
use crate::{
    deletion,
    failure::Failure,
    output,
    partition::{check_retention, moved},
};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster drain 4                          then: tidemark cluster remove 4
  tidemark cluster drain 2 --dry-run                prints the planned moves
  tidemark cluster drain 2 --undo                   then: tidemark cluster balance --yes

With --json, a line per partition when its move is complete; `done` is false with --dry-run:
  {\"topic\":\"orders\",\"partition\":0,\"replicas\":[1,2,3],\"done\":true}";

/// Moves all replicas off a broker, and keeps new partitions away from it
///
/// Clients keep running, and the broker may be down. Ctrl-C stops the progress display, but the moves continue.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Drain {
    /// The broker's id
    #[arg(value_name = "ID")]
    id: i32,
    /// Only print the planned moves
    #[arg(long)]
    dry_run: bool,
    /// Let the broker get new partitions again
    #[arg(long, conflicts_with_all = ["dry_run", "throttle"])]
    undo: bool,
    #[command(flatten)]
    moves: MoveOptions,
}

impl Drain {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (Self { id, moves, .. }, (admin, mut state)) = (&self, self.moves.target.state().await?);
        let print_line = output::progress_printer(moves.json);
        if state.broker(*id).is_none() && state.partitions.iter().all(|one| !one.replicas.contains(id)) {
            let known: Vec<_> = state.brokers.iter().map(|one| one.broker.id).collect();
            return Err(
                Failure::new(format!("the cluster has no broker {id}")).next(format!("it has {}", output::ids(&known)))
            );
        } else if self.undo {
            admin.set_cordoned(*id, false).await?;
            return Ok(print_line(&format!(
                "broker {id} gets new partitions again; `tidemark cluster balance` gives it existing ones"
            ))?);
        }
        warn_of_old_brokers(&state);
        check_complete(&Plan::drain(&state, *id), &state)?;
        check_retention(&state.descriptions)?;
        deletion::warn_of_leaving(&admin, *id).await;
        if !self.dry_run && state.broker(*id).is_some() && state.brokers.len() > 1 {
            if let Err(error) = admin.set_cordoned(*id, true).await {
                output::note(&format!("warning: broker {id} may still get new partitions: {error}"));
            }
            // A topic may have been created in between.
            state = moves.target.state().await?.1;
        }
        let mut plan = Plan::drain(&state, *id);
        check_complete(&plan, &state)?;
        let mut current = state.partitions.iter();
        plan.partitions.retain(|_| current.next().is_some_and(|one| one.replicas.contains(id)));
        for Placement { topic, partition, to, .. } in &plan.partitions {
            match self.dry_run && moves.json {
                true => output::print_line(&moved(topic, *partition, to, false).to_string())?,
                false => print_line(&format!("partition {topic}-{partition}: to {}", output::ids(to)))?,
            }
        }
        if plan.partitions.is_empty() {
            print_line(&format!("broker {id} holds nothing"))?;
        } else if !self.dry_run {
            moves.carry_out(&admin, &Vec::from_iter(&plan.partitions), usize::MAX).await?;
            print_line(&format!("broker {id} holds nothing any more"))?;
        }
        Ok(())
    }
}
