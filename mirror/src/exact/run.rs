//! Connects to both clusters, however long that takes, and mirrors until shutdown.

use std::{future::Future, sync::Arc, time::Duration};

use futures_util::{
    FutureExt,
    future::{BoxFuture, OptionFuture},
};
use tidemark_client::{Client, ClientConfig, ClientError};

use super::{
    links::Links,
    mirror::Mirror,
    supervision::{Recovery, Supervision, next_change},
    topic::Clusters,
    work::Work,
};
use crate::{
    backoff,
    config::MirrorConfig,
    health::HealthSlot,
    store::{StateTopic, Store, StoreError, TOPIC, limit::follow_limit, separate_state},
};

/// How long a client retries a request before the mirror's own backoff takes over.
const CLIENT_RETRY_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a shutdown waits until the target has stored that this process exits.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);

/// Why nothing can be mirrored between two clusters.
#[derive(Debug, thiserror::Error)]
pub enum MirrorError {
    /// Source and target are the same cluster.
    #[error("source and target are the same cluster, {0}")]
    SameCluster(String),
    /// The target does not support exact mode.
    #[error("the target does not support exact mode: it is not a Tidemark, or an older version ({0})")]
    TargetUnsupported(ClientError),
}

/// Mirrors in exact mode until `shutdown` resolves. An unreachable cluster or a missing permission is logged once and
/// retried.
///
/// # Errors
/// The two clusters cannot be mirrored in this mode.
pub async fn run(
    source: ClientConfig,
    target: ClientConfig,
    config: MirrorConfig,
    shutdown: impl Future<Output = ()>,
) -> Result<(), MirrorError> {
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let mut mirroring = run_supervised(source, target, config, None, stopped.map(drop).boxed());
    tokio::select! {
        result = &mut mirroring => return result,
        () = shutdown => drop(stop),
    }
    mirroring.await
}

/// Like [`run`], and with a [`Supervision`] it sends little while it is idle.
///
/// # Errors
/// As [`run`].
pub fn run_supervised(
    source: ClientConfig,
    target: ClientConfig,
    config: MirrorConfig,
    supervision: Option<Supervision>,
    shutdown: BoxFuture<'static, ()>,
) -> BoxFuture<'static, Result<(), MirrorError>> {
    mirror(source, target, config, supervision, None, shutdown).boxed()
}

/// Like [`run_supervised`], and copies continue when their sources begin again.
///
/// # Errors
/// As [`run`].
pub fn run_recovering(
    source: ClientConfig,
    target: ClientConfig,
    config: MirrorConfig,
    supervision: Supervision,
    recovery: Recovery,
    shutdown: BoxFuture<'static, ()>,
) -> BoxFuture<'static, Result<(), MirrorError>> {
    mirror(source, target, config, Some(supervision), Some(recovery), shutdown).boxed()
}

/// Repeats [`separate_state`] until it succeeds. Each new error is logged.
pub fn await_separate_state(target: ClientConfig, prefix: String) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (target, mut retry) = (for_mirroring(target), Retry::default());
        while let Err(error) =
            async { separate_state(&Client::connect_once(target.clone()).await?, &prefix).await }.await
        {
            retry.pause(&error, &target).await;
        }
    })
}

