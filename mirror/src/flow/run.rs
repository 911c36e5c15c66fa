//! Runs flows until shutdown. A flow reconnects after every failure, and waits on standby while another process runs
//! it.

use std::{future::pending, pin::pin, sync::Arc, time::Duration};

use futures_util::future::{join, join_all, try_join_all};
use tidemark_client::{BatchProducer, ClientConfig, ProducerConfig, admin::OffsetSpec};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tracing::Instrument;

use super::{
    clients::{Clients, connect, is_same_cluster},
    config::{FlowConfig, InternalTopic},
    error::{FlowError, is_fenced},
    heartbeats, lag,
    schedule::Schedule,
    session::{Memory, Session},
};
use crate::{Bandwidth, Metrics, MirrorMakerFile, limit::follow_limit, system};

/// How long a shutdown waits for open transactions to commit.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// After a session of this length, the pauses between attempts start from the shortest again.
const HEALTHY_AFTER: Duration = Duration::from_secs(30);

/// Becomes true at shutdown.
pub(crate) type Stop = watch::Receiver<bool>;

pub(crate) async fn stopped(stop: &Stop) {
    let mut stop = stop.clone();
    _ = stop.wait_for(|stop| *stop).await;
}

/// Runs `work`. Once `shutdown` resolves, it signals the stop and gives the work a short time to finish.
pub(super) async fn until_shutdown(
    work: impl Future<Output = Result<(), FlowError>>,
    shutdown: impl Future<Output = ()>,
    stop: watch::Sender<bool>,
) -> Result<(), FlowError> {
    let mut work = pin!(work);
    tokio::select! {
        result = &mut work => return result,
        () = shutdown => stop.send_modify(|stop| *stop = true),
    }
    timeout(SHUTDOWN_TIMEOUT, work).await.unwrap_or(Ok(()))
}

/// Runs the flows and the heartbeats of a properties file until `shutdown` resolves. Each flow sends at most
/// `bytes_per_second`.
///
/// # Errors
/// A flow cannot start for a reason that retries do not remove, such as a failed login or a missing permission.
pub async fn run_file(
    mut file: MirrorMakerFile,
    bytes_per_second: Option<u64>,
    metrics: Metrics,
    shutdown: impl Future<Output = ()>,
) -> Result<(), FlowError> {
    for flow in &mut file.flows {
        flow.bandwidth.set(bytes_per_second);
        flow.metrics = metrics.clone();
    }
    let (sender, stop) = watch::channel(false);
    let flows = file
        .flows
        .iter()
        .map(|flow| run(flow, &stop, true).instrument(tracing::warn_span!("flow", name = flow.name())));
    let heartbeats = join_all(file.heartbeats.iter().map(heartbeats::run));
    let limits =
        file.flows.iter().map(|flow| follow_stored_limit(&flow.source.admin, &flow.target.consumer, &flow.bandwidth));
    let work = async {
        tokio::select! {
            result = try_join_all(flows) => result.map(drop),
            _ = join(heartbeats, join_all(limits)) => Ok(()),
        }
    };
    until_shutdown(work, shutdown, sender).await
}

/// Applies the limit that `mirror limit` stores at the target. It never returns, and the flow logs connection errors.
pub(super) async fn follow_stored_limit(source: &ClientConfig, target: &ClientConfig, bandwidth: &Bandwidth) {
    for failures in 1.. {
        let connected = async {
            let cluster = connect("source", source).await?.admin().describe_cluster().await?;
            Ok::<_, FlowError>((connect("target", target).await?, cluster.cluster_id))
        };
        match connected.await {
            Ok((target, cluster)) => follow_limit(&target, &cluster, bandwidth).await,
            Err(_) => sleep(system::pause(failures)).await,
        }
    }
}

