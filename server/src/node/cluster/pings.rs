//! Exchanges pings with all other brokers, and publishes the view that `liveness` draws from them.
//!
//! The pings take no lock of the storage, so a disk that hangs cannot stop the report about itself.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt, stream::FuturesUnordered};
use tidemark_system::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::kind::Kind;
use crate::{
    config::ClusterConfig,
    controller::ImageHandle,
    liveness::{Facts, Judge, Ping, Route, Silence, View},
    metadata::Format,
    partition::Partitions,
    raft::Storage,
    transport::{Lane, Refusal, Transport},
};

/// A ping is given up after this many leases. The next ones do not wait for it.
const PING_LEASES: u32 = 2;
/// The port of a silent broker is examined once in this many leases.
const EXAMINATION_LEASES: u32 = 5;

#[derive(Debug)]
pub(in crate::node) struct Pings {
    broker_id: i32,
    lease: Duration,
    transport: Arc<Transport>,
    judge: Mutex<Judge>,
    voters: Mutex<BTreeSet<i32>>,
    pinged: Notify,
}

impl Pings {
    pub fn new(broker_id: i32, config: &ClusterConfig, transport: Arc<Transport>) -> Arc<Self> {
        let lease = config.lease();
        let voters = Mutex::new(config.voters.iter().map(|voter| voter.id).collect());
        let judge = Mutex::new(Judge::new(broker_id, lease, Instant::now()));
        Arc::new(Self { broker_id, lease, transport, judge, voters, pinged: Notify::new() })
    }

    /// Responds to another broker's ping.
    pub fn answer(&self, from: i32, body: &[u8]) -> Result<Vec<Bytes>, Refusal> {
        let ping = Ping::decode(body).ok_or_else(|| Refusal::Close("the ping is malformed".to_owned()))?;
        self.pinged.notify_one();
        Ok(vec![self.tell(|judge| judge.answer(from, ping, Instant::now())).encode().into()])
    }

    /// Pings as soon as the cluster's level allows it. Never returns.
    pub async fn run(self: Arc<Self>, image: ImageHandle, storage: Arc<Storage>) {
        let mut changes = image.follow();
        tokio::select! {
            biased;
            _ = changes.wait_for(|_| image.load().allows(Format::PeerCall, Kind::Ping as u8)) => {}
            // A broker with an empty directory may need a detour to get any metadata.
            () = self.pinged.notified() => {}
        }
        let interval = self.judge.lock().interval();
        let mut responses = FuturesUnordered::new();
        let mut examinations = FuturesUnordered::new();
        let mut examined = BTreeMap::new();
        loop {
            let mut next_tick = std::pin::pin!(sleep(interval));
            self.transport.liveness().note_running(self.lease);
            self.tick(&image, &storage);
            let view = self.transport.liveness().view();
            responses.extend(view.peers.keys().map(|id| self.ping(*id)));
            examined.retain(|_, at: &mut Instant| at.elapsed() < self.lease * EXAMINATION_LEASES);
            for id in view.peers_that(|peer| peer.route == Route::Silent) {
                if let std::collections::btree_map::Entry::Vacant(entry) = examined.entry(id) {
                    entry.insert(Instant::now());
                    examinations.push(self.examine(id));
                }
            }
            loop {
                tokio::select! {
                    biased;
                    Some(()) = responses.next() => {}
                    Some(()) = examinations.next() => {}
                    () = &mut next_tick => break,
                }
            }
        }
    }

    /// Keeps a copy of the voters, which only the locked log has. Never returns.
    pub async fn follow_voters(self: Arc<Self>, partitions: Arc<Partitions>) {
        loop {
            let voters = partitions.metadata_log().members().0;
            if !voters.is_empty() {
                *self.voters.lock() = voters.iter().map(|voter| voter.broker()).collect();
            }
            sleep(self.lease).await;
        }
    }

    /// Gives the judge the facts.
    fn tick(&self, handle: &ImageHandle, storage: &Storage) {
        let image = handle.load();
        let ids = |fenced| image.brokers().filter(|broker| broker.fenced == fenced).map(|broker| broker.id).collect();
        let facts = Facts {
            unfenced: ids(false),
            fenced: ids(true),
            voters: self.voters.lock().clone(),
            metadata_offset: handle.applied(),
            disk: storage.disk_watch().delay(),
        };
        let rest_max = self.tell(|judge| {
            for (id, at) in self.transport.last_answers() {
                judge.note_answer(id, at);
            }
            judge.tick(facts, Instant::now());
            judge.disk_rest_max()
        });
        if storage.disk_watch().rest() > rest_max && image.brokers().len() > 1 {
            storage.test_disk();
        }
    }

    async fn ping(&self, id: i32) {
        let ping = self.judge.lock().ping(id).encode().into();
        let sent = Instant::now();
        let response =
            self.transport.call(id, Lane::Ping, Kind::Ping as u8, vec![ping], self.lease * PING_LEASES).await;
        if let Some(response) = response.ok().and_then(|body| Ping::decode(&body)) {
            self.tell(|judge| judge.take_response(id, response, sent, Instant::now()));
        }
    }

    async fn examine(&self, id: i32) {
        let silence = self.transport.examine(id, self.lease).await;
        self.tell(|judge| judge.note_silence(id, silence));
    }

    /// Gives the judge news, and publishes what follows from them.
    fn tell<T>(&self, news: impl FnOnce(&mut Judge) -> T) -> T {
        let mut judge = self.judge.lock();
        let result = news(&mut judge);
        let new = judge.judge();
        let old = self.transport.liveness().view();
        if new != *old {
            self.transport.liveness().publish(new.clone());
            drop(judge);
            log_change(self.broker_id, &old, &new);
        }
        result
    }
}

fn log_change(seen_by: i32, old: &View, new: &View) {
    for (broker, peer) in new.peers.iter().filter(|(id, peer)| peer.route != old.peer(**id).route) {
        match peer.route {
            Route::Direct => tracing::info!(seen_by, broker, "a broker answers again"),
            Route::Silent => tracing::info!(seen_by, broker, "a broker has stopped answering"),
            Route::Via(_) => {}
        }
    }
    let known = old.problems(seen_by);
    // The last broker of a cluster that is being stopped has no majority either.
    let is_left_alone = new.peers.values().all(|peer| peer.silence == Some(Silence::Stopped));
    for problem in new.problems(seen_by).iter().filter(|problem| !known.contains(problem)) {
        match tidemark_wire::broker::kind::is_of_cluster(&problem.kind) {
            true => tracing::warn!(seen_by, "{}", problem.message),
            false if is_left_alone => tracing::info!("broker {seen_by} is impaired, so {}", problem.message),
            false => tracing::warn!("broker {seen_by} is impaired, so {}", problem.message),
        }
    }
    if old.own.impairment.is_some() && new.own.impairment.is_none() {
        tracing::info!("broker {seen_by} is no longer impaired");
    }
}
