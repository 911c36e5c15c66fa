//! Runs a route: a filtered flow of one topic into another topic of the same cluster.
//!
//! The cluster's metadata decides which broker runs a route, so it needs no lease. The broker starts it again when
//! its topics or their settings change, so it needs no discovery either.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::{BatchProducer, Bound, Client, ClientConfig, ProducerConfig};
use tidemark_jobs::{Audience, Next, Turn};
use tidemark_system::Mutex;
use tokio::time::{Instant, timeout};

use super::{RouteInput, checkpoint::Checkpoint, computed::Computed};
use crate::{
    Selection, TopicRule,
    flow::run::SHUTDOWN_TIMEOUT,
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
/// After a run that has lasted this long, the pauses between failures begin again with the shortest.
const STABLE_AFTER: Duration = Duration::from_secs(30);
/// How long the abort of an open transaction may take. Otherwise its timeout ends it.
const ABORT_TIMEOUT: Duration = Duration::from_secs(2);

/// A route with the clients that it uses.
#[derive(Debug, Clone)]
pub struct RouteConfig {
    /// The name.
    pub name: String,
    /// The topic that is read, or a pattern with `*`.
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

#[deny(clippy::missing_trait_methods)]
impl TopicRule for Topics {
    fn contains(&self, topic: &str) -> bool {
        topic == self.0
    }

    fn copy_of(&self, _: &str) -> String {
        self.1.clone()
    }

    fn has_priority(&self, _topic: &str) -> bool {
        false
    }

    fn is_discarded(&self, _topic: &str) -> bool {
        false
    }

    fn is_withheld(&self, _topic: &str) -> bool {
        false
    }

    fn bytes_left(&self) -> Option<u64> {
        None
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
    /// The positions in each topic that a pattern matches.
    #[doc(hidden)]
    pub topics: Vec<(Arc<str>, Vec<i64>)>,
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
    let jobs = tidemark_jobs::Runner::new(route.writer.environment().random().clone());
    run_route_as_job(&jobs, route, RouteInput { sources: None, start: Bound::Earliest }, progress, shutdown)
}

/// Like [`run_route`], as a job of a broker.
#[doc(hidden)]
pub fn run_route_as_job(
    jobs: &tidemark_jobs::Runner,
    route: RouteConfig,
    input: RouteInput,
    progress: RouteProgress,
    shutdown: BoxFuture<'static, ()>,
) -> BoxFuture<'static, ()> {
    let jobs = jobs.clone();
    Box::pin(async move {
        let flow = flow_of(&route);
        let runner =
            Runner { memory: Arc::new(Memory::new(&flow)), flow, route, input, progress, producer: None.into() };
        let job = jobs.job("route", format!("the route {} has failed", runner.route.name)).telling(Audience::Log);
        job.until(shutdown)
            .retrying(Duration::from_millis(200), Duration::from_secs(3))
            .finishing_within(SHUTDOWN_TIMEOUT)
            .run_with(|| (), |(), turn| runner.step(turn).boxed())
            .await;
        if let Some(mut producer) = runner.producer.into_inner() {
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
    flow.filter = Some(route.filter.clone());
    flow.route = Some((route.name.clone(), route.state_topic.clone()));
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
    input: RouteInput,
    flow: FlowConfig,
    progress: RouteProgress,
    memory: Arc<Memory>,
    /// It stays set if a transaction may be open.
    producer: tokio::sync::Mutex<Option<BatchProducer>>,
}

impl Runner {
    async fn step(&self, turn: &mut Turn<'_>) -> Result<Next, FlowError> {
        let begun = Instant::now();
        let result = self.copy(&turn.ending()).await;
        if begun.elapsed() > STABLE_AFTER {
            turn.note_progress();
        }
        result.map(|()| Next::Never).inspect_err(|error| self.progress.0.lock().1.problem = Some(error.to_string()))
    }

    /// Returns without an error only when the route must stop.
    async fn copy(&self, stop: &Stop) -> Result<(), FlowError> {
        let mut slot = self.producer.lock().await;
        let mut flow = self.flow.clone();
        let opened = tokio::select! {
            opened = self.open(&mut flow, &mut slot) => opened?,
            () = stopped(stop) => return Ok(()),
        };
        match opened {
            (Opened::Computing(mut route), producer) => route.run(producer, &self.progress, stop).await?,
            (Opened::Copying(session), producer) => {
                *self.progress.0.lock() = (session.table.clone(), RouteStatus::default());
                tokio::select! {
                    result = writer::run(&session, producer, stop) => result?,
                    never = fetcher::run(&session) => match never {},
                }
            }
        }
        *slot = None;
        Ok(())
    }

    /// Becomes the only writer of the route. The positions are read after that, so they are final.
    async fn open<'a, 'p>(
        &'a self,
        flow: &'a mut FlowConfig,
        producer: &'p mut Option<BatchProducer>,
    ) -> Result<(Opened<'a>, &'p mut BatchProducer), FlowError> {
        let RouteConfig { source, target, starts, state_topic, .. } = &self.route;
        let (reader, writer) =
            (connect("local", &self.route.reader).await?, connect("local", &self.route.writer).await?);
        let (transactional_id, transaction_timeout) = (Some(state_topic.clone()), self.flow.transaction_timeout);
        let config = ProducerConfig { transactional_id, transaction_timeout, ..ProducerConfig::default() };
        let producer = producer.insert(BatchProducer::open(&writer, &config).await?);
        let input = self.input.resolve(&self.route, &reader).await?;
        // A route that has had a checkpoint keeps it, whatever the settings of its topic become.
        let checkpoint = match Checkpoint::read(&writer, &self.route).await? {
            None if input.needs_checkpoint(&self.route) => Some(Checkpoint::first(&writer, &self.route).await?),
            stored => stored,
        };
        if let Some(checkpoint) = checkpoint {
            let computed = Box::pin(Computed::open(&self.route, input, checkpoint, [&reader, &writer])).await?;
            return Ok((Opened::Computing(Box::new(computed)), producer));
        }
        flow.filter = Some(input.filter);
        self.memory.pacing.lock().reset_timeout();
        let (topic, copy) = (reader.topic(source).await?, writer.topic(target).await?);
        let bytes_max = TopicSettings::describe(&writer.admin(), target).await?.batch_bytes_max();
        let session = Session::open(flow, self.memory.clone(), clients(reader), clients(writer)).await?;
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
