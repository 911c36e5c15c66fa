//! Runs a route: a filtered flow of one topic into another topic of the same cluster.
//!
//! The cluster's metadata decides which broker runs a route, so it needs no lease. The broker starts it again when one of
//! its topics gets more partitions, so it needs no discovery either.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::{BatchProducer, Client, ClientConfig, ProducerConfig};
use tidemark_system::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::computed::Computed;
use crate::{
    Selection, TopicRule, backoff,
    flow::run::until_shutdown,
    relay::{
        clients::{Clients, connect},
        config::{Endpoint, FlowConfig},
        error::FlowError,
        fetcher,
        filter::CopyFilter,
        position::Position,
        session::{Memory, Session, Stop, stopped},
        table::{Partition, Table},
        writer,
    },
    settings::TopicSettings,
};

/// The size of a fetch. It is small, because a route shares its memory with a broker.
pub(super) const FETCH_BYTES: i32 = 1 << 20;
/// The pauses after failures stop growing at this number of them, which is 4 s.
const FAILURES_MAX: u32 = 5;
/// How long the abort of an open transaction may take. Otherwise its timeout ends it.
const ABORT_TIMEOUT: Duration = Duration::from_secs(2);

/// A route with the clients that it uses.
#[derive(Debug, Clone)]
pub struct RouteConfig {
    /// The name.
    pub name: String,
    /// The topic that is read.
    pub source: String,
    /// The topic that is written.
    pub target: String,
    /// The compacted topic for the positions, which must exist. Its name is the transactional id.
    pub state_topic: String,
    /// The records to copy.
    pub filter: CopyFilter,
    /// The first offset of each partition of the source. Other partitions begin at 0.
    pub starts: Vec<i64>,
    /// The client that reads the source and its schemas.
    pub reader: ClientConfig,
    /// The client that writes the target and the positions.
    pub writer: ClientConfig,
}

#[derive(Debug)]
struct Topics(String, String);

impl TopicRule for Topics {
    fn contains(&self, topic: &str) -> bool {
        topic == self.0
    }

    fn copy_of(&self, _: &str) -> String {
        self.1.clone()
    }
}

/// How a route is doing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RouteStatus {
    /// The position in each partition of the source. It is empty until the route has started.
    pub positions: Vec<i64>,
    /// Why a partition has stopped for good.
    pub stopped: Option<String>,
    /// The error after which the route is trying again.
    pub problem: Option<String>,
    /// What the filter could not read since the route last started.
    pub notes: Vec<String>,
    /// The offsets that the source deleted before they were read.
    pub missed_offsets: i64,
    /// The records that came after their window had closed.
    pub late_records: u64,
    /// The records that were left out, because the memory for open windows was full.
    pub records_without_room: u64,
}

/// A view of a running route. Clones share it.
#[derive(Clone, Default)]
pub struct RouteProgress(Arc<Mutex<(Arc<Table>, RouteStatus)>>);

impl RouteProgress {
    /// Sets the status of a computed route, which has no table.
    pub(super) fn show(&self, status: RouteStatus) {
        self.0.lock().1 = status;
    }

    /// Returns the current status.
    pub fn status(&self) -> RouteStatus {
        let (table, mut status) = self.0.lock().clone();
        status.notes.extend_from_slice(&table.filter_notes.lock().0);
        for ((_, index), partition) in table.lock().iter() {
            let named = |text: &Option<String>| text.as_ref().map(|text| format!("partition {index}: {text}"));
            status.positions.push(partition.committed_offset);
            status.stopped = status.stopped.or_else(|| named(&partition.position.stopped));
            status.problem = status.problem.or_else(|| named(&partition.problem));
            status.missed_offsets += partition.position.gaps().map(|gap| gap.to - gap.from).sum::<i64>();
        }
        status
    }
}

/// Runs a route until `shutdown` resolves, and tries again after every failure. It fences an earlier run on any broker.
pub fn run_route(
    route: RouteConfig,
    progress: RouteProgress,
    shutdown: BoxFuture<'static, ()>,
) -> BoxFuture<'static, ()> {
    let (sender, stop) = watch::channel(false);
    Box::pin(async move {
        let mut runner = Runner { flow: flow_of(&route), route, progress, stop };
        let mut producer = None;
        drop(until_shutdown(runner.run(&mut producer).boxed(), shutdown, sender).await);
        if let Some(mut producer) = producer {
            // The open transaction would hold back the readers of the target.
            drop(timeout(ABORT_TIMEOUT, producer.abort()).await);
        }
    })
}

