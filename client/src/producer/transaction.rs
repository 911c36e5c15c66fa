//! Transactions make records in several partitions and the offsets of a group visible atomically. Each partition is
//! added with AddPartitionsToTxn before its first write; the newer protocol of KIP-890 is not used.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use kafka_protocol::{
    messages::{
        AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, EndTxnRequest, EndTxnResponse,
        InitProducerIdRequest, InitProducerIdResponse, ProducerId, TransactionalId, TxnOffsetCommitRequest,
        TxnOffsetCommitResponse,
        add_partitions_to_txn_request::AddPartitionsToTxnTopic,
        txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    },
    protocol::StrBytes,
};
use tidemark_wire::queue_links::QueueTransaction;

use super::{Acks, Producer, ProducerConfig, accumulator::Place, batch::Identity};
use crate::{
    ClientError, Consumer, KafkaError, ProduceError,
    admin::{by_topic, group_id, outcome, text, topic_name},
    cluster::Cluster,
    consumer::UncommittedOffsets,
    coordinator::{Coordinator, CoordinatorType, RetryPolicy},
};

/// Another partition of the request has the real error.
const OPERATION_NOT_ATTEMPTED: i16 = 55;

/// The state of the open transaction.
#[derive(Debug, Default)]
pub(super) struct OpenTransaction {
    /// The partitions that the coordinator has added.
    pub(super) partitions: BTreeSet<Place>,
    /// The coordinator may know of the transaction.
    pub(super) begun: bool,
    /// An AddPartitionsToTxn request is in flight.
    pub(super) adding: bool,
    /// Nothing more is sent.
    pub(super) aborting: bool,
    /// The failure after which the transaction can only be aborted.
    pub(super) failure: Option<ProduceError>,
}

/// A transactional id and its coordinator.
#[derive(Debug)]
pub(super) struct Transactional {
    id: String,
    timeout_ms: i32,
    coordinator: Coordinator,
    /// The EndTxn requests of this epoch that were sent and got no response.
    unanswered_ends: AtomicU32,
}

impl Transactional {
    /// Returns `None` without a transactional id.
    pub(super) fn new(cluster: &Arc<Cluster>, config: &ProducerConfig) -> Option<Self> {
        let id = config.transactional_id.clone()?;
        let timeout_ms = millis(config.transaction_timeout);
        let coordinator = Coordinator::new(cluster, CoordinatorType::Transactions, &id);
        Some(Self { id, timeout_ms, coordinator, unanswered_ends: AtomicU32::new(0) })
    }

    pub(super) fn id(&self) -> TransactionalId {
        TransactionalId(text(&self.id))
    }

    /// Gets a new epoch for the id. With `old`, it fails if another producer has taken the id since.
    pub(super) async fn identify(&self, old: Option<Identity>) -> Result<Identity, ClientError> {
        self.init(old, self.timeout_ms).await
    }

    /// Like [`Self::identify`], with another transaction timeout. It is kept if the coordinator accepts it.
    pub(super) async fn identify_with_timeout(
        &mut self,
        old: Identity,
        timeout: Duration,
    ) -> Result<Identity, ClientError> {
        let identity = self.init(Some(old), millis(timeout)).await?;
        self.timeout_ms = millis(timeout);
        Ok(identity)
    }

    async fn init(&self, old: Option<Identity>, timeout_ms: i32) -> Result<Identity, ClientError> {
        let old = old.unwrap_or(Identity { id: -1, epoch: -1 });
        let build = |_| {
            InitProducerIdRequest::default()
                .with_transactional_id(Some(self.id()))
                .with_transaction_timeout_ms(timeout_ms)
                .with_producer_id(ProducerId(old.id))
                .with_producer_epoch(old.epoch)
        };
        let read = |_, response: InitProducerIdResponse| {
            let identity = Identity { id: response.producer_id.0, epoch: response.producer_epoch };
            outcome(response.error_code, None, identity)
        };
        let identity = self.coordinator.ask(RetryPolicy::Always, build, read).await?;
        self.unanswered_ends.store(0, Ordering::Relaxed);
        Ok(identity)
    }

    /// Whether an EndTxn may still be on its way. It would end the next transaction halfway, unless that has a new epoch.
    pub(super) fn has_stray_end(&self) -> bool {
        self.unanswered_ends.load(Ordering::Relaxed) > 0
    }

