//! Mirrors between two clusters without a properties file, and chooses the mode of each topic.
//!
//! Exact mode takes a topic if the target is a Tidemark and the topic is new there, has never had a record, or was
//! created by that mode. Relay mode takes the others, and it starts only when there is such a topic.

use std::{collections::HashSet, sync::Arc, time::Duration};

use futures_util::{
    FutureExt, TryFutureExt,
    future::{BoxFuture, try_join},
};
use tidemark_client::{Admin, Client, ClientConfig, ClientError, admin::MirrorState};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::run::{self, follow_stored_limit, until_shutdown};
use crate::{
    MirrorConfig, MirrorError, Mode, Selection, TopicRule, backoff,
    discovery::{Listing, copies_from},
    lookup::{exact_copies, was_written},
    pace::{POLL_PAUSE_MAX, poll_pause},
    relay::{
        clients::{connect, describe, is_same_cluster, selected_names},
        config::{Endpoint, FlowConfig},
        error::FlowError,
        filter::CopyFilter,
        session::{Stop, stopped},
        state::State,
    },
};

/// The topics of relay mode, and the ids of source and target. The ids are `None` until both have been reached.
#[derive(Debug, Default)]
struct Routing {
    relayed: HashSet<String>,
    clusters: Option<(String, String)>,
}

/// The share of one mode in the selected topics.
#[derive(Debug)]
struct Share {
    selection: Selection,
    routing: watch::Receiver<Routing>,
    is_relay: bool,
}

#[deny(clippy::missing_trait_methods)]
impl TopicRule for Share {
    fn contains(&self, topic: &str) -> bool {
        self.routing.borrow().relayed.contains(topic) == self.is_relay && self.selection.contains(topic)
    }

    fn copy_of(&self, topic: &str) -> String {
        self.selection.copy_of(topic)
    }

    fn has_priority(&self, topic: &str) -> bool {
        self.selection.has_priority(topic)
    }

    fn is_discarded(&self, topic: &str) -> bool {
        self.selection.is_discarded(topic)
    }

    fn is_withheld(&self, topic: &str) -> bool {
        self.selection.is_withheld(topic)
    }

    fn bytes_left(&self) -> Option<u64> {
        self.selection.bytes_left()
    }
}

/// Mirrors until `shutdown` resolves, and waits for clusters that cannot be reached. `name` identifies the positions of
/// relay mode at the target; the default is the source's cluster id followed by the prefix.
///
/// # Errors
/// The clusters do not fit together, or only relay mode was requested and it lacks a permission that it needs to start.
pub fn run_with_mode(
    source: ClientConfig,
    target: ClientConfig,
    config: MirrorConfig,
    mode: Mode,
    name: Option<String>,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> BoxFuture<'static, Result<(), FlowError>> {
    Router { source, target, config, mode, filter: None, routing: watch::Sender::default() }
        .mirror(name, shutdown.boxed())
}

/// Like [`run_with_mode`] in relay mode, for the records that match a filter.
///
/// # Errors
/// As [`run_with_mode`].
pub fn run_filtered(
    source: ClientConfig,
    target: ClientConfig,
    config: MirrorConfig,
    filter: CopyFilter,
    name: Option<String>,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> BoxFuture<'static, Result<(), FlowError>> {
    let (mode, filter) = (Mode::Relay, Some(filter));
    Router { source, target, config, mode, filter, routing: watch::Sender::default() }.mirror(name, shutdown.boxed())
}

struct Router {
    source: ClientConfig,
    target: ClientConfig,
    config: MirrorConfig,
    mode: Mode,
    filter: Option<CopyFilter>,
    routing: watch::Sender<Routing>,
}