fn flow_of(route: &RouteConfig) -> FlowConfig {
    let endpoint = |config: &ClientConfig| {
        let [admin, consumer, producer] = [config; 3].map(ClientConfig::clone);
        Endpoint { alias: "local".to_owned(), admin, consumer, producer }
    };
    let selection = Selection::custom(Arc::new(Topics(route.source.clone(), route.target.clone())));
    let mut flow = FlowConfig::new(endpoint(&route.reader), endpoint(&route.writer), selection);
    (flow.filter, flow.route) = (Some(route.filter.clone()), Some((route.name.clone(), route.state_topic.clone())));
    (flow.fetch.limits.bytes_max, flow.fetch.partition_bytes_max) = (FETCH_BYTES, FETCH_BYTES);
    // The rare renewal of the lease keeps the transactional id of an idle route from expiring.
    (flow.takeover, flow.is_paced) = (Duration::from_secs(24 * 3600), false);
    flow
}

enum Opened<'a> {
    Copying(Box<Session<'a>>),
    Computing(Box<Computed<'a>>),
}

struct Runner {
    route: RouteConfig,
    flow: FlowConfig,
    progress: RouteProgress,
    stop: Stop,
}

impl Runner {
    /// `producer` stays set if a transaction may be open.
    async fn run(&mut self, producer: &mut Option<BatchProducer>) -> Result<(), FlowError> {
        let (memory, mut failures, mut logged) = (Arc::new(Memory::new(&self.flow)), 0, String::new());
        loop {
            let begun = Instant::now();
            let opened = tokio::select! {
                opened = self.open(&memory, producer) => opened,
                () = stopped(&self.stop) => return Ok(()),
            };
            let copied = async {
                let (session, producer) = match opened? {
                    (Opened::Copying(session), producer) => (session, producer),
                    (Opened::Computing(mut route), producer) => {
                        return route.run(producer, &self.progress, &self.stop).await;
                    }
                };
                *self.progress.0.lock() = (session.table.clone(), RouteStatus::default());
                tokio::select! {
                    result = writer::run(&session, producer, &self.stop) => result.map_err(FlowError::from),
                    never = fetcher::run(&session) => match never {},
                }
            };
            let Err(error) = copied.await else {
                *producer = None;
                return Ok(());
            };
            failures = if begun.elapsed() > Duration::from_secs(30) { 1 } else { FAILURES_MAX.min(failures + 1) };
            self.progress.0.lock().1.problem = Some(error.to_string());
            // The first failure is usual when the route has moved or was removed.
            if failures > 1 && std::mem::replace(&mut logged, error.to_string()) != logged {
                tracing::warn!(route = self.route.name, %error, "the route has failed; retrying");
            }
            drop(timeout(backoff::pause(failures, self.route.writer.environment()), stopped(&self.stop)).await);
            if *self.stop.borrow() {
                return Ok(());
            }
        }
    }

    /// Becomes the only writer of the route. The positions are read after that, so they are final.
    async fn open<'p>(
        &self,
        memory: &Arc<Memory>,
        producer: &'p mut Option<BatchProducer>,
    ) -> Result<(Opened<'_>, &'p mut BatchProducer), FlowError> {
        let RouteConfig { source, target, starts, state_topic, .. } = &self.route;
        let (reader, writer) =
            (connect("local", &self.route.reader).await?, connect("local", &self.route.writer).await?);
        let (transactional_id, transaction_timeout) = (Some(state_topic.clone()), self.flow.transaction_timeout);
        let config = ProducerConfig { transactional_id, transaction_timeout, ..ProducerConfig::default() };
        let producer = producer.insert(BatchProducer::open(&writer, &config).await?);
        if self.route.filter.query.changes_rows() || self.route.filter.query.has_state() {
            return Ok((Opened::Computing(Box::new(Computed::open(&self.route, reader, &writer).await?)), producer));
        }
        memory.pacing.lock().reset_timeout();
        let (topic, copy) = (reader.topic(source).await?, writer.topic(target).await?);
        let bytes_max = TopicSettings::describe(&writer.admin(), target).await?.batch_bytes_max();
        let session = Session::open(&self.flow, memory.clone(), clients(reader), clients(writer)).await?;
        for index in 0..topic.partitions.len() as i32 {
            let key = (target.clone(), index);
            let (stored, start) =
                (session.stored.positions.get(&key), starts.get(index as usize).copied().unwrap_or(0));
            let position = stored.cloned().unwrap_or_else(|| Position::new("", &topic, &copy, start, session.now_ms()));
            let mut partition = Partition::new(topic.clone(), position, session.metrics.partition(target, index));
            partition.target_index = Some(index % copy.partitions.len().max(1) as i32);
            (partition.is_stored, partition.batch_bytes_max) = (true, bytes_max.unwrap_or(usize::MAX));
            session.table.lock().insert(key, partition);
        }
        Ok((Opened::Copying(Box::new(session)), producer))
    }
}

fn clients(client: Client) -> Clients {
    let (cluster_id, round_trip) = Default::default();
    Clients { cluster_id, round_trip, admin: client.admin(), consumer: client.clone(), producer: client }
}