/// Runs one flow until `stop`. With `may_fail`, a permanent error before the first session ends the flow.
pub(super) async fn run(config: &FlowConfig, stop: &Stop, mut may_fail: bool) -> Result<(), FlowError> {
    let new_schedule = || Schedule::new("copy records", Duration::ZERO);
    let (mut previous, mut schedule, memory) = (None, new_schedule(), Arc::new(Memory::new(config)));
    let (mut failed, mut pause): (Option<Session<'_>>, _) = (None, Duration::ZERO);
    loop {
        let reopen = async {
            sleep(pause).await;
            open(config, &memory, &mut previous, failed.as_ref()).await
        };
        // The lag metric stays current during an outage.
        let follow_lag = async {
            match &failed {
                Some(session) => lag::run(session).await,
                None => pending().await,
            }
        };
        let opened = tokio::select! {
            () = stopped(stop) => return Ok(()),
            opened = reopen => opened,
            never = follow_lag => match never {},
        };
        let error = match opened {
            Ok((session, producer)) => {
                tracing::info!(
                    source = config.source.alias,
                    target = config.target.alias,
                    "the flow is running in relay mode"
                );
                let (began, session) = (Instant::now(), failed.insert(session));
                let Err(error) = session.run(producer, stop).await else { return Ok(()) };
                if began.elapsed() > HEALTHY_AFTER {
                    schedule = new_schedule();
                }
                session.table.lock().values_mut().for_each(|partition| partition.queue = Vec::new());
                may_fail = false;
                error
            }
            Err(error) if may_fail && !error.is_retryable() => return Err(error),
            Err(error) => error,
        };
        pause = schedule.pause_after(Err(error));
    }
}

/// Connects and becomes the only writer of the flow. The positions are read after that, so they are final.
async fn open<'a, 'p>(
    config: &'a FlowConfig,
    memory: &Arc<Memory>,
    previous: &'p mut Option<BatchProducer>,
    failed: Option<&Session<'_>>,
) -> Result<(Session<'a>, &'p mut BatchProducer), FlowError> {
    let target = Clients::connect(&config.target).await?;
    if let Some(producer) = previous {
        match producer.restart().await {
            Err(error) if is_fenced(&error) => {
                // The positions of the failed session say nothing about the lag of another process.
                failed.inspect(|session| session.table.lock().clear());
                stand_by(config, &target).await?;
                *previous = None;
                memory.pacing.lock().reset_timeout();
            }
            restarted => restarted?,
        }
    }
    let source = Clients::connect(&config.source).await?;
    if is_same_cluster(&source.admin, &target.admin).await? {
        let name = config.name();
        return Err(FlowError::Conflict(format!("flow {name} has the same cluster as source and as target")));
    }
    let producer = match previous {
        Some(producer) => producer,
        None => previous.insert(take_over(config, &target).await?),
    };
    Ok((Session::open(config, memory.clone(), source, target).await?, producer))
}

/// Creates the state topic and fences the process that ran the flow before.
pub(crate) async fn take_over(config: &FlowConfig, target: &Clients) -> Result<BatchProducer, FlowError> {
    target.ensure(&InternalTopic { name: config.state_topic(), replicas: config.state_replicas }).await?;
    let producer = ProducerConfig {
        transactional_id: config.is_exactly_once.then(|| config.state_topic()),
        transaction_timeout: config.transaction_timeout,
        ..ProducerConfig::default()
    };
    Ok(BatchProducer::open(&target.producer, &producer).await?)
}

/// Waits until nothing has been written to the state topic for the takeover time.
async fn stand_by(config: &FlowConfig, target: &Clients) -> Result<(), FlowError> {
    let (topic, seconds) = (config.state_topic(), config.takeover.as_secs());
    tracing::warn!(
        transactional_id = topic,
        "another process took over the flow, or a transaction timed out; on standby until the flow is idle for {seconds} s"
    );
    let (mut end, mut changed) = (None, Instant::now());
    while changed.elapsed() < config.takeover && target.find(&topic).await?.is_some() {
        sleep(config.takeover / 8).await;
        let latest = target.consumer.list_offset(&topic, 0, OffsetSpec::Latest).await?.offset;
        if latest != end {
            (end, changed) = (latest, Instant::now());
        }
    }
    Ok(())
}
