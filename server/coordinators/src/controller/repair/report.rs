//! Tells operators what the repair does about each absent broker, and takes their commands.

use std::time::Duration;

use tidemark_messages::repair::{
    AbsentBroker, ManageRepairRequest, ManageRepairResponse, PAUSE, SHOW, TURN_OFF, TURN_ON,
};
use tidemark_wire::{
    amount::rough_span,
    broker::{BrokerProblem, kind},
};

use super::partitions_on;
use crate::{
    controller::{Controller, ControllerError},
    metadata::{Image, PartitionInfo, Repair},
};

impl Controller {
    /// Handles ManageRepair.
    #[doc(hidden)]
    pub async fn manage_repair(&self, request: &ManageRepairRequest) -> Result<ManageRepairResponse, ControllerError> {
        match (request.action, request.pause_ms) {
            (SHOW, _) => self.lead().await?,
            (TURN_ON | TURN_OFF, _) => {
                let switch = |repair: &mut Repair| {
                    repair.is_on = request.action == TURN_ON;
                    // A script that makes sure that the repair is on must not end the pause of a maintenance.
                    if !repair.is_on {
                        repair.paused_until_ms = 0;
                    }
                };
                self.change_repair(switch).await?;
            }
            (PAUSE, 0) => self.change_repair(|repair| repair.paused_until_ms = 0).await?,
            (PAUSE, 1..) => {
                let until_ms = self.wall_ms().saturating_add(request.pause_ms);
                self.change_repair(|repair| repair.paused_until_ms = if repair.is_on { until_ms } else { 0 }).await?;
            }
            _ => return Err(ControllerError::InvalidRequest("The action or the pause is invalid.".to_owned())),
        }
        Ok(ManageRepairResponse {
            is_on: self.image().repair().is_on,
            paused_ms: self.paused_ms(),
            after_ms: self.repair_setting(Repair::AFTER_MS) as i64,
            rate: self.repair_setting(Repair::RATE) as i64,
            absent: self.absences().into_iter().map(|(id, time)| self.describe_absence(id, time)).collect(),
            ..Default::default()
        })
    }

    /// Names the brokers whose time is up, if this broker is the controller.
    #[doc(hidden)]
    pub fn repair_problems(&self) -> Vec<BrokerProblem> {
        let is_active = self.active_controller() == Some(self.config.node_id);
        let overdue = self.absences().into_iter().filter(|(_, time)| is_active && *time >= self.repair_after());
        overdue.map(|(id, time)| BrokerProblem::new(kind::REPAIR, self.describe_absence(id, time).message)).collect()
    }

    fn paused_ms(&self) -> i64 {
        self.image().repair().paused_until_ms.saturating_sub(self.wall_ms()).max(0)
    }

    pub(super) fn describe_choice_against_repair(&self) -> Option<String> {
        if !self.image().repair().is_on {
            return Some("the repair is off, and `tidemark cluster repair --on` turns it on".to_owned());
        }
        let rest = rough_span(Some(self.paused_ms()).filter(|ms| *ms > 0)?);
        Some(format!("the repair is paused for {rest}, and `tidemark cluster repair --resume` ends the pause"))
    }

    fn describe_absence(&self, id: i32, time: Duration) -> AbsentBroker {
        let image = self.image();
        let replicas = partitions_on(&image, id).count();
        let is_moving = |info: &&PartitionInfo| info.wanted_on(id).is_none() && !self.is_stuck(&image, info);
        let moving = partitions_on(&image, id).filter(is_moving).count();
        let votes = self.voter_ids().contains(&id);
        let rest = self.repair_after().saturating_sub(time);
        let obstacle = if rest.is_zero() { self.repair_obstacle() } else { self.describe_choice_against_repair() };
        let progress = format!("{moving} of its {replicas} remaining replicas are moving to other brokers");
        let next = match obstacle {
            _ if replicas == 0 && !votes => {
                format!(
                    "it has no replica and no vote any more, and `tidemark cluster remove {id}` forgets it once it is stopped"
                )
            }
            Some(obstacle) if moving > 0 => format!("{progress}; {obstacle}"),
            Some(obstacle) => obstacle,
            None if moving > 0 => progress,
            None if !rest.is_zero() => {
                format!("in {}, brokers that have room begin to replace it", rough_span(rest.as_millis() as i64))
            }
            None => self.describe_remainder(id, replicas),
        };
        let absent_ms = time.as_millis() as i64;
        let message = format!("broker {id} has been absent for {}; {next}", rough_span(absent_ms));
        AbsentBroker { broker: id, absent_ms, replicas: replicas as i32, moving: moving as i32, votes, message }
    }

    /// Whether the sound brokers have no majority of a partition's replicas. A move that has begun then stands still.
    fn is_stuck(&self, image: &Image, info: &PartitionInfo) -> bool {
        let is_sound = |id: &i32| image.broker(*id).is_some_and(|broker| self.is_sound(broker));
        let is_empty = |id: &i32| info.adding().contains(id) && !info.isr.contains(id);
        info.broker_ids().iter().filter(|id| is_sound(id) && !is_empty(id)).count() * 2 <= info.replicas.len()
    }

    /// Says why nothing moves, although the repair may work.
    fn describe_remainder(&self, id: i32, replicas: usize) -> String {
        let image = self.image();
        let stuck = partitions_on(&image, id).filter(|info| self.is_stuck(&image, info)).count();
        let mut causes = Vec::new();
        if stuck > 0 {
            causes.push(format!("{stuck} of its partitions have no majority without it, so it must return"));
        }
        if replicas > stuck
            && self.repair.lock().empty_plan.is_some_and(|(_, then)| then >= replicas)
            && !image.has_targets()
        {
            causes.push(format!(
                "no other broker has room for {} of its replicas, so add a broker or disk space",
                replicas - stuck
            ));
        } else if replicas == 0 && self.next_voter().is_none() {
            causes.push("no other broker can take its vote, so add one".to_owned());
        }
        if causes.is_empty() { "the repair is replacing it".to_owned() } else { causes.join("; ") }
    }
}
