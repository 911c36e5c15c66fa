//! Reports what needs an operator in the queues whose partitions this broker leads.

use std::collections::{BTreeMap, BTreeSet};

use tidemark_wire::{
    broker::{BrokerProblem, kind},
    health::{HealthSource, Loss},
    queue::QueueStatus,
    queue_admin::DeadKind,
};

use super::{Queues, SharePartition, states::ASIDE_MAX};

/// Dead letters may have a reader of their own, so they are reported only for this long.
const LETTERS_REPORTED_MS: u64 = 3_600_000;

/// Returns a group's name as a shell needs it.
fn quoted(group: &str) -> String {
    let is_plain = group.chars().all(|c| c.is_alphanumeric() || "._-/:".contains(c));
    if is_plain {
        group.to_owned()
    } else {
        format!("'{}'", group.replace('\'', r"'\''").replace(char::is_control, " "))
    }
}

impl SharePartition {
    fn describe_obstacle(&self, status: QueueStatus) -> Option<String> {
        let (group, problem) = (&self.group_id, status.problem?);
        if status.unwritten_letters > 0 {
            let problem = problem.replace("set GROUP", &format!("set {}", quoted(group)));
            return Some(format!(
                "the queue {group:?} cannot write its dead letters, and stops when too many wait: {problem}"
            ));
        }
        // A long backlog of one key is no problem.
        (status.delayed > ASIDE_MAX / 2 || status.in_progress > ASIDE_MAX / 4)
            .then(|| format!("the queue {group:?} is held up in {}: {problem}", self.topic))
    }

    fn describe_hold(&self) -> Option<String> {
        let (group, topic, name) = (&self.group_id, &self.topic, quoted(&self.group_id));
        let full = self.partition.nearly_full_hold(group)?;
        let consequence = match (full.refuses, full.has_refused) {
            (true, true) => "its senders must wait now",
            (true, false) => "beyond that its senders must wait",
            (false, _) => "beyond that retention can delete the oldest",
        };
        Some(format!(
            "the queue {group:?} holds at least {}% of the {} bytes that it may hold in {topic}-{}, and {consequence}; \
             deal with its waiting and dead records, or raise tidemark.hold.bytes of the topic; if nobody needs the queue, run \
             `tidemark queue set {name} --hold off` and `tidemark queue delete {name}`",
            // A report that changes all the time would keep an edge's link busy.
            (full.bytes.saturating_mul(4) / full.bytes_max.max(1)).min(4) * 25,
            full.bytes_max,
            self.id().1,
        ))
    }

    /// Returns the failed records on the list, and whether others have got a letter lately.
    fn deaths(&self) -> (i64, bool) {
        let deaths = self.with(|guarded, at| {
            let is_recent = guarded.letter_ms.is_some_and(|ms| at.now_ms < ms + LETTERS_REPORTED_MS);
            let listed = if at.settings.gives_up_letters { 0 } else { guarded.states.dead.count(DeadKind::Failed) };
            (listed, is_recent && guarded.states.counts.dead() > 0)
        });
        deaths.unwrap_or_default()
    }
}

fn describe_deaths(group: &str, listed: i64) -> String {
    let name = quoted(group);
    if listed == 0 {
        return format!(
            "the queue {group:?} has written dead letters within the last hour; `tidemark queue peek {name} --dead` lists \
             them, and `tidemark queue redrive {name}` delivers their records again"
        );
    }
    format!(
        "the queue {group:?} has {listed} dead {}; `tidemark queue peek {name} --dead` lists them, `tidemark queue redrive \
         {name}` delivers them again, and `tidemark queue purge {name} --dead` gives them up",
        if listed == 1 { "record" } else { "records" }
    )
}

#[deny(clippy::missing_trait_methods)]
impl HealthSource for Queues {
    fn problems(&self) -> Vec<BrokerProblem> {
        let (mut messages, mut dead) = (BTreeSet::new(), BTreeMap::<String, i64>::new());
        for (queue, status) in self.statuses() {
            messages.extend(queue.describe_obstacle(status));
            messages.extend(queue.describe_hold());
            let (listed, has_letters) = queue.deaths();
            if listed > 0 || has_letters {
                *dead.entry(queue.group_id.clone()).or_default() += listed;
            }
        }
        let deaths = dead.iter().map(|(group, listed)| describe_deaths(group, *listed));
        let problems = messages.into_iter().map(|message| BrokerProblem::new(kind::QUEUE, message));
        problems.chain(deaths.map(|message| BrokerProblem::new(kind::DEAD_RECORDS, message))).collect()
    }

    fn losses(&self) -> Vec<Loss> {
        let mut losses = Vec::new();
        for (queue, QueueStatus { queue_id, counts, .. }) in self.statuses() {
            let (group, topic, partition) = (&queue.group_id, &queue.topic, queue.id().1);
            if let removed @ 1.. = counts.removed {
                let message = format!(
                    "{removed} offsets of {topic}-{partition} have left the log before the queue {group:?} had finished them"
                );
                losses.push(Loss::counted(format!("queue/{queue_id}"), removed, message));
            }
            if let forgotten @ 1.. = queue.guarded.lock().states.dead.forgotten {
                let message = format!(
                    "{forgotten} dead records of the queue {group:?} in {topic}-{partition} can no longer be redriven, \
                     because they have left the log or were too many; `tidemark queue set {} --dead-letters dlq.NAME` \
                     keeps copies of later ones",
                    quoted(group)
                );
                losses.push(Loss::counted(format!("dead-records/{queue_id}"), forgotten, message));
            }
        }
        losses
    }
}