impl Router {
    fn mirror(
        self,
        name: Option<String>,
        shutdown: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, Result<(), FlowError>> {
        if self.mode == Mode::Exact {
            return crate::run(self.source, self.target, self.config, shutdown).err_into().boxed();
        }
        let (sender, stop) = watch::channel(false);
        let work = async move {
            tokio::select! {
                result = try_join(self.run_exact(&stop), self.run_relay(name, &stop)) => result.map(drop),
                result = self.run() => result.map(drop),
            }
        };
        until_shutdown(work.boxed(), shutdown, sender).boxed()
    }

    fn share(&self, is_relay: bool) -> Selection {
        let (selection, routing) = (self.config.selection.clone(), self.routing.subscribe());
        Selection::custom(Arc::new(Share { selection, routing, is_relay }))
    }

    async fn run_exact(&self, stop: &Stop) -> Result<(), FlowError> {
        if self.mode == Mode::Auto {
            // Exact mode warns about topics that it cannot take, so the first routing gets a moment to finish.
            let mut routing = self.routing.subscribe();
            let routed = async { _ = routing.wait_for(|routing| routing.clusters.is_some()).await };
            _ = tokio::time::timeout(Duration::from_millis(500), routed).await;
            let config = MirrorConfig { selection: self.share(false), ..self.config.clone() };
            match crate::run(self.source.clone(), self.target.clone(), config, stopped(stop)).await {
                Err(MirrorError::TargetUnsupported(_)) => {
                    tracing::info!("the target does not support exact mode; using relay mode")
                }
                // Two Kafka clusters may share an id, so the router decides.
                Err(MirrorError::SameCluster(_)) => {}
                result => return Ok(result?),
            }
        }
        // Where exact mode runs, it applies the stored limit for both modes.
        tokio::select! {
            () = follow_stored_limit(&self.source, &self.target, &self.config.bandwidth) => {}
            () = stopped(stop) => {}
        }
        Ok(())
    }

    async fn run_relay(&self, name: Option<String>, stop: &Stop) -> Result<(), FlowError> {
        let mut routing = self.routing.subscribe();
        let needed = async { routing.wait_for(|routing| !routing.relayed.is_empty()).await.ok()?.clusters.clone() };
        let (source_id, target_id) = tokio::select! {
            Some(clusters) = needed => clusters,
            () = stopped(stop) => return Ok(()),
        };
        let name = name.unwrap_or_else(|| match self.config.selection.copy_of("").trim_end_matches('.') {
            "" => source_id,
            prefix => format!("{source_id}-{prefix}"),
        });
        let (source, target) = (Endpoint::new(&name, &self.source), Endpoint::new(&target_id, &self.target));
        let flow = FlowConfig {
            filter: self.filter.clone(),
            topics_interval: Some(self.config.refresh),
            bandwidth: self.config.bandwidth.clone(),
            metrics: self.config.metrics.clone(),
            ..FlowConfig::new(source, target, self.share(true))
        };
        // In automatic mode, a problem of relay mode must not end the exact copies.
        run::run(&flow, stop, self.mode == Mode::Relay).boxed().await
    }

    /// Assigns new topics to a mode at every refresh.
    async fn run(&self) -> Result<!, FlowError> {
        let mut failures = 0_u32;
        loop {
            let Err(error) = self.follow(&mut failures).await;
            // In automatic mode, exact mode reports the same errors.
            let cannot_start = !error.is_retryable() && self.routing.borrow().clusters.is_none();
            if matches!(error, FlowError::Exact(_)) || (self.mode == Mode::Relay && cannot_start) {
                return Err(error);
            } else if failures == 0 && (self.mode == Mode::Relay || !error.is_retryable()) {
                tracing::warn!(%error, "cannot look for topics to relay; retrying");
            }
            failures = failures.saturating_add(1);
            let health = self.config.metrics.health.slot();
            if self.mode == Mode::Relay {
                health.set(vec![format!("the mirror cannot look for topics: {error}")], Vec::new());
            }
            sleep(backoff::pause(failures, self.source.environment())).await;
        }
    }

    async fn follow(&self, failures: &mut u32) -> Result<!, FlowError> {
        let (source, target) = (connect("source", &self.source).await?, connect("target", &self.target).await?.admin());
        let clusters =
            (source.admin().describe_cluster().await?.cluster_id, target.describe_cluster().await?.cluster_id);
        if clusters.0 == clusters.1
            && (is_same_cluster(&source.admin(), &target).await? || exact_copies(&target, &[]).await?.is_some())
        {
            return Err(MirrorError::SameCluster(clusters.0).into());
        }
        // The topics that are never relayed: exact copies, and topics that came from the target.
        let mut settled: HashSet<String> = HashSet::new();
        // The topics that had no mode when the target was last asked, and when it is asked about the same ones again.
        let (mut undecided, mut pause, mut due) = (Vec::new(), Duration::ZERO, Instant::now());
        loop {
            let begun = Instant::now();
            let listing = Listing::read(&source.admin()).await?;
            let (mut topics, took) = (selected_names(&listing, &self.config.selection), listing.took);
            settled.retain(|topic| topics.binary_search(topic).is_ok());
            let mut relayed = self.routing.borrow().relayed.clone();
            relayed.retain(|topic| topics.binary_search(topic).is_ok());
            topics.retain(|topic| !settled.contains(topic) && !relayed.contains(topic));
            if topics != undecided || due <= begun {
                pause = if topics == undecided { (pause * 2).min(POLL_PAUSE_MAX) } else { self.config.refresh / 2 };
                (undecided, due) = (topics.clone(), begun + pause);
                relayed.extend(self.needing_relay(&target, topics, &mut settled).await?);
            }
            if !relayed.is_subset(&self.routing.borrow().relayed) {
                for topic in copied_from(&source, &clusters.1).await? {
                    if relayed.remove(&topic) {
                        tracing::warn!(topic, "the topic is not relayed because it is a copy from the target");
                        settled.insert(topic);
                    }
                }
            }
            self.routing.send_replace(Routing { relayed, clusters: Some(clusters.clone()) });
            *failures = 0;
            sleep(poll_pause(self.config.refresh, took, self.config.bandwidth.is_idle(), POLL_PAUSE_MAX)).await;
        }
    }

    async fn needing_relay(
        &self,
        target: &Admin,
        topics: Vec<String>,
        settled: &mut HashSet<String>,
    ) -> Result<HashSet<String>, ClientError> {
        if topics.is_empty() || self.mode == Mode::Relay {
            return Ok(topics.into_iter().collect());
        }
        let copies: Vec<String> = topics.iter().map(|topic| self.config.selection.copy_of(topic)).collect();
        // The order of the two requests keeps a copy that exact mode creates meanwhile from looking like a plain topic.
        let existing = describe(target, &copies).await?;
        let names: Vec<&str> = copies.iter().map(String::as_str).collect();
        let Some(exact) = exact_copies(target, &names).await? else { return Ok(topics.into_iter().collect()) };
        let mut relayed = HashSet::new();
        for (topic, copy) in topics.into_iter().zip(&copies) {
            match (exact.iter().find(|exact| exact.topic == *copy), existing.get(copy)) {
                // Exact mode may still have to give back a topic that it is taking, or may be giving it back.
                (Some(exact), _) if exact.state == MirrorState::Reversing || exact.source.topic.is_empty() => {}
                (Some(_), _) => drop(settled.insert(topic)),
                (None, Some(existing)) if was_written(target, existing).await? => {
                    // The records may be the first ones that exact mode has copied into an empty topic meanwhile.
                    if exact_copies(target, &[copy]).await?.is_none_or(|exact| exact.is_empty()) {
                        tracing::warn!(
                            topic,
                            copy,
                            "the target has an ordinary topic with records under the copy's name, so the topic is copied in relay mode: its offsets change, and it cannot be promoted"
                        );
                        relayed.insert(topic);
                    }
                }
                (None, _) => {}
            }
        }
        Ok(relayed)
    }
}

/// Returns the topics that either mode has copied into `cluster` from `origin`. Relaying them back would make a loop.
async fn copied_from(cluster: &Client, origin: &str) -> Result<Vec<String>, FlowError> {
    let states = State::read_all(cluster).await?;
    let exact = copies_from(&cluster.admin(), &[origin]).await?.into_iter().map(|copy| copy.topic);
    let relayed = states.into_iter().flat_map(|(_, state)| state.positions);
    Ok(exact.chain(relayed.filter(|(_, position)| position.source_cluster == origin).map(|(key, _)| key.0)).collect())
}
