//! Collects the problems and the losses of this broker and of the parts in its process.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, Weak},
};

use tidemark_messages::totals::SumUpPartitionsResponse;
use tidemark_system::Mutex;
use tidemark_wire::{
    broker::{BrokerProblem, kind},
    edge::CORE_TOPIC,
    health::{HealthSource, Loss},
};

use super::BrokerServices;
use crate::partition::ScanCache;

/// The list of problems names no more losses.
const LOSSES_SHOWN_MAX: usize = 20;

/// The parts outside the broker, and the last looks at its partitions.
#[derive(Default)]
pub struct HealthSources {
    /// A part reports until it is dropped.
    parts: Mutex<Vec<Weak<dyn HealthSource>>>,
    pub(super) readiness: ScanCache<()>,
    pub(super) totals: ScanCache<SumUpPartitionsResponse>,
}

impl fmt::Debug for HealthSources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HealthSources").finish_non_exhaustive()
    }
}

impl HealthSources {
    pub(crate) fn add(&self, source: Weak<dyn HealthSource>) {
        self.parts.lock().push(source);
    }
}

impl BrokerServices {
    fn ask_sources<T>(&self, ask: fn(&dyn HealthSource) -> Vec<T>) -> Vec<T> {
        let added: Vec<Arc<_>> = self.health.parts.lock().iter().filter_map(Weak::upgrade).collect();
        let own: [&dyn HealthSource; 4] =
            [&super::recovery::RecoveryHealth(self), &super::routes::RouteHealth(self), &*self.queues, &self.jobs];
        own.into_iter().chain(added.iter().map(|source| &**source as _)).flat_map(ask).collect()
    }

    /// Returns what an operator of this broker should know.
    pub fn problems(&self) -> Vec<BrokerProblem> {
        let (controller, image) = (&self.controller, self.controller.image());
        let mut problems = [
            controller.liveness().view().problems(self.node_id),
            self.config.problems.clone(),
            controller.setting_problems(),
            controller.replica_problems(),
            controller.repair_problems(),
            controller.file_problems(),
            self.partitions.problems(),
            // All work of such a broker fails, and would blame partitions that others serve.
            if controller.liveness().own().is_out_of_service {
                Vec::new()
            } else {
                self.ask_sources(|source| source.problems())
            },
        ]
        .concat();
        problems.extend(image.restore().problem().map(|message| BrokerProblem::new(kind::RESTORE, message)));
        let loading = image.undo().loading.keys().filter_map(|id| image.topic_by_id(*id));
        for topic in loading.filter(|_| controller.active_controller() == Some(self.node_id)) {
            let message = format!(
                "topic {} is closed to clients until its restore ends; if that has stopped, repeat the command `tidemark topic restore`",
                topic.name
            );
            problems.push(BrokerProblem::new(kind::RESTORE, message));
        }
        problems.extend(controller.membership_problem());
        problems.extend(self.store_problems().into_iter().map(|message| BrokerProblem::new(kind::STORE, message)));
        if self.metrics.has_unusable_tls_file() {
            let message = "a changed keystore, truststore or revocation list is unusable, so the previous one is still in \
                           use; correct the file that the broker's log names before the next start";
            problems.push(BrokerProblem::new(kind::CERTIFICATE, message));
        }
        if let Some(days) = self.metrics.certificate_days().filter(|days| *days < 14) {
            let state = if days < 0 { "has expired" } else { "has less than 14 days left" };
            let message = format!(
                "a certificate or its CA {state}, and the broker's log says which; `tidemark cert renew` replaces a certificate, \
                 `tidemark cert rotate` replaces the CAs, and an edge with --join-certificate needs only its link to the core"
            );
            problems.push(BrokerProblem::new(kind::CERTIFICATE, message));
        }
        if image.has_namespaces() && image.topic(CORE_TOPIC).is_some() && !self.config.accepts_edges {
            let message =
                "the cluster has edges, but this broker accepts none; restart it with --edge-listen HOST:PORT";
            problems.push(BrokerProblem::new(kind::EDGE_PORT, message));
        }
        let (losses, first_step) =
            (self.open_losses(), if image.records_losses() { "" } else { "`tidemark cluster upgrade` and then " });
        for loss in losses.iter().take(LOSSES_SHOWN_MAX) {
            let message = format!(
                "{}; to end this report, run {first_step}`tidemark cluster acknowledge {}`",
                loss.describe(),
                loss.code()
            );
            problems.push(BrokerProblem::new(kind::LOSS, message));
        }
        if let more @ 1.. = losses.len().saturating_sub(LOSSES_SHOWN_MAX) {
            problems
                .push(BrokerProblem::new(kind::LOSS, format!("`tidemark cluster losses` lists {more} more losses")));
        }
        problems
    }

    pub(super) fn store_problems(&self) -> Vec<String> {
        const NO_STORE: &str = "the broker has tiered partitions, but neither uploads them nor serves their old records; restart it with --remote URL";
        let needs_store = || self.partitions.tiered().iter().any(|partition| partition.tier_settings().is_some());
        match &self.tiering {
            Some(tiering) => tiering.problems(),
            None => Vec::from_iter(
                (self.controller.image().remote().is_used() && needs_store()).then(|| NO_STORE.to_owned()),
            ),
        }
    }

    /// Returns the losses that the parts report and that the metadata lacks.
    pub(crate) fn unrecorded_losses(&self) -> Vec<Loss> {
        let (mut losses, image) = (self.ask_sources(|source| source.losses()), self.controller.image());
        losses.retain(|loss| image.losses().stored(loss).is_none());
        losses
    }

    /// Returns the losses that nobody has acknowledged.
    pub(crate) fn open_losses(&self) -> Vec<Loss> {
        let (newer, image) = (self.unrecorded_losses(), self.controller.image());
        let replaced: BTreeSet<_> = newer.iter().map(|one| (&one.site, &one.id)).collect();
        let mut open: Vec<Loss> = image
            .losses()
            .all()
            .filter(|loss| !loss.is_acknowledged && !replaced.contains(&(&loss.site, &loss.id)))
            .cloned()
            .collect();
        open.sort_by_key(|loss| loss.at_ms);
        [open, newer].concat()
    }
}
