//! The report about one partition, and what the mirror remembers between two reports.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidemark_client::{
    Client,
    wire::{continuation::OffsetMap, stored_queue::StoredQueue},
};
use tidemark_system::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use crate::{
    exact::CopyHandle,
    fingerprint::Fingerprint,
    store::{StateTopic, Store, group_offsets::EncodedState},
};

/// A report that waited for longer could reach a core that was restored meanwhile, and replace a valid one.
const DELIVERY_MAX: Duration = Duration::from_secs(10);

/// Knows which commands for devices are finished. In its states, `written_ms` is the timestamp of the newest command.
pub trait CommandLedger: Send + Sync {
    /// Whether a topic has the commands from the core.
    fn has_commands(&self, topic: &str) -> bool;

    /// Whether a topic has the responses to such commands.
    fn has_responses(&self, topic: &str) -> bool;

    /// Whether a topic has belonged to a tenant that the core has purged.
    #[doc(hidden)]
    fn is_purged(&self, _topic: &str) -> bool {
        false
    }

    /// Returns the finished commands of a partition.
    fn finished(&self, topic_id: Uuid, partition: i32) -> BoxFuture<'_, Result<StoredQueue, String>>;

    /// Stores that further commands are finished.
    fn finish(&self, topic_id: Uuid, partition: i32, finished: StoredQueue) -> BoxFuture<'_, Result<(), String>>;
}

/// Where a mirror reports the work that is finished at its target.
#[derive(Clone, Default)]
pub struct WorkReports {
    /// The prefix of the state topic at the source, such as `plant-7.`.
    pub prefix: String,
    /// The commands, if the target serves devices.
    pub commands: Option<Arc<dyn CommandLedger>>,
}

impl fmt::Debug for WorkReports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WorkReports").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

/// Who works on a partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Worker {
    Group(String),
    Queue(String),
    Commands,
}

impl fmt::Display for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Group(name) => write!(f, "the group {name:?}"),
            Self::Queue(name) => write!(f, "the queue {name:?}"),
            Self::Commands => f.write_str("the devices"),
        }
    }
}

/// What an edge has finished in one partition, with the offsets of the source.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct WorkReport {
    /// The id of the copy, which another machine does not have.
    pub copy_id: String,
    /// Grows with each report. The edge stores the number first, so only an older image of it has a lower one. It is at least
    /// the time in milliseconds, because a count would begin again with each new core.
    pub serial: u64,
    /// The offset up to which the edge has the records.
    pub copied: i64,
    /// The last of those batches, which shows whether the source still has the same log.
    pub last_batch: Option<Fingerprint>,
    pub workers: Vec<(Worker, EncodedState)>,
}

pub(super) fn key(source_topic_id: Uuid, partition: i32) -> String {
    format!("work/{source_topic_id}/{partition}")
}

/// A partition that is aligned, and has taken over what the source knew.
#[derive(Debug, Clone)]
pub(super) struct Tracked {
    pub copy: CopyHandle,
    pub source_topic_id: Uuid,
    pub map: OffsetMap,
    /// The connections to the source that were lost before the alignment. After another, its log may be a different one.
    pub connections_lost: u64,
    pub serial: u64,
    /// Whether the source has a report that this machine has made, or none.
    pub is_own: bool,
    pub sent: Option<(Instant, WorkReport)>,
}

#[derive(Debug)]
pub(in crate::exact) struct Work {
    pub(super) settings: WorkReports,
    pub(super) remote: Store,
    /// By the name of the copy and the partition.
    pub(super) tracked: Mutex<BTreeMap<(String, i32), Tracked>>,
    /// The time at which this process has found that the source had no report at all from this site.
    pub(super) first_contact: OnceLock<Option<Instant>>,
    pub(super) problem: Mutex<Option<String>>,
}

impl Work {
    pub fn new(source: &Client, settings: WorkReports) -> Self {
        let remote = Store::with_timeout(source, StateTopic::of_prefix(&settings.prefix), "", DELIVERY_MAX);
        Self { settings, remote, tracked: Mutex::default(), first_contact: OnceLock::new(), problem: Mutex::default() }
    }

    /// Returns the ledger if a copy has commands.
    pub fn commands_of(&self, copy: &str) -> Option<&dyn CommandLedger> {
        self.settings.commands.as_deref().filter(|ledger| ledger.has_commands(copy))
    }

    /// Whether a copy has got positions before their records.
    pub fn has_announced(&self, copy: &str) -> bool {
        self.tracked.lock().values().any(|one| one.copy.name == copy && one.map.announced_end > 0)
    }

    /// Ends the reports about a copy.
    pub fn forget(&self, copy: &str) {
        self.tracked.lock().retain(|(name, _), _| name != copy);
    }

    /// Returns why reports keep failing.
    pub fn problem(&self) -> Option<String> {
        self.problem.lock().clone()
    }
}
