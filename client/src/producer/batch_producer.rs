//! A producer of finished record batches. It replaces the producer id, epoch and sequence in each header and never
//! decompresses the records. `pipeline` sends the requests.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use tidemark_record::{BatchHeader, HEADER_LEN, batch::increment_sequence, builder::sealed};
use tidemark_system::Environment;

use super::{
    ProducerConfig,
    batch::Identity,
    pipeline::{self, PartitionWrite},
    sender::identify,
    transaction::Transactional,
};
use crate::{
    Batch, Client, ClientError,
    cluster::{Cluster, Creation},
};

/// The attribute bit of a batch that belongs to a transaction.
const TRANSACTIONAL: i16 = 0x10;
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

/// Consecutive batches for one partition.
#[derive(Debug, Clone)]
pub struct PartitionBatches {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The batches. Brokers accept only batches without control records and without gaps between their offsets.
    pub batches: Vec<Batch>,
}

/// The result of writing [`PartitionBatches`].
#[derive(Debug, Clone, Default)]
pub struct BatchOutcome {
    /// The base offset of each batch that was written, in order.
    pub base_offsets: Vec<i64>,
    /// Why the broker rejected the next batch. Neither that batch nor any later one was written.
    pub rejection: Option<ClientError>,
}

/// An idempotent or transactional producer of finished batches, with `acks=all`.
///
/// After an error or a cancelled call, call [`Self::restart`] before writing again.
#[derive(Debug)]
pub struct BatchProducer {
    cluster: Arc<Cluster>,
    transactional: Option<Transactional>,
    identity: Identity,
    /// The next sequence of each partition that has acknowledged a batch in this epoch.
    sequences: HashMap<(String, i32), i32>,
    /// The partitions of the open transaction.
    added: HashSet<(String, i32)>,
    /// A partition that is added to every transaction at its beginning.
    always_added: Option<(String, i32)>,
    in_flight_max: usize,
}

impl BatchProducer {
    /// Returns the clock and the source of random numbers of the producer's client.
    pub fn environment(&self) -> &Environment {
        self.cluster.environment()
    }

    /// Gets a producer id. Only `transactional_id` and `transaction_timeout` of `config` are used. With a transactional
    /// id, the previous producer with that id is fenced and its transaction has ended when this returns.
    ///
    /// # Errors
    /// The InitProducerId request failed.
    pub async fn open(client: &Client, config: &ProducerConfig) -> Result<Self, ClientError> {
        let cluster = Arc::clone(client.cluster());
        let transactional = Transactional::new(&cluster, config);
        let identity = match &transactional {
            Some(transactional) => transactional.identify(None).await?,
            None => identify(&cluster).await?,
        };
        let (sequences, added, in_flight_max) = (HashMap::new(), HashSet::new(), pipeline::IN_FLIGHT_DEFAULT);
        Ok(Self { cluster, transactional, identity, sequences, added, always_added: None, in_flight_max })
    }

    /// Sets the number of requests in flight per broker, up to the client's own limit. The default is 5, because
    /// brokers recognise a retry only among that many batches. With more, a write whose responses are lost can fail
    /// instead of being retried.
    pub fn set_in_flight_max(&mut self, requests: usize) {
        self.in_flight_max = requests.min(self.cluster.config.in_flight_max).max(1);
    }

    /// Adds a partition to every transaction together with the first ones, which saves a round trip later.
    pub fn add_to_every_transaction(&mut self, topic: &str, partition: i32) {
        self.always_added = Some((topic.to_owned(), partition));
    }

    /// Changes `transaction.timeout.ms`, which begins a new epoch. Call it between two transactions.
    ///
    /// # Errors
    /// INVALID_TRANSACTION_TIMEOUT (50) if the broker does not allow the value; the previous one then still applies.
    /// Otherwise as [`Self::restart`].
    pub async fn set_transaction_timeout(&mut self, timeout: Duration) -> Result<(), ClientError> {
        if let Some(transactional) = &mut self.transactional {
            self.identity = transactional.identify_with_timeout(self.identity, timeout).await?;
            self.sequences.clear();
            self.added.clear();
        }
        Ok(())
    }

    /// Aborts the open transaction and begins a new epoch. Unlike [`Self::open`], this never fences a newer producer.
    ///
    /// # Errors
    /// PRODUCER_FENCED (90) or INVALID_PRODUCER_EPOCH (47) if the transactional id has a newer epoch.
    pub async fn restart(&mut self) -> Result<(), ClientError> {
        self.identity = match &self.transactional {
            Some(transactional) => match transactional.end(self.identity, false).await {
                Err(error) if error.retryable() => return Err(error),
                // The coordinator rejects the abort if no transaction is open.
                _ => transactional.identify(Some(self.identity)).await?,
            },
            None => identify(&self.cluster).await?,
        };
        self.sequences.clear();
        self.added.clear();
        Ok(())
    }