async fn mirror(
    source: ClientConfig,
    target: ClientConfig,
    config: MirrorConfig,
    mut supervision: Option<Supervision>,
    recovery: Option<Recovery>,
    mut shutdown: BoxFuture<'static, ()>,
) -> Result<(), MirrorError> {
    // The source's topics are listed before they are used, so one that is unknown has been deleted.
    let source = ClientConfig { unknown_topic_wait: Duration::ZERO, ..for_mirroring(source) };
    let (target, limit, prefix) = (for_mirroring(target), config.bandwidth.get(), config.selection.copy_of(""));
    loop {
        let clusters = tokio::select! {
            () = &mut shutdown => return Ok(()),
            connected = connect(&source, &target, &prefix, &mut supervision, config.metrics.health.slot()) => connected?,
        };
        let work =
            recovery.as_ref().and_then(|own| own.work.clone()).map(|reports| Work::new(&clusters.source, reports));
        let clusters = Arc::new(Clusters { recovery: recovery.clone(), work, ..clusters });
        if let Some((work, supervision)) = clusters.work.as_ref().zip(supervision.as_ref()) {
            tokio::select! {
                () = &mut shutdown => return Ok(()),
                lacks = work.lacks_reports(&clusters) => supervision.summary.send_modify(|all| all.lacked_work = lacks.ok()),
            }
        }
        let reporting = OptionFuture::from(clusters.work.as_ref().map(|work| work.keep_reporting(&clusters)));
        tracing::info!(source = clusters.source_id, target = clusters.target_id, "the mirror has begun");
        let mut mirror = Mirror::new(clusters.clone(), config.clone(), supervision.clone());
        tokio::select! {
            () = &mut shutdown => {
                let last_report = OptionFuture::from(clusters.work.as_ref().map(|work| work.report(&clusters, Duration::ZERO)));
                _ = tokio::time::timeout(EXIT_TIMEOUT, last_report).await;
                _ = tokio::time::timeout(EXIT_TIMEOUT, mirror.record_exit()).await;
                return Ok(());
            }
            Some(()) = reporting => {}
            () = follow_limit(&clusters.store, &config.bandwidth) => {}
            () = mirror.run() => tracing::warn!("a cluster has a new id; the mirror starts over"),
        }
        config.bandwidth.set(limit);
    }
}

fn for_mirroring(mut config: ClientConfig) -> ClientConfig {
    config.retry.timeout = config.retry.timeout.min(CLIENT_RETRY_TIMEOUT);
    config.connect_timeout = config.connect_timeout.min(config.request_timeout);
    config.for_slow_link()
}

/// The failed attempts to start.
#[derive(Default)]
struct Retry {
    failures: u32,
    logged: String,
}

impl Retry {
    async fn pause(&mut self, error: &StoreError, client: &ClientConfig) {
        let error = error.to_string();
        if error != self.logged {
            tracing::warn!(error, "the mirror cannot start yet and keeps retrying");
            self.logged = error;
        }
        self.failures = self.failures.saturating_add(1);
        tokio::time::sleep(backoff::pause(self.failures, client.environment())).await;
    }
}

async fn connect(
    source: &ClientConfig,
    target: &ClientConfig,
    prefix: &str,
    supervision: &mut Option<Supervision>,
    health: HealthSlot,
) -> Result<Clusters, MirrorError> {
    let mut retry = Retry::default();
    loop {
        let error = match connect_once(source, target, prefix).await {
            Ok(result) => return result,
            Err(error) => error,
        };
        let problems = vec![format!("the mirror cannot start: {error}")];
        health.set(problems.clone(), Vec::new());
        if let Some(supervision) = supervision {
            supervision.summary.send_modify(|all| all.problems = problems);
        }
        tokio::select! {
            () = retry.pause(&error, source) => {}
            () = next_change(supervision) => {}
        }
    }
}

/// The outer error is worth a retry, the inner one is permanent.
async fn connect_once(
    source: &ClientConfig,
    target: &ClientConfig,
    prefix: &str,
) -> Result<Result<Clusters, MirrorError>, StoreError> {
    let (source, target) = (Client::connect_once(source.clone()).await?, Client::connect_once(target.clone()).await?);
    let source_id = source.admin().describe_cluster().await?.cluster_id;
    // Requests that do not depend on each other travel together, because a round trip to the target can take a second.
    let admin = target.admin();
    let (cluster, mirrors, topic) =
        tokio::join!(admin.describe_cluster(), admin.describe_mirrors(&[TOPIC]), StateTopic::of(&target, prefix));
    let target_id = cluster?.cluster_id;
    if source_id == target_id {
        return Ok(Err(MirrorError::SameCluster(source_id)));
    }
    match mirrors {
        Err(error @ ClientError::UnsupportedVersion { .. }) => return Ok(Err(MirrorError::TargetUnsupported(error))),
        described => drop(described?),
    }
    let store = Store::open_to_read(&target, topic?, &source_id).await?;
    Ok(Ok(Clusters {
        source,
        source_id,
        links: Links::new(target.clone()),
        target,
        target_id,
        store,
        recovery: None,
        work: None,
    }))
}
