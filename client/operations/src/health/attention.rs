//! Finds what needs attention, and sums a cluster up for the console.

use serde::Serialize;
use serde_json::{Value, json};
use tidemark_client::wire::{
    broker::{days, kind},
    own_topics::is_state,
};

use super::{BrokerState, ClusterState, PartitionState};

/// Something that an operator should look at.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Concern {
    /// Whether clients or data are affected now.
    pub urgent: bool,
    /// A stable name, such as `broker-down`.
    pub kind: String,
    /// The thing, the cause and the next step.
    pub message: String,
}

impl ClusterState {
    /// Returns the next step for partitions that accept no writes.
    #[doc(hidden)]
    pub fn advice_for_stuck_partitions(&self) -> &'static str {
        match self.brokers.iter().all(BrokerState::is_up) {
            true => "all brokers run, so check again when an election has had a few seconds",
            false => "bring the missing brokers back",
        }
    }

    /// Returns everything that needs attention, the urgent things first.
    pub fn concerns(&self) -> Vec<Concern> {
        let mut all = Vec::new();
        let mut add = |urgent, kind: &str, message| all.push(Concern { urgent, kind: kind.to_owned(), message });
        if self.is_denied {
            add(
                false,
                "denied",
                "the brokers cannot be checked without the permission Describe on the cluster".to_owned(),
            );
        }
        if self.is_cut_off || self.controller.is_none() {
            add(
                true,
                "no-controller",
                "no controller answers; more than half of the voters must run and be reachable".to_owned(),
            );
        }
        for one in &self.brokers {
            let id = one.broker.id;
            // A broker whose list of problems has not arrived may have some.
            let has_answered = one.is_reached && self.descriptions.0.contains_key(&id);
            if self.descriptions.explains_silence_of(id) {
                continue;
            } else if one.is_fenced || !(has_answered || self.is_denied) {
                let state = if one.is_fenced {
                    "is down, or has only just returned; if it does not run, start it, or drain and remove it"
                } else {
                    "does not answer; check its process, and the network to it"
                };
                add(false, "broker-down", format!("broker {id} at {} {state}", one.broker.address()));
            } else if let Some((free, total)) = one.disk.filter(|(free, total)| *free < total / 20) {
                add(
                    false,
                    "low-disk",
                    format!(
                        "broker {id} has {} % of its disk left; add space, or shorten the retention",
                        free * 100 / total
                    ),
                );
            }
        }
        let lags = |one: &PartitionState| one.is_under_replicated() && !one.is_stuck();
        if let Some(names) = self.names_of(PartitionState::is_stuck) {
            add(true, "offline", format!("clients cannot write to {names}; {}", self.advice_for_stuck_partitions()));
        }
        if let Some(names) = self.names_of(lags) {
            add(false, "under-replicated", format!("a replica is not in sync in {names}; stop no further broker"));
        }
        for (kind, line) in self.descriptions.problem_lines() {
            add(
                [kind::DISK, kind::DAMAGE, kind::MISSING_PARTITIONS, kind::LOSS, kind::RECOVERY].contains(&kind),
                kind,
                line,
            );
        }
        all.sort_by_key(|one| !one.urgent);
        all
    }

    /// Returns the whole days until a broker's disk is full, if it fills up.
    #[doc(hidden)]
    pub fn disk_full_in_days(&self, broker: i32) -> Option<u64> {
        Some(self.description(broker)?.disk_full_in_s? / 86_400)
    }

    /// Returns what an operator may want to know, although it needs no attention.
    #[doc(hidden)]
    pub fn notes(&self) -> Vec<String> {
        let of_brokers =
            self.descriptions.0.keys().filter_map(|id| Some((id, self.description(*id)?))).flat_map(|(id, own)| {
                let is_problem = own.problems.iter().any(|one| [kind::DISK, kind::DISK_FILLING].contains(&&*one.kind));
                let full_in = own.disk_full_in_s.filter(|_| !is_problem).map(days);
                let forecast = full_in.map(|days| format!("at the present rate, the disk will be full in {days}"));
                forecast.into_iter().chain(own.notes.iter().cloned()).map(move |note| format!("broker {id}: {note}"))
            });
        of_brokers.collect()
    }

    fn names_of(&self, is_meant: fn(&PartitionState) -> bool) -> Option<String> {
        let meant = || self.partitions.iter().filter(|one| is_meant(one));
        let example = meant().min_by_key(|one| is_state(&one.topic))?;
        Some(match meant().count() {
            1 => format!("the partition {}-{}", example.topic, example.partition),
            count => format!("{count} partitions, such as {}-{}", example.topic, example.partition),
        })
    }

    /// Returns the concerns, the brokers and the totals.
    pub fn summary(&self) -> Value {
        let broker = |one: &BrokerState| {
            let (mut row, id) = (one.to_json(), one.broker.id);
            let release =
                self.descriptions.newest().and_then(|own| own.releases.iter().find(|release| release.broker_id == id));
            (row["drained"], row["version"]) = (self.is_drained(id).into(), release.map(|own| &*own.release).into());
            let full_in_days = self.disk_full_in_days(id);
            let disk = |(free, total): (i64, i64)| json!({"log_bytes": one.bytes, "free_bytes": free, "total_bytes": total, "full_in_days": full_in_days});
            row["disk"] = one.disk.map(disk).into();
            let traffic = self.description(id).map(|own| &own.traffic);
            row["traffic"] = traffic
                .map(|own| json!({"records_in": own.records_in, "bytes_in": own.bytes_in, "bytes_out": own.bytes_out}))
                .into();
            row
        };
        json!({
            "cluster_id": self.cluster_id,
            "concerns": self.concerns(),
            "brokers": self.brokers.iter().map(broker).collect::<Value>(),
            "partitions": self.partitions.len(),
            "moving": self.partitions.iter().filter(|one| one.moves()).count(),
        })
    }
}
