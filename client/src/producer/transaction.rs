//! Transactions: records of several partitions, and offsets of a group, which readers of committed records see together or not at
//! all. The coordinator is told of each partition before anything is written there. Not here: the newer protocol, in which it
//! learns that from the partitions (KIP-890).

use std::{collections::BTreeSet, sync::Arc};

use kafka_protocol::{
    messages::{
        AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, EndTxnRequest,
        InitProducerIdRequest, InitProducerIdResponse, ProducerId, TransactionalId, TxnOffsetCommitRequest,
        TxnOffsetCommitResponse,
        add_partitions_to_txn_request::AddPartitionsToTxnTopic,
        txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    },
    protocol::StrBytes,
};

use super::{Acks, Producer, ProducerConfig, accumulator::Place, batch::Identity};
use crate::{
    ClientError, Consumer, KafkaError, ProduceError,
    admin::{by_topic, group_id, outcome, text, topic_name},
    cluster::Cluster,
    consumer::Given,
    coordinator::{Again, Coordinated, Coordinator},
};

/// Tells no better reason than another partition's.
const OPERATION_NOT_ATTEMPTED: i16 = 55;

/// A transaction, as far as its records care.
#[derive(Debug, Default)]
pub(super) struct Open {
    /// Those that the coordinator knows to be part of it.
    pub(super) partitions: BTreeSet<Place>,
    /// The coordinator may have heard of it.
    pub(super) begun: bool,
    /// It is being told of partitions.
    pub(super) adding: bool,
    /// Nothing more is sent.
    pub(super) aborting: bool,
    /// Why it can only be aborted: a record is missing.
    pub(super) failure: Option<ProduceError>,
}

/// The name under which a producer has transactions, and who coordinates them.
#[derive(Debug)]
pub(super) struct Transactional {
    id: String,
    timeout_ms: i32,
    coordinator: Coordinator,
}

impl Transactional {
    /// None: the producer has none.
    pub(super) fn new(cluster: &Arc<Cluster>, config: &ProducerConfig) -> Option<Self> {
        let id = config.transactional_id.clone()?;
        let timeout_ms = i32::try_from(config.transaction_timeout.as_millis()).unwrap_or(i32::MAX);
        let coordinator = Coordinator::new(cluster, Coordinated::Transactions, &id);
        Some(Self { id, timeout_ms, coordinator })
    }

    pub(super) fn id(&self) -> TransactionalId {
        TransactionalId(text(&self.id))
    }

    /// Takes the name, and gets a new epoch; `old`: only if nobody has taken it since.
    pub(super) async fn identify(&self, old: Option<Identity>) -> Result<Identity, ClientError> {
        let old = old.unwrap_or(Identity { id: -1, epoch: -1 });
        let build = |_| {
            InitProducerIdRequest::default()
                .with_transactional_id(Some(self.id()))
                .with_transaction_timeout_ms(self.timeout_ms)
                .with_producer_id(ProducerId(old.id))
                .with_producer_epoch(old.epoch)
        };
        let read = |_, answer: InitProducerIdResponse| {
            let identity = Identity { id: answer.producer_id.0, epoch: answer.producer_epoch };
            outcome(answer.error_code, None, identity)
        };
        self.coordinator.ask(Again::Always, build, read).await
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
        let read = |_, answer: AddPartitionsToTxnResponse| {
            let topics = answer.results_by_topic_v3_and_below.into_iter();
            first_error(topics.flat_map(|topic| topic.results_by_partition).map(|one| one.partition_error_code))
        };
        self.coordinator.ask(Again::Always, build, read).await
    }

    async fn add_group(&self, identity: Identity, group: &str) -> Result<(), ClientError> {
        let build = |_| {
            AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.id())
                .with_producer_id(ProducerId(identity.id))
                .with_producer_epoch(identity.epoch)
                .with_group_id(group_id(group))
        };
        self.coordinator.ask(Again::Always, build, |_, answer| outcome(answer.error_code, None, ())).await
    }

    pub(super) async fn end(&self, identity: Identity, committed: bool) -> Result<(), ClientError> {
        let build = |_| {
            EndTxnRequest::default()
                .with_transactional_id(self.id())
                .with_producer_id(ProducerId(identity.id))
                .with_producer_epoch(identity.epoch)
                .with_committed(committed)
        };
        self.coordinator.ask(Again::Always, build, |_, answer| outcome(answer.error_code, None, ())).await
    }

    /// Leaves offsets with the group's own coordinator, which commits them when the transaction is.
    async fn commit_offsets(&self, identity: Identity, given: &Given<'_>) -> Result<(), ClientError> {
        let Given { coordinator, group, who, offsets } = given;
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
                .with_generation_id(who.generation)
                .with_member_id(text(&who.member_id))
                .with_group_instance_id(who.instance_id.as_deref().map(text))
                .with_topics(topics.collect())
        };
        let read = |_, answer: TxnOffsetCommitResponse| {
            let partitions = answer.topics.into_iter().flat_map(|topic| topic.partitions);
            first_error(partitions.map(|partition| partition.error_code))
        };
        coordinator.ask(Again::Always, build, read).await
    }
}

