//! What the intake and the couriers share, and the writes to the topic of claims.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use futures_util::FutureExt;
use tidemark_client::{
    ProducerRecord, StampedRecord, partition_by_key,
    wire::{broker::kind, own_topics::CLAIMS},
};
use tidemark_jobs::Audience;
use tidemark_record::dedup::Verdict;
use tidemark_server_gateway::{LocalCluster, Metric, StateTable};
use tidemark_system::Mutex;
use tokio::{sync::Notify, time::Instant};

use super::{
    claim::stamp,
    clock::Clock,
    intake::Intake,
    progress::{CommandId, PROGRESS, Progress},
    waits::Waits,
};
use crate::{activity::Activity, config::DevicesConfig, error::Result, listeners::Listeners, registry::Registry};

const TOPIC: &str = CLAIMS.name;
const PROGRESS_EVERY: Duration = Duration::from_secs(10);

const BATCH_BYTES: usize = 256 << 10;

pub(crate) struct Router {
    pub(super) cluster: Arc<LocalCluster>,
    pub(super) config: DevicesConfig,
    pub(super) registry: Arc<Registry>,
    pub(super) activity: Arc<Activity>,
    pub waits: Arc<Waits>,
    pub(super) claims: StateTable,
    /// By the key of a claim.
    pub(super) steps: Arc<Listeners>,
    pub(super) clock: Clock,
    pub(super) pending: Mutex<Pending>,
    /// A command has finished.
    pub(super) has_room: Notify,
    pub(super) waiting: Metric,
    pub(super) delivered: Metric,
    pub(super) refused: Metric,
}

/// The commands that this broker has read and that are not settled.
#[derive(Default)]
pub(super) struct Pending {
    pub partitions: BTreeMap<String, Progress>,
    /// For each log that has begun again, the timestamp of the last command at an offset that the former log had used.
    pub reused_ms: BTreeMap<String, i64>,
    /// The ends of the partitions at the start, if the clock was behind then.
    pub ends_at_boot: BTreeMap<String, i64>,
    /// By `TENANT/UID/DEVICE/`.
    pub lines: BTreeMap<String, Line>,
    /// The memory of the commands with a lifetime by tenant's scope, and that of the others by topic.
    pub bytes: BTreeMap<String, usize>,
}

/// The commands of one device, which it gets one at a time.
pub(super) struct Line {
    /// The timestamp and the offset of each, and what wakes its courier. The oldest is first.
    pub couriers: VecDeque<((i64, i64), Arc<Notify>)>,
    /// Until then, the device counts as busy with an earlier command rather than absent.
    pub busy_until: Instant,
}

impl Router {
    pub fn start(registry: Arc<Registry>, activity: Arc<Activity>, config: DevicesConfig) -> Arc<Self> {
        let (cluster, steps) = (registry.cluster.clone(), Arc::<Listeners>::default());
        let (metric, observer) = (|name, help| cluster.broker.metric(name, help), steps.clone());
        let size = metric("tidemark_devices_claims_bytes", "the size of the claims of commands");
        let router = Arc::new(Self {
            claims: StateTable::start(cluster.clone(), TOPIC, size, Box::new(move |key, _, _| observer.wake(key))),
            waiting: metric("tidemark_devices_commands_waiting", "commands that are neither delivered nor refused"),
            delivered: metric("tidemark_devices_commands_delivered_total", "commands that this broker has delivered"),
            refused: metric("tidemark_devices_commands_refused_total", "commands that this broker has given up"),
            clock: Clock::new(cluster.clone()),
            waits: Arc::default(),
            pending: Mutex::default(),
            has_room: Notify::new(),
            cluster,
            config,
            registry,
            activity,
            steps,
        });
        router.cluster.spawn(router.clone().run_jobs().boxed());
        router
    }

    /// Writes one version of a row, and reads the topic to its end. Returns false if another broker was first.
    pub(super) async fn write(&self, key: String, number: u32, row: Vec<u8>) -> Result<bool> {
        self.claims.create().await?;
        let verdict = self.claims.claim(stamp(&key, number, 0, 0).id, None, vec![(key, Some(row.into()))]).await?;
        self.claims.refresh().await?;
        Ok(matches!(verdict, Verdict::Written(_) | Verdict::Duplicate(_)))
    }

    /// Appends each record to the partition of its key, unless that has one with the same name already.
    pub(super) async fn append_once(
        &self,
        topic: &str,
        settings: &[(&str, &str)],
        records: Vec<(String, ProducerRecord)>,
    ) -> Result {
        let (partitions, mut batches) =
            (self.cluster.create(topic, None, settings).await?.partitions, BTreeMap::<_, Vec<_>>::new());
        let mut bytes = 0;
        for (name, record) in records {
            bytes += 512 + record.value.as_ref().map_or(0, |value| value.len());
            let place = (bytes / BATCH_BYTES, record.key.as_ref().map_or(0, |key| partition_by_key(key, partitions)));
            batches
                .entry(place)
                .or_default()
                .push(StampedRecord { record, stamp: stamp(&name, 0, 0, self.cluster.now_ms()) });
        }
        for ((_, partition), batch) in batches {
            self.cluster.append_stamped(topic, partition, &batch).await?;
        }
        Ok(())
    }

    async fn run_jobs(self: Arc<Self>) {
        let tenants = [(); 2].map(|()| Arc::new(Notify::new()));
        let _listening =
            tenants.each_ref().map(|wake| self.registry.changes.listen(Registry::ANY_TENANT.to_owned(), wake));
        let reading = |name, consequence: &str, tenants| {
            let job = self.cluster.job(name, consequence).telling(Audience::CheckOfAnyStep(kind::DEVICES));
            job.woken_by(self.cluster.broker.changes()).woken_by(tenants)
        };
        let commands = reading("devices-commands", "commands cannot be read", &*tenants[0]);
        let responses = reading("devices-responses", "the responses from an edge cannot be copied", &*tenants[1]);
        let progress = self.cluster.job("devices-progress", "the claims of finished commands cannot be removed");
        let progress = progress.owned_by(self.claims.leader()).telling(Audience::Check(kind::DEVICES));
        tokio::join!(
            commands.run_with(|| Intake::new(&self), |intake, turn| intake.step(turn).boxed()),
            self.claims.follow_topics(responses.owned_by(self.registry.own.leader()), &*self),
            progress.every(PROGRESS_EVERY).run(|| self.store_progress()),
        );
    }

    async fn store_progress(&self) -> Result {
        let partitions = self.pending.lock().partitions.clone();
        // These positions may lie behind commands that were skipped.
        self.cluster.broker.await_recorded_losses().await;
        for (partition, own) in partitions {
            let stored = Progress::stored(&self.claims.rows(), &partition);
            let reused_ms = self.pending.lock().reused_ms.get(&partition).copied();
            if let Some(next) = own.after(&stored, reused_ms) {
                self.write([PROGRESS, &partition].concat(), next.number, next.encode()).await?;
            }
        }
        let settled: Vec<_> = {
            let rows = self.claims.rows();
            rows.keys().filter(|key| CommandId::of_key(key).is_some_and(|id| id.is_settled(&rows))).cloned().collect()
        };
        for key in settled {
            // A deletion that fails is repeated in the next round.
            self.claims.put(key, None).await?;
        }
        Ok(())
    }
}
