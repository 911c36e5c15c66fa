//! Runs each direction on one broker of the cluster, and keeps their problems.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures_util::FutureExt;
use tidemark_system::Mutex;
use tokio::sync::watch;

use super::{
    relay::Relay,
    survey::{Survey, topics_by_site},
};
use crate::{broker::Broker, message::DOWN_TOPIC, session::Duty};

pub(crate) struct Sites {
    pub(super) broker: Arc<Broker>,
    /// By the name of a site or of a relay's group.
    problems: Mutex<BTreeMap<String, String>>,
    /// The copies in which the relay has missed records, so that their retained messages must be fetched again.
    pub(super) incomplete: Mutex<BTreeSet<String>>,
}

impl Sites {
    pub fn start(broker: Arc<Broker>) -> Arc<Self> {
        let sites = Arc::new(Self { broker, problems: Mutex::default(), incomplete: Mutex::default() });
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
        loop {
            let mut duty = Duty::take(&self.broker.sessions, "sites").await;
            let (relay, (sender, topics)) = (Relay::new(&self, true), watch::channel(BTreeSet::new()));
            tokio::select! {
                () = relay.run(topics, &mut duty) => {}
                () = Survey { sites: &self, relay: &relay, topics: sender, has_history }.run() => {}
            }
            self.problems.lock().clear();
            duty.give_up().await;
        }
    }

    async fn relay_from_core(self: Arc<Self>) {
        let local = &self.broker.services.cluster.broker;
        let mut metadata = local.changes();
        while !local.comes_from_core(DOWN_TOPIC) && metadata.changed().await.is_ok() {}
        let topics = watch::Sender::new(BTreeSet::from([DOWN_TOPIC.to_owned()]));
        loop {
            let mut duty = Duty::take(&self.broker.sessions, "core").boxed().await;
            Relay::new(&self, false).run(topics.subscribe(), &mut duty).boxed().await;
            duty.give_up().await;
        }
    }
}
