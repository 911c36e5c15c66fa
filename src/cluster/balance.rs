//! `tidemark cluster balance`, and the execution of its plans, which `drain` and `replicate` share.

use std::collections::BTreeSet;

use clap::Args;
use indicatif::DecimalBytes;
use tidemark_client::{
    Admin,
    admin::{ConfigChange, ConfigOp, ConfigResource, PartitionMove},
    wire::broker::MOVE_RATE,
};
use tidemark_operations::{
    balance::{Placement, Plan},
    health::ClusterState,
};

use super::target::Target;
use crate::{
    failure::Failure,
    output::{self, ids},
    partition::{begin, check_retention, moved, watch},
};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster balance                          prints the plan
  tidemark cluster balance --yes --throttle 20MB    carries it out

The goals are, in this order: empty drained brokers, distinct racks, a tenth of each disk free, the same number of \
replicas of each topic and of all topics, and the same number of leaders. After Ctrl-C, the moves that have begun \
continue, and the same command does the rest.

With --json, a line per partition when its move is complete; `done` is false without --yes:
  {\"topic\":\"orders\",\"partition\":0,\"replicas\":[1,2,4],\"done\":true}";

/// A broker holds a partition's old and new replicas during its move, so only this many move at once.
pub(super) const MOVES_MAX: usize = 50;

/// Spreads replicas and leaders evenly over the brokers
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Balance {
    /// Carry out the plan instead of only printing it
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    moves: MoveOptions,
}

#[derive(Debug, Args)]
pub(super) struct MoveOptions {
    /// The bytes per second that each broker may receive for moves, such as 20MB, or none; it also holds for later moves
    #[arg(long, value_name = "RATE", value_parser = throttle)]
    throttle: Option<ConfigOp>,
    /// Print JSON, one object per line
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub target: Target,
}

fn throttle(text: &str) -> Result<ConfigOp, String> {
    if text == "none" {
        Ok(ConfigOp::Delete)
    } else {
        Ok(ConfigOp::Set(crate::quota::parse_bytes(text)?.ceil().to_string()))
    }
}

/// Fails if a drained broker cannot be emptied.
pub(super) fn check_complete(plan: &Plan, state: &ClusterState) -> Result<(), Failure> {
    let Some(Placement { topic, partition, to, .. }) = plan.stranded() else { return Ok(()) };
    let (replicas, others) = (to.len(), state.brokers.len().saturating_sub(1));
    let lack = if others < replicas { "" } else { ", of which too few are up, have the space and are not drained" };
    let drained = state.brokers.iter().map(|one| one.broker.id).find(|id| state.is_drained(*id) && !to.contains(id));
    let undo =
        drained.map(|id| format!("use broker {id} again (`tidemark cluster drain {id} --undo`), ")).unwrap_or_default();
    Err(Failure::new(format!(
        "{topic}-{partition} has {replicas} replicas, and there are {others} other brokers{lack}"
    ))
    .next(
        undo + "add a broker (`tidemark cluster add`), or reduce the partition's replicas (`tidemark partition move`)",
    ))
}

/// During an upgrade, the cluster stores settings that some brokers do not know.
pub(super) fn warn_of_old_brokers(state: &ClusterState) {
    let releases = state.descriptions.newest().into_iter().flat_map(|own| &own.releases);
    for old in releases.filter(|one| one.level_max == 0) {
        output::note(&format!(
            "warning: broker {} has an old release, which ignores --throttle and gives partitions to drained brokers",
            old.broker_id
        ));
    }
}

impl Balance {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let ((admin, state), print_line) =
            (self.moves.target.state().await?, output::progress_printer(self.moves.json));
        if let Some(down) = state.brokers.iter().find(|one| !one.is_up()) {
            return Err(Failure::new(format!(
                "broker {} is not up, so the cluster cannot be balanced",
                down.broker.id
            ))
            .next("`tidemark cluster status --check` says why; bring the broker back, or drain and remove it"));
        }
        warn_of_old_brokers(&state);
        let plan = Plan::balance(&state);
        check_complete(&plan, &state)?;
        check_retention(&state.descriptions)?;
        self.moves.print(&plan, self.yes)?;
        for Placement { topic, partition, .. } in plan.crowded() {
            output::note(&format!(
                "warning: replicas of {topic}-{partition} share a rack, because the other racks lack the disk space"
            ));
        }
        let short = plan.short_of_space();
        for id in &short {
            output::note(&format!("warning: broker {id} lacks the disk space for its share of the replicas"));
        }
        for one in &state.brokers {
            let count = |replicas| {
                plan.partitions.iter().filter(|own| own.to.iter().take(replicas).any(|id| *id == one.broker.id)).count()
            };
            print_line(&format!(
                "broker {}: {} replicas, then {}; {} leaders, then {}",
                one.broker.id,
                one.holds,
                count(usize::MAX),
                one.leads,
                count(1)
            ))?;
        }
        if !self.yes {
            return Ok(print_line(if plan.changes().next().is_some() {
                "nothing was changed: add --yes to do it"
            } else {
                "no partition needs to move"
            })?);
        }
        self.moves.carry_out(&admin, &Vec::from_iter(plan.changes()), MOVES_MAX).await?;
        elect(&admin).await?;
        let limit = if short.is_empty() { "" } else { " as far as the disk space allows" };
        Ok(print_line(&format!("the cluster is balanced{limit}"))?)
    }
}

