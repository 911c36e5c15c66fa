//! One connected period of a flow. It begins at the committed positions and ends at the first failed write.

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use tidemark_client::{Isolation, Producer};
use tidemark_system::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::{clients::Clients, config::FlowConfig, error::FlowError, pacing::Pacing, state::State, table::Table};
use crate::{FlowMetrics, retention::RetentionWarnings, settings::TopicSettings};

/// Becomes true at shutdown.
pub(crate) type Stop = watch::Receiver<bool>;

pub(crate) async fn stopped(stop: &Stop) {
    let mut stop = stop.clone();
    _ = stop.wait_for(|stop| *stop).await;
}

/// What the sessions of a flow pass on to each other.
pub(crate) struct Memory {
    pub pacing: Mutex<Pacing>,
    /// The committed state as far as this process has read or written it. The next session reads only the rest.
    pub committed: Mutex<State>,
    /// The topics that were selected when the process began.
    pub first_topics: OnceLock<BTreeSet<String>>,
    warnings: Mutex<RetentionWarnings>,
}

impl Memory {
    pub fn new(config: &FlowConfig) -> Self {
        let (pacing, first_topics) = (Mutex::new(Pacing::new(config.transaction_timeout)), OnceLock::new());
        Self { pacing, committed: Mutex::default(), first_topics, warnings: Mutex::default() }
    }
}

/// What the jobs of a flow share.
pub(crate) struct Session<'a> {
    pub config: &'a FlowConfig,
    pub memory: Arc<Memory>,
    pub source: Clients,
    pub target: Clients,
    /// The state at the beginning of the session.
    pub stored: State,
    pub table: Arc<Table>,
    pub metrics: FlowMetrics,
    /// The copies whose source topics were deleted before the session began.
    pub orphans: OnceLock<Vec<String>>,
    lease_producer: OnceLock<Producer>,
}

impl<'a> Session<'a> {
    pub async fn open(
        config: &'a FlowConfig,
        memory: Arc<Memory>,
        source: Clients,
        target: Clients,
    ) -> Result<Self, FlowError> {
        let (topic, mut stored) = (config.state_topic(), memory.committed.lock().clone());
        let (settings, read) = tokio::join!(
            TopicSettings::only(&target.admin, &topic, &["cleanup.policy"]),
            stored.catch_up(&target.consumer, &topic, Isolation::ReadUncommitted),
        );
        // What was read before a failure is kept, so that a long topic is also read over a link that often drops.
        memory.committed.lock().clone_from(&stored);
        if settings.value("cleanup.policy").is_some_and(|policy| policy != "compact") {
            let problem =
                format!("topic {topic} would lose positions through retention; set its cleanup.policy to compact");
            return Err(FlowError::Conflict(problem));
        }
        read?;
        let metrics =
            config.metrics.flow(&config.source.alias, &config.target.alias).with_clock(source.consumer.environment());
        Ok(Self {
            config,
            memory,
            source,
            target,
            stored,
            table: Arc::default(),
            metrics,
            orphans: OnceLock::new(),
            lease_producer: OnceLock::new(),
        })
    }

    /// Returns the name at the source and at the target of every topic that is being copied.
    pub fn topics(&self) -> Vec<(String, String)> {
        let partitions = self.table.lock();
        let firsts = partitions.iter().filter(|(key, partition)| key.1 == 0 && partition.position.stopped.is_none());
        firsts.map(|(key, partition)| (partition.source.name.clone(), key.0.clone())).collect()
    }

    pub fn now_ms(&self) -> i64 {
        self.source.consumer.environment().now_ms()
    }

    pub fn pacing(&self) -> MutexGuard<'_, Pacing> {
        self.memory.pacing.lock()
    }

    pub fn warnings(&self) -> MutexGuard<'_, RetentionWarnings> {
        self.memory.warnings.lock()
    }

    /// Returns the producer that renews the lease during a long write. Most sessions never need it.
    pub fn lease_producer(&self) -> &Producer {
        self.lease_producer.get_or_init(|| self.target.record_producer())
    }
}