    /// Writes batches and returns one outcome per partition, in order. Each partition may appear once. A transaction
    /// begins if none is open, and it can still be committed after a rejection.
    ///
    /// # Errors
    /// The retries ran out or the producer was fenced, so any of the batches may have been written.
    pub async fn write(&mut self, partitions: Vec<PartitionBatches>) -> Result<Vec<BatchOutcome>, ClientError> {
        if let Some(transactional) =
            self.transactional.as_ref().filter(|own| self.added.is_empty() && own.has_stray_end())
        {
            self.identity = transactional.identify(Some(self.identity)).await?;
            self.sequences.clear();
        }
        let mut writes: Vec<PartitionWrite> = partitions.into_iter().map(|batches| self.stamp(batches)).collect();
        self.add_partitions(&mut writes).await?;
        let (mut backoff, mut written) = (self.cluster.backoff(), 0);
        while let Err(error) = self.attempt(&mut writes).await {
            let before = std::mem::replace(&mut written, writes.iter().map(|one| one.outcome.base_offsets.len()).sum());
            if written > before {
                // The time for retries counts from the last progress.
                backoff = self.cluster.backoff();
            }
            writes.iter().filter(|write| !write.is_done()).for_each(|write| self.cluster.invalidate(&write.key.0));
            if !error.retryable() {
                return Err(error);
            }
            backoff.pause(error).await?;
        }
        let outcomes = writes.into_iter().map(|write| {
            if let Some(last) = write.outcome.base_offsets.len().checked_sub(1) {
                self.sequences.insert(write.key, write.batches[last].1);
            }
            write.outcome
        });
        Ok(outcomes.collect())
    }

    /// Aborts the open transaction, if there is one. Call [`Self::restart`] before writing again.
    ///
    /// # Errors
    /// The producer was fenced, no transaction is open, or the coordinator did not respond.
    pub async fn abort(&mut self) -> Result<(), ClientError> {
        let Some(transactional) = &self.transactional else { return Ok(()) };
        transactional.end(self.identity, false).await.map(drop)
    }

    /// Commits the open transaction, if there is one.
    ///
    /// # Errors
    /// The producer was fenced, or the coordinator did not respond and the result is unknown.
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        if let Some(transactional) = self.transactional.as_ref().filter(|_| !self.added.is_empty()) {
            transactional.end(self.identity, true).await?;
            self.added.clear();
        }
        Ok(())
    }

    fn stamp(&self, PartitionBatches { topic, partition, batches }: PartitionBatches) -> PartitionWrite {
        let key = (topic, partition);
        let known = self.sequences.get(&key).copied();
        let mut sequence = known.unwrap_or(0);
        let stamped = batches.into_iter().map(|batch| {
            let mut header = BatchHeader {
                base_offset: 0,
                partition_leader_epoch: -1,
                producer_id: self.identity.id,
                producer_epoch: self.identity.epoch,
                base_sequence: sequence,
                ..batch.header
            };
            header.attributes.0 &= !TRANSACTIONAL;
            if self.transactional.is_some() {
                header.attributes.0 |= TRANSACTIONAL;
            }
            sequence = increment_sequence(sequence, header.records_count);
            (sealed(header, batch.bytes.get(HEADER_LEN..).unwrap_or_default()), sequence)
        });
        PartitionWrite::new(key, stamped.collect(), known.is_none())
    }

    /// Adds new partitions to the transaction. A topic without permission is rejected and does not stop the others.
    async fn add_partitions(&mut self, writes: &mut [PartitionWrite]) -> Result<(), ClientError> {
        let Some(transactional) = &self.transactional else { return Ok(()) };
        let new = writes.iter().filter(|write| !write.is_done() && !self.added.contains(&write.key));
        let mut new: Vec<_> = new.map(|write| write.key.clone()).collect();
        if new.is_empty() {
            return Ok(());
        }
        let always = self.always_added.clone().filter(|key| !self.added.contains(key) && !new.contains(key));
        new.extend(always);
        let is_denied =
            |error: &ClientError| error.kafka_error().is_some_and(|error| error.code == TOPIC_AUTHORIZATION_FAILED);
        match transactional.add(self.identity, &new).await {
            Err(error) if is_denied(&error) => new.sort_unstable(),
            added => return added.map(|()| self.added.extend(new)),
        }
        for topic in new.chunk_by(|one, other| one.0 == other.0) {
            match transactional.add(self.identity, topic).await {
                Ok(()) => self.added.extend(topic.iter().cloned()),
                Err(error) if is_denied(&error) => {
                    for write in writes.iter_mut().filter(|write| topic.binary_search(&write.key).is_ok()) {
                        write.outcome.rejection = Some(write.error(TOPIC_AUTHORIZATION_FAILED, None));
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Sends all unacknowledged batches once, to all leaders at the same time.
    async fn attempt(&self, writes: &mut [PartitionWrite]) -> Result<(), ClientError> {
        let mut by_leader: BTreeMap<i32, Vec<&mut PartitionWrite>> = BTreeMap::new();
        for write in writes {
            if !write.is_done() {
                let (leader, _) = self.cluster.leader(&write.key.0, write.key.1, Creation::Never).await?;
                by_leader.entry(leader).or_default().push(write);
            }
        }
        let mut sends = Vec::new();
        for (leader, writes) in by_leader {
            let id = self.transactional.as_ref().map(Transactional::id);
            sends.push(pipeline::send(&self.cluster, leader, id, writes, self.in_flight_max));
        }
        let errors = join_all(sends).await.into_iter().filter_map(Result::err);
        errors.min_by_key(ClientError::retryable).map_or(Ok(()), Err)
    }
}