    /// Makes partitions part of the transaction.
    pub(super) async fn add(&self, identity: Identity, partitions: &[(String, i32)]) -> Result<(), ClientError> {
        let build = |_| {
            let topics = by_topic(partitions.iter().map(|(topic, partition)| (topic.as_str(), *partition)));
            let topics = topics.into_iter().map(|(topic, partitions)| {
                AddPartitionsToTxnTopic::default().with_name(topic_name(topic)).with_partitions(partitions)
            });
            AddPartitionsToTxnRequest::default()
                .with_v3_and_below_transactional_id(self.id())
                .with_v3_and_below_producer_id(ProducerId(identity.id))
                .with_v3_and_below_producer_epoch(identity.epoch)
                .with_v3_and_below_topics(topics.collect())
        };
        let read = |_, response: AddPartitionsToTxnResponse| {
            let topics = response.results_by_topic_v3_and_below.into_iter();
            first_error(topics.flat_map(|topic| topic.results_by_partition).map(|one| one.partition_error_code))
        };
        self.coordinator.ask(RetryPolicy::Always, build, read).await
    }

    async fn add_group(&self, identity: Identity, group: &str) -> Result<(), ClientError> {
        let build = |_| {
            AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.id())
                .with_producer_id(ProducerId(identity.id))
                .with_producer_epoch(identity.epoch)
                .with_group_id(group_id(group))
        };
        self.coordinator.ask(RetryPolicy::Always, build, |_, response| outcome(response.error_code, None, ())).await
    }

    pub(super) async fn end(&self, identity: Identity, committed: bool) -> Result<(), ClientError> {
        let build = |_| {
            self.unanswered_ends.fetch_add(1, Ordering::Relaxed);
            EndTxnRequest::default()
                .with_transactional_id(self.id())
                .with_producer_id(ProducerId(identity.id))
                .with_producer_epoch(identity.epoch)
                .with_committed(committed)
        };
        let read = |_, response: EndTxnResponse| {
            self.unanswered_ends.fetch_sub(1, Ordering::Relaxed);
            outcome(response.error_code, None, ())
        };
        self.coordinator.ask(RetryPolicy::Always, build, read).await
    }

    /// Sends offsets to the group coordinator, which commits them with the transaction.
    async fn commit_offsets(&self, identity: Identity, given: &UncommittedOffsets<'_>) -> Result<(), ClientError> {
        let UncommittedOffsets { coordinator, group, committer, offsets } = given;
        let partition = |(partition, offset)| {
            TxnOffsetCommitRequestPartition::default()
                .with_partition_index(partition)
                .with_committed_offset(offset)
                .with_committed_metadata(Some(StrBytes::new()))
        };
        let build = |_| {
            let topics = by_topic(offsets.iter().map(|(topic, at, offset)| (topic.as_str(), (*at, *offset))));
            let topics = topics.into_iter().map(|(topic, places)| {
                let partitions = places.into_iter().map(partition).collect();
                TxnOffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(partitions)
            });
            TxnOffsetCommitRequest::default()
                .with_transactional_id(self.id())
                .with_group_id(group_id(group))
                .with_producer_id(ProducerId(identity.id))
                .with_producer_epoch(identity.epoch)
                .with_generation_id(committer.generation)
                .with_member_id(text(&committer.member_id))
                .with_group_instance_id(committer.instance_id.as_deref().map(text))
                .with_topics(topics.collect())
        };
        let read = |_, response: TxnOffsetCommitResponse| {
            let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
            first_error(partitions.map(|partition| partition.error_code))
        };
        coordinator.ask(RetryPolicy::Always, build, read).await
    }
}

fn millis(timeout: Duration) -> i32 {
    i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX)
}

/// Returns the most informative error.
fn first_error(codes: impl Iterator<Item = i16>) -> Result<(), KafkaError> {
    let errors = codes.filter(|code| *code != 0);
    let error = errors.min_by_key(|code| *code == OPERATION_NOT_ATTEMPTED);
    error.map_or(Ok(()), |code| Err(KafkaError::new(code)))
}

/// A producer with a [`transactional_id`](super::ProducerConfig::transactional_id) runs one transaction at a time. It
/// is atomic for readers with [`Isolation::ReadCommitted`](crate::Isolation::ReadCommitted).
impl Producer {
    /// Begins a transaction. The first call fences the previous producer with this id and aborts its open transaction.
    ///
    /// # Errors
    /// A transaction is already open, or the coordinator rejected the request. PRODUCER_FENCED (90) and
    /// INVALID_PRODUCER_EPOCH (47) mean that another producer has taken the id.
    pub async fn begin(&self) -> Result<(), ProduceError> {
        let transactional = self.transactional()?;
        if self.shared().config.acks != Acks::All {
            return Err(invalid("transactions need the acknowledgement of all replicas"));
        }
        let (old, renewed) = {
            let accumulator = self.shared().accumulator();
            if accumulator.transaction.is_some() {
                return Err(invalid("a transaction is open already"));
            }
            (accumulator.identity, accumulator.renew)
        };
        if old.is_none() || renewed || transactional.has_stray_end() {
            let identity = transactional.identify(old).await?;
            self.shared().accumulator().renew(identity);
        }
        self.shared().accumulator().transaction = Some(OpenTransaction::default());
        Ok(())
    }

