//! Verifies a transaction's first batch in a partition (KIP-890). If the coordinator did not know the partition, the
//! transaction would stay open there for ever. `txn_partitions` calls the coordinator, and `log` makes the final check.

use std::{collections::HashMap, sync::Arc};

use kafka_protocol::{error::ResponseError, messages::ProduceRequest};
use tidemark_record::BatchHeader;
use uuid::Uuid;

use super::{Failure, ParsedHeader, topic_of};
use crate::{
    api::{
        context::{BrokerServices, RequestContext},
        error_code::ErrorCode,
        txn_partitions::{TxnProtocol, Writer, verify_or_add},
    },
    metadata::{Image, Operation, ResourceType, Topic},
    partition::{Partition, VerifiedAt},
    txn::{ProducerIdentity, TopicPartitions},
};

/// The first version that supports TRANSACTION_ABORTABLE.
const ABORTABLE_SINCE: i16 = 11;
/// The first version in which the broker adds partitions and each transaction has its own epoch.
pub(super) const ADDING_SINCE: i16 = 12;

/// An error and its optional message.
type Refusal = (ResponseError, Option<String>);

/// The verification result for each partition that a request writes to in a transaction.
#[derive(Debug, Default)]
pub(super) struct Verifications(HashMap<(Uuid, i32), Result<VerifiedAt, Refusal>>);

impl Verifications {
    /// The result for one partition, or `None` if its batch needs no verification.
    pub fn of(&self, topic: Option<&Arc<Topic>>, partition: i32) -> Result<Option<VerifiedAt>, Failure> {
        match topic.and_then(|topic| self.0.get(&(topic.id, partition))) {
            None => Ok(None),
            Some(Ok(at)) => Ok(Some(*at)),
            Some(Err((error, message))) => Err(Failure { message: message.clone(), ..Failure::from(*error) }),
        }
    }
}

/// A request that writes in a transaction.
pub(super) struct TransactionalWrite {
    writer: Writer,
    partitions: Vec<(Arc<Topic>, Arc<Partition>)>,
}

impl TransactionalWrite {
    /// Collects the partitions to verify. Returns `None` if the request needs no verification.
    ///
    /// # Errors
    /// The batches belong to different producers.
    pub fn of(
        context: &RequestContext,
        image: &Image,
        request: &ProduceRequest,
        headers: &[ParsedHeader],
    ) -> Result<Option<Self>, ResponseError> {
        let Some(transactional_id) = &request.transactional_id else { return Ok(None) };
        let protocol = TxnProtocol::of(context.version, ABORTABLE_SINCE, ADDING_SINCE);
        if protocol != TxnProtocol::Adding && !context.broker.verifies_transactions() {
            return Ok(None);
        }
        let (mut writes_as, mut partitions) = (None, Vec::new());
        let mut headers = headers.iter();
        for data in &request.topic_data {
            for (of_partition, header) in data.partition_data.iter().zip(&mut headers) {
                let is_within = |header: &BatchHeader| header.attributes.is_transactional() && header.has_producer_id();
                let Some(header) = header.clone().ok().filter(is_within) else { continue };
                let producer = ProducerIdentity { id: header.producer_id, epoch: header.producer_epoch };
                if *writes_as.get_or_insert(producer) != producer {
                    return Err(ResponseError::InvalidProducerIdMapping);
                }
                let topic = topic_of(context.version, image, data);
                // A denied partition must not join the transaction, because it would receive a marker.
                let topic = topic.filter(|topic| context.may(Operation::Write, ResourceType::Topic, &topic.name));
                let partition = topic.and_then(|topic| context.broker.partitions.get(topic.id, of_partition.index));
                partitions.extend(topic.cloned().zip(partition));
            }
        }
        let writer = |producer| Writer { transactional_id: transactional_id.to_string(), producer, protocol };
        Ok(writes_as.map(writer).map(|writer| Self { writer, partitions }))
    }

    /// Whether the transaction is already open in every partition, so that the coordinator need not be called.
    pub fn is_open(&self) -> bool {
        !self.partitions.iter().any(|(_, partition)| matches!(self.at(partition), Ok(Some(_))))
    }

    /// Returns `None` if the transaction is already open in the partition.
    ///
    /// # Errors
    /// The producer's epoch is stale.
    fn at(&self, partition: &Partition) -> Result<Option<VerifiedAt>, Refusal> {
        let ProducerIdentity { id, epoch } = self.writer.producer;
        let at = partition.verify_transaction(id, epoch);
        at.map_err(|error| (error.response_error(), Some(error.to_string())))
    }

    /// The results for partitions in which the transaction is open. A batch is refused if the transaction ends first.
    pub fn open(&self) -> Verifications {
        let open = |(topic, partition): &(Arc<Topic>, Arc<Partition>)| {
            ((topic.id, partition.partition_index()), self.at(partition).map(|_| VerifiedAt::WHILE_OPEN))
        };
        Verifications(self.partitions.iter().map(open).collect())
    }

    /// Calls the coordinator for the partitions in which the transaction is not open yet.
    pub async fn verify(&self, broker: &Arc<BrokerServices>) -> Verifications {
        let mut verified = self.open();
        let mut requested = Vec::new();
        for (topic, partition) in &self.partitions {
            if let Ok(Some(at)) = self.at(partition) {
                requested.push((topic, partition, at));
            }
        }
        // A marker can arrive during the call. The result may then be about the ended transaction, so the call is
        // repeated.
        while !requested.is_empty() {
            let mut partitions = TopicPartitions::new();
            for (topic, partition, _) in &requested {
                partitions.entry(topic.name.clone()).or_default().insert(partition.partition_index());
            }
            let refused = verify_or_add(broker, &self.writer, &partitions).await;
            let mut again = Vec::new();
            for (topic, partition, at) in requested {
                let index = partition.partition_index();
                let refusal = refused.iter().find(|(name, refused, _)| *name == topic.name && *refused == index);
                let now = self.at(partition);
                let outcome = match (refusal, now) {
                    (_, Err(refusal)) => Err(refusal),
                    // A former leader that is cut off reaches no coordinator, and only this error makes the client leave it.
                    (Some(_), _) if !partition.role().leads() => Err((ResponseError::NotLeaderOrFollower, None)),
                    (Some((_, _, error)), _) => Err(client_error(*error, self.writer.protocol)),
                    (None, Ok(Some(now))) if now != at => {
                        again.push((topic, partition, now));
                        continue;
                    }
                    (None, _) => Ok(at),
                };
                verified.0.insert((topic.id, index), outcome);
            }
            requested = again;
        }
        verified
    }
}

/// As in Kafka, maps temporary failures to an error that producers of every version retry.
fn client_error(error: ResponseError, protocol: TxnProtocol) -> Refusal {
    let unable = || {
        let message = "Unable to verify the partition has been added to the transaction. Underlying error: ";
        (ResponseError::NotEnoughReplicas, Some(format!("{message}{}", constant_case(error))))
    };
    match error {
        ResponseError::InvalidTxnState => (error, Some("Partition was not added to the transaction".to_owned())),
        ResponseError::NetworkException
        | ResponseError::CoordinatorLoadInProgress
        | ResponseError::CoordinatorNotAvailable
        | ResponseError::NotCoordinator => unable(),
        ResponseError::ConcurrentTransactions if protocol != TxnProtocol::Adding => unable(),
        _ => (error, None),
    }
}

/// The name of an error in Kafka's spelling, such as `NOT_COORDINATOR`.
fn constant_case(error: ResponseError) -> String {
    let mut name = String::new();
    for letter in format!("{error:?}").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}
