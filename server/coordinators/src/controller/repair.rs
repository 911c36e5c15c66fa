//! Moves the replicas and the vote of a broker that has been absent for long. `report` says what is happening, and takes an
//! operator's commands.
//!
//! The job uses the ordinary reassignments and changes of voters, so it cannot lose a record that those would keep.

mod report;

use std::{collections::BTreeSet, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_jobs::{Next, Runner};
use tokio::time::Instant;

use super::{Controller, ControllerError, Reassignment, VoterKey};
use crate::metadata::{Broker, Image, MetadataRecord, PartitionInfo, Repair};

const INTERVAL: Duration = Duration::from_secs(1);
/// Planning asks every broker for all its replicas, so a plan without a move is not repeated sooner.
const PLAN_AGAIN_AFTER: Duration = Duration::from_secs(30);
/// After a power cut the brokers return one by one, so a new controller first waits for the others.
const NEW_CONTROLLER_WAIT: Duration = Duration::from_secs(60);
const VOTER_CATCH_UP: Duration = Duration::from_secs(15);

/// Returns the next moves away from these brokers. Only a client can find the sizes of all replicas and disks.
#[doc(hidden)]
pub type RepairPlanner<'a> =
    dyn Fn(BTreeSet<i32>) -> BoxFuture<'a, Result<Vec<Reassignment>, String>> + Send + Sync + 'a;

/// What the job has found on this controller.
#[derive(Debug, Default)]
pub(super) struct Progress {
    began: Option<Instant>,
    /// When a plan last had no move, and how many replicas the absent brokers had then.
    empty_plan: Option<(Instant, usize)>,
}

/// Returns the partitions that have a replica on a broker, or are getting one there.
fn partitions_on(image: &Image, id: i32) -> impl Iterator<Item = &PartitionInfo> {
    image.topics().flat_map(|topic| &topic.partitions).filter(move |info| info.replica_on(id).is_some())
}

impl Controller {
    /// Runs the job while this broker is the controller. Never returns.
    #[doc(hidden)]
    pub async fn keep_repairing(&self, jobs: &Runner, planner: &RepairPlanner<'_>) {
        let job = jobs.job("repair", "an absent broker cannot be replaced").owned_by(self.while_active());
        let begin = || *self.repair.lock() = Progress { began: Some(Instant::now()), empty_plan: None };
        job.woken_by(self.liveness().follow())
            .retrying(INTERVAL, PLAN_AGAIN_AFTER)
            .run_with(begin, |(), _| self.repair_once(planner).boxed())
            .await;
    }

    async fn repair_once(&self, planner: &RepairPlanner<'_>) -> Result<Next, String> {
        let absences = self.absences();
        let image = self.image();
        if absences.is_empty() && image.repair().replaced.is_empty() && image.repair().vote.is_none() {
            return Ok(Next::Woken);
        }
        let may_begin = self.repair_obstacle().is_none();
        let overdue = absences.iter().filter(|(_, time)| may_begin && *time >= self.repair_after());
        let gone: BTreeSet<i32> = overdue.map(|(id, _)| *id).collect();
        let is_moving = |id: &i32| partitions_on(&image, *id).any(|info| info.wanted_on(*id).is_none());
        let noted = self.change_repair(|repair| {
            repair.replaced.retain(is_moving);
            repair.replaced.extend(&gone);
        });
        noted.await.map_err(|error| error.to_string())?;
        let voted = self.move_vote(&gone).await;
        self.move_replicas(gone, planner).await?;
        voted.map(|()| Next::Within(INTERVAL)).map_err(|error| error.to_string())
    }

    async fn change_repair(&self, change: impl FnOnce(&mut Repair)) -> Result<(), ControllerError> {
        self.commit_planned(|image| {
            let mut repair = image.repair().clone();
            change(&mut repair);
            Vec::from_iter((repair != *image.repair()).then_some(MetadataRecord::Repair(repair)))
        })
        .await
    }

    fn repair_setting(&self, key: &str) -> u64 {
        Repair::setting(key, &self.image(), self.config.node_id, &self.config.broker_defaults).unwrap_or(u64::MAX / 2)
    }

    fn repair_after(&self) -> Duration {
        Duration::from_millis(self.repair_setting(Repair::AFTER_MS))
    }

    /// Returns the brokers that are fenced or out of service, and for how long they have been.
    fn absences(&self) -> Vec<(i32, Duration)> {
        let view = self.liveness().view();
        view.peers.iter().filter_map(|(id, peer)| Some((*id, peer.absent_since?.elapsed()))).collect()
    }

    fn voter_ids(&self) -> Vec<i32> {
        self.quorum().voters.iter().map(|voter| voter.broker_id).collect()
    }

    fn is_sound(&self, broker: &Broker) -> bool {
        match broker.id == self.config.node_id {
            true => self.liveness().own().impairment.is_none(),
            false => !broker.fenced && self.liveness().peer(broker.id).is_fit(),
        }
    }

    /// Returns why no move may begin now.
    fn repair_obstacle(&self) -> Option<String> {
        let image = self.image();
        let voters = self.voter_ids();
        let after = self.repair_after();
        let sound: Vec<_> = image.brokers().filter(|broker| self.is_sound(broker)).collect();
        let has_duties = |broker: &&Broker| voters.contains(&broker.id) || image.replicas_on(broker.id) > 0;
        let missing: Vec<_> = image.brokers().filter(|broker| !self.is_sound(broker)).filter(has_duties).collect();
        let is_overdue = |id| self.liveness().peer(id).absent_since.is_some_and(|since| since.elapsed() >= after);
        if let Some(choice) = self.describe_choice_against_repair() {
            Some(choice)
        } else if sound.len() <= missing.len() {
            Some("the repair waits until more than half of the brokers work".to_owned())
        } else if let Some(other) = missing.iter().find(|broker| !is_overdue(broker.id)) {
            Some(format!("the repair waits for broker {}, which has failed more recently", other.id))
        } else if sound.windows(2).any(|pair| pair[0].release() != pair[1].release()) {
            Some("the repair waits until all running brokers have the same release".to_owned())
        } else if self.repair.lock().began.is_none_or(|at| at.elapsed() < NEW_CONTROLLER_WAIT.min(after)) {
            Some("the repair waits for up to a minute, because the controller is new".to_owned())
        } else {
            None
        }
    }

    /// Returns the observer that should get an absent voter's vote, in a rack without a working voter if possible.
    fn next_voter(&self) -> Option<i32> {
        let image = self.image();
        let voters = self.voter_ids();
        let sound = || image.brokers().filter(|broker| self.is_sound(broker));
        let shares_rack = |new: &&Broker| sound().any(|one| voters.contains(&one.id) && one.rack == new.rack);
        let observers = sound().filter(|broker| !voters.contains(&broker.id) && !image.is_cordoned(broker.id));
        observers.min_by_key(shares_rack).map(|broker| broker.id)
    }

    /// The new voter comes first, so that the cluster never has fewer working voters than before.
    async fn move_vote(&self, gone: &BTreeSet<i32>) -> Result<(), ControllerError> {
        let voters = self.voter_ids();
        let key = |broker_id| VoterKey { cluster_id: None, broker_id, directory_id: Default::default() };
        let half_done = self.image().repair().vote.filter(|pair| pair.iter().all(|id| voters.contains(id)));
        match (half_done, voters.iter().copied().find(|id| gone.contains(id)), self.next_voter()) {
            (Some([old, new]), ..) => {
                let is_back = self.image().broker(old).is_some_and(|broker| self.is_sound(broker));
                self.remove_voter(&key(if is_back { new } else { old })).await?;
            }
            (None, Some(old), Some(new)) => {
                tracing::warn!(from = old, to = new, "the repair moves the vote of an absent broker");
                self.change_repair(|repair| repair.vote = Some([old, new])).await?;
                self.add_voter(&key(new), VOTER_CATCH_UP).await?;
                self.remove_voter(&key(old)).await?;
            }
            // Three voters survive a further failure, and three of four do not.
            (None, Some(old), None) if voters.len().is_multiple_of(2) && voters.len() > 2 => {
                self.remove_voter(&key(old)).await?;
            }
            _ => {}
        }
        self.change_repair(|repair| repair.vote = None).await
    }

    async fn move_replicas(&self, gone: BTreeSet<i32>, planner: &RepairPlanner<'_>) -> Result<(), String> {
        let image = self.image();
        let replicas = gone.iter().map(|id| partitions_on(&image, *id).count()).sum();
        let pause = PLAN_AGAIN_AFTER.min(self.repair_after());
        let is_known = self.repair.lock().empty_plan.is_some_and(|(at, then)| then == replicas && at.elapsed() < pause);
        if replicas == 0 || is_known {
            return Ok(());
        }
        let moves = planner(gone.clone()).await?;
        self.repair.lock().empty_plan = moves.is_empty().then(|| (Instant::now(), replicas));
        // The plan has taken a while, in which an operator may have paused the repair.
        let is_back = |id: &i32| self.liveness().peer(*id).absent_since.is_none();
        if moves.is_empty() || self.repair_obstacle().is_some() || gone.iter().any(is_back) {
            return Ok(());
        }
        let mut outcome = Ok(());
        for (Reassignment { topic, partition, brokers }, result) in
            moves.iter().zip(self.alter_reassignments(&moves, false).await)
        {
            let to = brokers.as_deref().unwrap_or_default();
            match result {
                Ok(()) => tracing::info!(topic, partition, ?to, "the repair moves a replica of an absent broker"),
                Err(error) => outcome = Err(format!("{topic}-{partition} cannot move: {error}")),
            }
        }
        outcome
    }
}