    /// Adds the offsets of all records that [`Consumer::poll`] has returned to the transaction. The consumer's
    /// [`commit_interval`](crate::ConsumerConfig::commit_interval) must be `None`. After an abort, call
    /// [`Consumer::rewind`].
    ///
    /// # Errors
    /// A coordinator rejected the offsets, and the transaction must be aborted. ILLEGAL_GENERATION (22) and
    /// UNKNOWN_MEMBER_ID (25) mean that the group has rebalanced and other members read these records again.
    pub async fn send_offsets(&self, consumer: &mut Consumer) -> Result<(), ProduceError> {
        let transactional = self.transactional()?;
        let sent = async {
            let Some(given) = consumer.given()? else { return Ok(()) };
            let identity = self.enter()?;
            transactional.add_group(identity, given.group).await?;
            transactional.commit_offsets(identity, &given).await?;
            consumer.mark_in_transaction();
            Ok(())
        };
        sent.await.inspect_err(|error| self.fail_transaction(error))
    }

    /// Keeps the open transaction from committing.
    pub(crate) fn fail_transaction(&self, error: &ProduceError) {
        if let Some(open) = &mut self.shared().accumulator().transaction {
            open.failure.get_or_insert_with(|| error.clone());
        }
    }

    /// Makes a share group part of the open transaction.
    pub(crate) async fn add_share_group(&self, group: &str) -> Result<QueueTransaction, ProduceError> {
        let (transactional, identity) = (self.transactional()?, self.enter()?);
        transactional.add_group(identity, group).await?;
        Ok(QueueTransaction {
            transactional_id: transactional.id.clone(),
            producer_id: identity.id,
            producer_epoch: identity.epoch,
            group_id: group.to_owned(),
            ..Default::default()
        })
    }

    /// Flushes and commits the transaction. Concurrent calls that queue records must have finished first.
    ///
    /// # Errors
    /// If a record failed, nothing is committed and the caller must call [`Self::abort`]. If the coordinator did not
    /// respond, the result is unknown until a repeated call succeeds.
    pub async fn commit(&self) -> Result<(), ProduceError> {
        let transactional = self.transactional()?;
        self.flush().await;
        let (identity, begun) = {
            let accumulator = self.shared().accumulator();
            let Some(open) = &accumulator.transaction else { return Err(invalid(NONE_OPEN)) };
            if let Some(failure) = &open.failure {
                return Err(failure.clone());
            }
            (accumulator.identity, open.begun)
        };
        if let Some(identity) = identity.filter(|_| begun) {
            transactional.end(identity, true).await?;
        }
        self.shared().accumulator().transaction = None;
        Ok(())
    }

    /// Aborts the transaction. Records that were not sent yet fail.
    ///
    /// # Errors
    /// If the coordinator rejects the abort, the transaction has already ended or never began, and the next one can
    /// begin. If it does not respond, repeat the call; it also aborts the transaction after its timeout.
    pub async fn abort(&self) -> Result<(), ProduceError> {
        let transactional = self.transactional()?;
        {
            let mut accumulator = self.shared().accumulator();
            let Some(open) = &mut accumulator.transaction else { return Err(invalid(NONE_OPEN)) };
            open.aborting = true;
            accumulator.give_up_queued(None, &ClientError::Invalid("the transaction was aborted".to_owned()));
        }
        self.flush().await;
        // A late AddPartitionsToTxn response would be applied to the next transaction.
        self.shared().until(|accumulator| !accumulator.is_adding()).await;
        let (identity, begun) = {
            let accumulator = self.shared().accumulator();
            (accumulator.identity, accumulator.transaction.as_ref().is_some_and(|open| open.begun))
        };
        let ended = match identity.filter(|_| begun) {
            Some(identity) => transactional.end(identity, false).await,
            None => Ok(()),
        };
        if !ended.as_ref().is_err_and(ClientError::retryable) {
            let mut accumulator = self.shared().accumulator();
            // Sequences may have gaps now, so the next transaction gets a new epoch. That also detects fencing.
            (accumulator.transaction, accumulator.renew) = (None, true);
        }
        ended.map_err(ProduceError::from)
    }

    fn transactional(&self) -> Result<&Transactional, ProduceError> {
        self.shared().transactional.as_ref().ok_or_else(|| invalid("transactions need a transactional id"))
    }

    /// Marks the transaction as known to the coordinator.
    fn enter(&self) -> Result<Identity, ProduceError> {
        let mut accumulator = self.shared().accumulator();
        let identity = accumulator.identity;
        let open = accumulator.transaction.as_mut().ok_or_else(|| invalid(NONE_OPEN))?;
        open.begun = true;
        identity.ok_or_else(|| invalid(NONE_OPEN))
    }
}

const NONE_OPEN: &str = "no transaction is open: begin one";

pub(super) fn invalid(why: &str) -> ProduceError {
    ClientError::Invalid(why.to_owned()).into()
}