/// A replica that has just been filled may need a moment until it can lead.
async fn elect(admin: &Admin) -> Result<(), Failure> {
    for _ in 0..30 {
        let misplaced = crate::partition::misplaced(admin).await?;
        if misplaced.is_empty() {
            return Ok(());
        }
        for some in misplaced.chunks(MOVES_MAX) {
            let some: Vec<_> = some.iter().map(|(topic, partition)| (topic.as_str(), *partition)).collect();
            admin.elect_leaders(Some(&some)).await?;
        }
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
    Err(Failure::new("the replicas are balanced, but not all preferred leaders were elected")
        .next("`tidemark partition elect` shows why"))
}

impl MoveOptions {
    pub fn print(&self, plan: &Plan, will_apply: bool) -> Result<(), Failure> {
        let print_line = output::progress_printer(self.json);
        for one @ Placement { topic, partition, from, to, .. } in plan.changes() {
            let effort = match BTreeSet::from_iter(from) == BTreeSet::from_iter(to) {
                true => "only the leader changes".to_owned(),
                false => format!("{} to copy", DecimalBytes(one.copied_bytes() as u64)),
            };
            match self.json && !will_apply {
                true => output::print_line(&moved(topic, *partition, to, false).to_string())?,
                false => {
                    print_line(&format!("partition {topic}-{partition}: to {} (now {}; {effort})", ids(to), ids(from)))?
                }
            }
        }
        Ok(())
    }

    /// Moves the partitions, `at_once` at a time.
    pub async fn carry_out(&self, admin: &Admin, changes: &[&Placement], at_once: usize) -> Result<(), Failure> {
        let (print_line, all_brokers) = (output::progress_printer(self.json), [ConfigResource::Broker(None)]);
        if let Some(op) = self.throttle.clone() {
            // Apache Kafka would store the setting and ignore it.
            admin.describe_broker(admin.describe_cluster().await?.controller_id.unwrap_or_default()).await?;
            admin.alter_configs(&all_brokers[0], &[ConfigChange { name: MOVE_RATE.to_owned(), op }], false).await?;
        }
        let settings =
            admin.describe_configs(&all_brokers).await?.into_iter().flat_map(|(_, all)| all.unwrap_or_default());
        for rate in settings.filter(|one| one.name == MOVE_RATE).filter_map(|one| one.value?.parse().ok()) {
            print_line(&format!(
                "each broker receives at most {} per second; --throttle none ends that",
                DecimalBytes(rate)
            ))?;
        }
        let mut done = 0;
        let bytes = |count| DecimalBytes(changes[..count].iter().map(|one| one.copied_bytes() as u64).sum());
        for some in changes.chunks(at_once) {
            output::note(&format!(
                "{done} of {} partitions and {} of {} are moved",
                changes.len(),
                bytes(done),
                bytes(changes.len())
            ));
            let request = |one: &&Placement| PartitionMove {
                topic: one.topic.clone(),
                partition: one.partition,
                brokers: Some(one.to.clone()),
            };
            let moves: Vec<_> = some.iter().map(request).collect();
            begin(admin, &moves).await?;
            watch(admin, &moves, self.json).await?;
            done += some.len();
        }
        Ok(())
    }
}
