//! The entry point of the module, which routes each request to the shard of its transactional id and runs the shards'
//! background jobs.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicI16, Ordering},
    },
    time::Duration,
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use tidemark_wire::own_topics::TRANSACTIONS;
use tokio::{sync::watch, time::Instant};

use super::{
    config::TxnConfig,
    error::TxnError,
    jobs::{Job, JobQueue},
    message::{
        AddPartitions, EndTransaction, InitProducerId, ListedTransaction, ProducerIdentity, TransactionDescription,
        TransactionFilter,
    },
    pause::CommitPauses,
    services::{Marker, PendingMarkers, TxnServices},
    shard::{OperationContext, Shared, Step, TxnShard},
    transaction::{TopicPartitions, add_all},
    version::TransactionVersion,
};
use crate::{
    coordinator::{Shard, Shards},
    metadata::{Image, TRANSACTION_VERSION},
    os::clock::Clock,
    partition::Partitions,
    tasks::{self, TaskKind},
};

/// The topic that holds transactions.
pub const TRANSACTIONS_TOPIC: &str = TRANSACTIONS.name;

/// The initial and maximum pause between attempts to write a marker or record.
const RETRY: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(2);
/// Markers that are still unwritten after this time are logged. An election takes less.
const SLOW_MARKERS: Duration = Duration::from_secs(30);

/// Transactions, for those partitions of [`TRANSACTIONS_TOPIC`] that this broker leads. Every operation on a
/// transactional id whose partition is led elsewhere is refused with [`TxnError::NotCoordinator`], and while it is
/// loaded with [`TxnError::CoordinatorLoadInProgress`].
#[derive(Debug)]
pub struct TxnCoordinator {
    shared: Arc<Shared>,
    shards: Shards<TxnShard>,
    pauses: CommitPauses,
    outside: OnceLock<Arc<dyn TxnServices>>,
}

impl TxnCoordinator {
    /// Creates the coordinator. It serves no request until [`Self::start`] is called.
    pub fn new(config: TxnConfig, partitions: Arc<Partitions>, clock: Clock) -> Arc<Self> {
        let (limits, level) = (config.limits(), AtomicI16::new(TransactionVersion::EPOCH_BUMP.0));
        let shared = Arc::new(Shared { config, level, jobs: JobQueue::default() });
        let shards = Shards::new(TRANSACTIONS_TOPIC, shared.clone(), limits, partitions, clock);
        Arc::new(Self { shared, shards, pauses: CommitPauses::default(), outside: OnceLock::new() })
    }

    /// Runs the shards and completes transactions until `stop` is set. Call this once.
    pub fn start(self: &Arc<Self>, outside: Arc<dyn TxnServices>, stop: watch::Receiver<bool>) {
        // This is set only once, at startup.
        let _first_wins = self.outside.set(outside);
        let coordinator = self.clone();
        tasks::spawn(TaskKind::Coordinator, async move {
            tokio::select! {
                () = coordinator.shards.run(stop) => {}
                () = coordinator.run_jobs() => {}
            }
        });
    }

    /// Applies a metadata change to [`TRANSACTIONS_TOPIC`] or `transaction.version`. Call this after the partitions
    /// have applied it.
    pub fn follow(&self, new: &Image) {
        self.set_version(TransactionVersion(new.feature_level(TRANSACTION_VERSION)));
        self.shards.follow(new);
    }

    /// Sets the active `transaction.version`.
    pub(super) fn set_version(&self, version: TransactionVersion) {
        self.shared.level.store(version.0, Ordering::Relaxed);
    }

    /// The coordinator's settings.
    pub fn config(&self) -> &TxnConfig {
        &self.shared.config
    }

    /// The partition of [`TRANSACTIONS_TOPIC`] that a transactional id belongs to; none before the topic is known here.
    pub fn partition_for(&self, transactional_id: &str) -> Option<i32> {
        self.shards.partition_for(transactional_id)
    }

