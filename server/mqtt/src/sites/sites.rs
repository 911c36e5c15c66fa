//! Runs each direction on one broker of the cluster, and keeps their problems.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures_util::FutureExt;
use tidemark_jobs::Turn;
use tidemark_system::Mutex;
use tokio::sync::{Notify, watch};

use super::{
    relay::{END_WITHIN, Relay},
    survey::{OFFLINE_PAUSE, Survey, topics_by_site},
};
use crate::{broker::Broker, message::DOWN_TOPIC, refusal::Result, session::Duty};

pub(crate) struct Sites {
    pub(super) broker: Arc<Broker>,
    /// By the name of a site or of a relay's group.
    problems: Mutex<BTreeMap<String, String>>,
    /// The copies in which the relay has missed records, so that their retained messages must be fetched again.
    pub(super) incomplete: Mutex<BTreeSet<String>>,
    pub(super) has_incomplete: Notify,
}

impl Sites {
    pub fn start(broker: Arc<Broker>) -> Arc<Self> {
        let sites = Arc::new(Self {
            broker,
            problems: Mutex::default(),
            incomplete: Mutex::default(),
            has_incomplete: Notify::new(),
        });
        let services = &sites.broker.services;
        if services.options.shows_sites {
            services.cluster.spawn(sites.clone().relay_from_edges().boxed());
        }
        if services.options.accepts_from_core {
            services.cluster.spawn(sites.clone().relay_from_core().boxed());
        }
        sites
    }

    pub fn problems(&self) -> Vec<String> {
        self.problems.lock().values().take(10).cloned().collect()
    }

    pub(super) fn has_problem(&self, subject: &str) -> bool {
        self.problems.lock().contains_key(subject)
    }

    pub(super) fn report(&self, subject: &str, problem: Option<String>) {
        let mut problems = self.problems.lock();
        match problem {
            Some(problem) if problems.insert(subject.to_owned(), problem.clone()).is_none() => {
                self.broker.services.warn(format_args!("{problem}"))
            }
            Some(_) => {}
            None => drop(problems.remove(subject)),
        }
    }

    async fn relay_from_edges(self: Arc<Self>) {
        // A new core creates no topic yet, because a backup may be restored into it.
        let local = &*self.broker.services.cluster.broker;
        let (mut metadata, mut has_history) = (local.changes(), true);
        while topics_by_site(local).is_empty() && metadata.changed().await.is_ok() {
            has_history = local.is_restoring();
        }
        let job = self.broker.services.job("mqtt-sites", "the MQTT topics of the edges are not shown yet");
        job.owned_by(Duty::new(&self.broker.sessions, "sites"))
            .retrying(OFFLINE_PAUSE, OFFLINE_PAUSE)
            .finishing_within(END_WITHIN)
            .finally(|| async { self.problems.lock().clear() }.boxed())
            .run_with(|| (), |(), turn| self.survey_and_relay(has_history, turn).boxed())
            .await;
    }

    async fn survey_and_relay(&self, has_history: bool, turn: &mut Turn<'_>) -> Result {
        let relay = Relay::new(self, true);
        let survey = Survey { sites: self, relay: &relay, topics: watch::Sender::default(), has_history };
        survey.begin().await?;
        turn.note_progress();
        let job = relay.job().until(turn.ended());
        tokio::select! {
            () = relay.run(job, survey.topics.subscribe()) => {}
            () = survey.run() => {}
        }
        Ok(())
    }

    async fn relay_from_core(self: Arc<Self>) {
        let local = &self.broker.services.cluster.broker;
        let mut metadata = local.changes();
        while !local.comes_from_core(DOWN_TOPIC) && metadata.changed().await.is_ok() {}
        let topics = watch::Sender::new(BTreeSet::from([DOWN_TOPIC.to_owned()]));
        let relay = Relay::new(&self, false);
        relay.run(relay.job().owned_by(Duty::new(&self.broker.sessions, "core")), topics.subscribe()).await;
    }
}
