//! The transactional ids of this broker. A commit borrows one, so an open transaction holds up no partition.

use std::time::Duration;

use tidemark_client::{
    ProduceError, Producer, ProducerConfig,
    admin::TransactionFilter,
    queue::{Queue, Receipt},
    wire::own_topics::TRANSACTIONS,
};
use tidemark_server_gateway::{Admitted, LocalCluster};
use tidemark_system::Mutex;
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep, timeout},
};

use crate::fault::{ROLLED_BACK, Result, UNAVAILABLE};

const IDS: usize = 32;
/// If this broker fails during a commit, readers wait this long at most. It is enough for an election.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The coordinator may have forgotten an id that was idle for longer.
const IDLE_MAX: Duration = Duration::from_secs(600);
const MARKERS_WITHIN: Duration = Duration::from_secs(2);

/// The number of an id, and its producer with the time of its last commit.
type Slot = (usize, Option<(Producer, Instant)>);
pub(super) type Accepted = Vec<(Queue, Vec<Receipt>)>;

pub(super) struct Producers {
    free: Semaphore,
    slots: Mutex<Vec<Slot>>,
}

fn prefix(cluster: &LocalCluster) -> String {
    format!("__tidemark-amqp-{}-", cluster.broker.id())
}

impl Producers {
    pub fn new() -> Self {
        Self { free: Semaphore::new(0), slots: Mutex::new((0..IDS).rev().map(|number| (number, None)).collect()) }
    }

    /// Aborts the transactions that this broker has left open in a crash, and then lets commits begin.
    pub async fn abort_former(&self, cluster: &LocalCluster) {
        let abort = async {
            let (admin, open) = (
                cluster.client.admin(),
                TransactionFilter { states: vec!["Ongoing".to_owned()], ..Default::default() },
            );
            cluster.broker.topic(TRANSACTIONS.name)?;
            for listed in admin.list_transactions(&open).await.ok()? {
                if listed.transactional_id.starts_with(&prefix(cluster)) {
                    admin.fence_producer(&listed.transactional_id).await.ok()?;
                }
            }
            Some(())
        };
        // Otherwise they end with their timeout.
        let _ = timeout(TIMEOUT / 4, Box::pin(abort)).await;
        self.free.add_permits(IDS);
    }

    /// Writes and accepts all records or none. The error says whether that is known.
    pub async fn commit(&self, cluster: &LocalCluster, records: Vec<Admitted>, accepted: Accepted) -> Result {
        let _permit = self.free.acquire().await;
        let (number, known) = self.slots.lock().pop().unwrap_or_default();
        let id = format!("{}{number}", prefix(cluster));
        let config = ProducerConfig {
            transactional_id: Some(id.clone()),
            transaction_timeout: TIMEOUT,
            ..cluster.producer_config()
        };
        let producer = known
            .filter(|(_, used)| used.elapsed() < IDLE_MAX)
            .map_or_else(|| Producer::new(cluster.client.clone(), config), |(known, _)| known);
        let result = match write(&producer, records, accepted).await {
            Ok(()) => producer.commit().await.map_err(|error| {
                UNAVAILABLE.because(format!("it is unknown whether the transaction has committed: {error}"))
            }),
            Err(error) => {
                // If this fails, the id's next producer aborts the transaction, or its timeout does.
                let _ = producer.abort().await;
                Err(ROLLED_BACK.because(format!("the transaction is rolled back: {error}")))
            }
        };
        // The coordinator answers before the markers are written, and a client expects to find what it has committed.
        let _ = timeout(MARKERS_WITHIN, async {
            while matches!(cluster.client.admin().describe_transactions(&[&id]).await.pop(), Some((_, Ok(state))) if state.is_ending()) {
                sleep(Duration::from_millis(1)).await;
            }
        }).await;
        self.slots.lock().push((number, result.is_ok().then(|| (producer, Instant::now()))));
        result
    }
}

async fn write(
    producer: &Producer,
    records: Vec<Admitted>,
    accepted: Accepted,
) -> std::result::Result<(), ProduceError> {
    producer.begin().await?;
    // A lost lock is the usual failure, and then no aborted record reaches the log.
    for (queue, receipts) in accepted {
        queue.accept_in(producer, receipts).await?;
    }
    let mut deliveries = Vec::new();
    for record in records {
        deliveries.push(producer.queue(record.into_record()).await?);
    }
    for delivery in deliveries {
        delivery.await?;
    }
    Ok(())
}
