//! Runs flows until shutdown. A flow reconnects after every failure, and waits on standby while another process runs
//! it.

use std::{future::pending, pin::pin, sync::Arc, time::Duration};

use tidemark_client::{BatchProducer, ClientConfig, ProducerConfig, admin::OffsetSpec};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{
    acls, checkpoints, hold, lag, offset_syncs::OffsetSyncWriter, schedule::Schedule, settings, topics::Discovery,
};
use crate::{
    Bandwidth, backoff,
    relay::{
        clients::{Clients, connect, is_same_cluster},
        config::{FlowConfig, InternalTopic},
        error::{FlowError, is_fenced},
        fetcher,
        session::{Memory, Session, Stop, stopped},
        writer,
    },
    store::{StateTopic, Store, limit::follow_limit},
};

/// How long a shutdown waits for open transactions to commit.
pub(crate) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// After a session of this length, the pauses between attempts start from the shortest again.
const HEALTHY_AFTER: Duration = Duration::from_secs(30);

/// Runs `work`. Once `shutdown` resolves, it signals the stop and gives the work a short time to finish.
pub(crate) async fn until_shutdown(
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

/// Applies the limit that `mirror limit` stores at the target. It never returns, and the flow logs connection errors.
pub(crate) async fn follow_stored_limit(source: &ClientConfig, target: &ClientConfig, bandwidth: &Bandwidth) {
    for failures in 1..=u32::MAX {
        let connected = async {
            let cluster = connect("source", source).await?.admin().describe_cluster().await?;
            Ok::<_, FlowError>((connect("target", target).await?, cluster.cluster_id))
        };
        match connected.await {
            Ok((target, cluster)) => {
                follow_limit(&Store::existing(&target, StateTopic::shared(), &cluster), bandwidth).await
            }
            Err(_) => sleep(backoff::pause(failures, source.environment())).await,
        }
    }
}

/// Runs one flow until `stop`. With `may_fail`, a permanent error before the first session ends the flow.
pub(crate) async fn run(config: &FlowConfig, stop: &Stop, mut may_fail: bool) -> Result<(), FlowError> {
    let new_schedule = || Schedule::new("copy records", Duration::ZERO, &config.target);
    let (mut previous, mut schedule, memory) = (None, new_schedule(), Arc::new(Memory::new(config)));
    let (mut failed, mut pause): (Option<Session<'_>>, _) = (None, Duration::ZERO);
    let health = config.metrics.health.slot();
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
                health.set(Vec::new(), Vec::new());
                let (began, session) = (Instant::now(), failed.insert(session));
                let Err(error) = run_jobs(session, producer, stop).await else { return Ok(()) };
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
        health.set(vec![format!("the mirror cannot copy records: {error}")], Vec::new());
        pause = schedule.pause_after(Err(error));
    }
}

/// Runs the data path and the jobs of a session. Returns `Ok` after `stop`, once the last transaction is committed.
async fn run_jobs(session: &Session<'_>, producer: &mut BatchProducer, stop: &Stop) -> Result<(), FlowError> {
    let mut syncs = OffsetSyncWriter::new(session);
    let jobs = async {
        // The first discovery fills the table, on which the other jobs work.
        let mut discovery = Discovery::new(session);
        discovery.refresh().await?;
        tokio::select! {
            error = discovery.run() => Err(error),
            never = settings::run(session) => match never {},
            never = acls::run(session) => match never {},
            never = checkpoints::run(session) => match never {},
            never = hold::run(session) => match never {},
            never = lag::run(session) => match never {},
            never = syncs.run() => match never {},
        }
    };
    let result: Result<(), FlowError> = tokio::select! {
        result = writer::run(session, producer, stop) => result.map_err(FlowError::from),
        never = fetcher::run(session) => match never {},
        result = jobs => result,
    };
    result?;
    syncs.write().await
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