/// The one that says most.
fn first_error(codes: impl Iterator<Item = i16>) -> Result<(), KafkaError> {
    let errors = codes.filter(|code| *code != 0);
    let error = errors.min_by_key(|code| *code == OPERATION_NOT_ATTEMPTED);
    error.map_or(Ok(()), |code| Err(KafkaError::new(code)))
}

/// Transactions, one at a time; only for a producer with a
/// [`transactional_id`](super::ProducerConfig::transactional_id). Readers see what they hold if they ask for committed records only
/// ([`Isolation::ReadCommitted`](crate::Isolation::ReadCommitted)).
impl Producer {
    /// Begins a transaction. The first one takes the id: a producer that had it can do nothing more, and what it left open is
    /// aborted.
    ///
    /// # Errors
    /// One is open already; or what the coordinator refuses: PRODUCER_FENCED (90) and INVALID_PRODUCER_EPOCH (47) if another
    /// producer has taken the id.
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
        if old.is_none() || renewed {
            let identity = transactional.identify(old).await?;
            self.shared().accumulator().renew(identity);
        }
        self.shared().accumulator().transaction = Some(Open::default());
        Ok(())
    }

    /// Makes what a consumer has read part of the transaction: everything that [`Consumer::poll`] has given. It shall not commit by
    /// itself ([`commit_interval`](crate::ConsumerConfig::commit_interval) None). After an abort,
    /// [`Consumer::rewind`] lets it read the same again.
    ///
    /// # Errors
    /// What the coordinators refuse: then the transaction can only be aborted. ILLEGAL_GENERATION (22) and UNKNOWN_MEMBER_ID (25): the
    /// group went on since the first of these records was read, and others read them again.
    pub async fn send_offsets(&self, consumer: &mut Consumer) -> Result<(), ProduceError> {
        let transactional = self.transactional()?;
        let sent = async {
            let Some(given) = consumer.given()? else { return Ok(()) };
            let identity = self.enter()?;
            transactional.add_group(identity, given.group).await?;
            transactional.commit_offsets(identity, &given).await?;
            consumer.entrusted();
            Ok(())
        };
        sent.await.inspect_err(|error: &ProduceError| {
            if let Some(open) = &mut self.shared().accumulator().transaction {
                open.failure.get_or_insert_with(|| error.clone());
            }
        })
    }

    /// Waits until everything that was queued is written, and commits it. Whoever queues meanwhile must be waited for first.
    ///
    /// # Errors
    /// A record was not written: nothing is committed, and [`Self::abort`] is what is left. Or the coordinator did not answer: it may be
    /// committed, and calling this again tells.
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

    /// Takes back what the transaction holds; records that were not sent yet fail.
    ///
    /// # Errors
    /// What the coordinator refuses: it has ended the transaction already, or never heard of it, and the next one can begin. Or no
    /// answer: it aborts the transaction by itself after its timeout, and calling this again tells.
    pub async fn abort(&self) -> Result<(), ProduceError> {
        let transactional = self.transactional()?;
        {
            let mut accumulator = self.shared().accumulator();
            let Some(open) = &mut accumulator.transaction else { return Err(invalid(NONE_OPEN)) };
            open.aborting = true;
            accumulator.give_up_queued(None, &ClientError::Invalid("the transaction was aborted".to_owned()));
        }
        self.flush().await;
        // what comes of that would be taken for the next transaction's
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
            // sequences may have gaps now: the next transaction begins a new epoch, which also tells whether the id is still ours
            (accumulator.transaction, accumulator.renew) = (None, true);
        }
        ended.map_err(ProduceError::from)
    }

    fn transactional(&self) -> Result<&Transactional, ProduceError> {
        self.shared().transactional.as_ref().ok_or_else(|| invalid("a producer without a transactional id has none"))
    }

    /// Notes that the coordinator hears of the transaction.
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