    fn shard(&self, transactional_id: &str) -> Result<Arc<Shard<TxnShard>>, TxnError> {
        if transactional_id.is_empty() {
            Err(TxnError::InvalidRequest)
        } else {
            Ok(self.shards.of(transactional_id)?)
        }
    }

    /// Runs an operation, allocating a producer id if it needs one, and waits for its commit.
    async fn change<A>(
        &self,
        transactional_id: &str,
        mut act: impl FnMut(&mut TxnShard, Option<i64>, OperationContext<'_>) -> Result<Step<A>, TxnError>,
    ) -> Result<A, TxnError> {
        let shard = self.shard(transactional_id)?;
        let mut new_id = None;
        loop {
            match shard.with(|active, at| act(active, new_id, at))?? {
                Step::Done(response) => return Ok(response),
                Step::Written(response, done) => {
                    shard.committed(done).await?;
                    return Ok(response);
                }
                Step::NeedsProducerId => {
                    let outside = self.outside.get().ok_or(TxnError::CoordinatorNotAvailable)?;
                    new_id = Some(outside.new_producer_id().await?);
                }
            }
        }
    }

    /// Handles InitProducerId, which fences all earlier producers with this transactional id.
    ///
    /// # Errors
    /// [`TxnError::ConcurrentTransactions`] means that a transaction is still being aborted or completed, and the
    /// client should retry.
    pub async fn init_producer_id(&self, request: &InitProducerId) -> Result<ProducerIdentity, TxnError> {
        if request.transactional_id.is_empty() {
            return Err(TxnError::InvalidRequest);
        }
        if !(1..=self.shared.config.timeout_max_ms).contains(&request.timeout_ms) {
            return Err(TxnError::InvalidTransactionTimeout);
        }
        self.change(&request.transactional_id, |active, new_id, at| active.init(request, new_id, at)).await?
    }

    /// Adds partitions to the producer's transaction.
    ///
    /// # Errors
    /// See [`TxnError`]. Nothing was added.
    pub async fn add_partitions(&self, request: &AddPartitions) -> Result<(), TxnError> {
        self.change(&request.transactional_id, |active, _, at| active.add(request, at)).await
    }

    /// Returns the requested partitions that are not in the producer's transaction.
    ///
    /// # Errors
    /// See [`TxnError`]. The error applies to all partitions.
    pub fn verify_partitions(&self, request: &AddPartitions) -> Result<Vec<(String, i32)>, TxnError> {
        self.shard(&request.transactional_id)?.with(|active, _| active.verify(request))?
    }

    /// Commits or aborts a transaction, and returns the producer's next id and epoch. The outcome is final on return,
    /// and the markers are written afterwards.
    ///
    /// # Errors
    /// See [`TxnError`].
    pub async fn end_transaction(&self, request: &EndTransaction) -> Result<ProducerIdentity, TxnError> {
        let _commit = if request.commit { Some(self.pauses.pass().await) } else { None };
        self.change(&request.transactional_id, |active, new_id, at| active.end(request, new_id, at)).await
    }

    /// Sets how much longer commits are held back for a backup, and returns whether that pause was in force.
    pub fn pause_commits(&self, pause_id: i64, duration: Duration) -> bool {
        self.pauses.set(pause_id, duration)
    }

    /// Returns the partitions of [`TRANSACTIONS_TOPIC`] that this broker leads, and in which no commit is under way.
    pub fn quiet_partitions(&self) -> Vec<i32> {
        let filter = TransactionFilter { states: vec!["PrepareCommit".to_owned()], ..TransactionFilter::default() };
        let is_quiet = |shard: &Shard<TxnShard>| {
            shard.with(|active, at| active.list(&filter, at.now).next().is_none()).unwrap_or(false)
        };
        let shards = if self.pauses.has_commits() { Vec::new() } else { self.shards.all() };
        (0..).zip(shards).filter(|(_, shard)| is_quiet(shard)).map(|(index, _)| index).collect()
    }

    /// Describes a transactional id.
    ///
    /// # Errors
    /// Fails with [`TxnError::TransactionalIdNotFound`], or if this broker cannot serve the id.
    pub fn describe(&self, transactional_id: &str) -> Result<TransactionDescription, TxnError> {
        self.shard(transactional_id)?.with(|active, _| active.describe(transactional_id))?
    }

    /// Transactional ids coordinated here.
    ///
    /// # Errors
    /// [`TxnError::CoordinatorLoadInProgress`] while any is being loaded.
    pub fn list(&self, filter: &TransactionFilter) -> Result<Vec<ListedTransaction>, TxnError> {
        let mut listed = Vec::new();
        for shard in self.shards.all() {
            match shard.with(|active, at| active.list(filter, at.now).collect::<Vec<_>>()) {
                Ok(transactions) => listed.extend(transactions),
                Err(TxnError::NotCoordinator) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(listed)
    }

    async fn run_jobs(&self) {
        let mut under_way = FuturesUnordered::new();
        loop {
            tokio::select! {
                jobs = self.shared.jobs.take() => under_way.extend(jobs.into_iter().map(|job| self.run(job))),
                Some(()) = under_way.next() => {}
            }
        }
    }

    async fn run(&self, job: Job) {
        match job {
            Job::Finish { transactional_id, marker, partitions } => {
                self.finish(&transactional_id, marker, partitions).await;
            }
            Job::Abort { transactional_id: id, producer } => {
                match self.change(&id, |active, new_id, at| active.abort(&id, producer, new_id, at)).await {
                    Ok(()) => tracing::info!(transactional_id = %id, "aborting a transaction that timed out"),
                    // The transaction has ended meanwhile, or another coordinator has taken over.
                    Err(error) => {
                        tracing::debug!(transactional_id = %id, %error, "did not abort the timed-out transaction")
                    }
                }
            }
        }
    }

    /// Writes the marker to every partition, retrying indefinitely, and then the completion record. It stops if this
    /// broker is no longer the coordinator, since the successor repeats the work.
    async fn finish(&self, id: &str, marker: Marker, mut left: TopicPartitions) {
        let (Ok(shard), Some(outside)) = (self.shard(id), self.outside.get()) else { return };
        let (mut is_metadata_current, mut pause) = (false, RETRY);
        let mut warn_at = Some(Instant::now() + SLOW_MARKERS);
        while shard.with(|active, _| active.is_ending(id, &marker)).unwrap_or(false) {
            if !left.is_empty() {
                match outside.write_marker(marker, std::mem::take(&mut left)).await {
                    Ok(PendingMarkers { unwritten, unknown }) => {
                        left = unwritten;
                        // Raft can elect a coordinator whose metadata is old, so a missing partition may be a new one.
                        if !unknown.is_empty() && !is_metadata_current {
                            is_metadata_current = left.is_empty() && outside.await_current_metadata().await;
                            add_all(&mut left, unknown);
                        }
                    }
                    Err(replaced) => {
                        tracing::info!(transactional_id = id, %replaced, "stopped writing transaction markers");
                        return;
                    }
                }
            }
            if left.is_empty() {
                match shard.with(|active, at| active.complete(id, &marker, at)) {
                    Ok(Ok(())) | Err(_) => return,
                    // The cause is already logged. Back off, because a full disk does not recover quickly.
                    Ok(Err(_)) => pause = RETRY_MAX.min(pause * 2),
                }
            } else if warn_at.take_if(|at| *at <= Instant::now()).is_some() {
                tracing::warn!(
                    transactional_id = id,
                    partitions = ?left,
                    "a transaction cannot end before these partitions have its marker, so its producer waits; \
                     `tidemark cluster status` shows what is offline"
                );
            }
            tokio::time::sleep(pause).await;
        }
    }
}
