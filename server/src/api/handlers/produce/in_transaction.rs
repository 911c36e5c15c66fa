//! Batches that would begin a transaction in their partition: its coordinator must know that the partition belongs to it, or the
//! transaction would stay open there for ever (KIP-890). Not here: asking (`txn_partitions`), the last check (`log`).

use std::{collections::HashMap, sync::Arc};

use kafka_protocol::{error::ResponseError, messages::ProduceRequest};
use tidemark_record::BatchHeader;
use uuid::Uuid;

use super::{Failure, ParsedHeader, topic_of};
use crate::{
    api::{
        context::{BrokerServices, RequestContext},
        error_code::ErrorCode,
        txn_partitions::{Spoken, Writer, verify_or_add},
    },
    metadata::{Image, Operation, ResourceType, Topic},
    partition::{Partition, VerifiedAt},
    txn::{ProducerIdentity, TopicPartitions},
};

/// First version that knows TRANSACTION_ABORTABLE.
const ABORTABLE_SINCE: i16 = 11;
/// First version whose partitions are added by the broker, and whose transactions have an epoch each.
pub(super) const ADDING_SINCE: i16 = 12;

/// An error, and its words if there are some.
type Refusal = (ResponseError, Option<String>);

/// Where the partitions of a request stand that it writes to in a transaction.
#[derive(Debug, Default)]
pub(super) struct Verified(HashMap<(Uuid, i32), Result<VerifiedAt, Refusal>>);

impl Verified {
    /// For a partition's batch; `None`: it needs no word.
    pub fn of(&self, topic: Option<&Arc<Topic>>, partition: i32) -> Result<Option<VerifiedAt>, Failure> {
        match topic.and_then(|topic| self.0.get(&(topic.id, partition))) {
            None => Ok(None),
            Some(Ok(at)) => Ok(Some(*at)),
            Some(Err((error, message))) => Err(Failure { message: message.clone(), ..Failure::from(*error) }),
        }
    }
}

/// A request that writes in a transaction.
pub(super) struct InTransaction {
    writer: Writer,
    partitions: Vec<(Arc<Topic>, Arc<Partition>)>,
}

impl InTransaction {
    /// What has to be verified of a request; `None`: nothing.
    ///
    /// # Errors
    /// Its batches are of several producers.
    pub fn of(
        context: &RequestContext,
        image: &Image,
        request: &ProduceRequest,
        headers: &[ParsedHeader],
    ) -> Result<Option<Self>, ResponseError> {
        let Some(transactional_id) = &request.transactional_id else { return Ok(None) };
        let spoken = Spoken::of(context.version, ABORTABLE_SINCE, ADDING_SINCE);
        if spoken != Spoken::Adding && !context.broker.verifies_transactions() {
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
        let writer = |producer| Writer { transactional_id: transactional_id.to_string(), producer, spoken };
        Ok(writes_as.map(writer).map(|writer| Self { writer, partitions }))
    }

    /// Whether every partition has this transaction open: no word is needed then.
    pub fn is_open(&self) -> bool {
        !self.partitions.iter().any(|(_, partition)| matches!(self.at(partition), Ok(Some(_))))
    }

    /// `None`: it is open there, and nobody need be asked.
    ///
    /// # Errors
    /// An old epoch, whatever the coordinator would say.
    fn at(&self, partition: &Partition) -> Result<Option<VerifiedAt>, Refusal> {
        let ProducerIdentity { id, epoch } = self.writer.producer;
        let at = partition.verify_transaction(id, epoch);
        at.map_err(|error| (error.response_error(), Some(error.to_string())))
    }

    /// Where all are open: a batch that finds its transaction ended is refused.
    pub fn open(&self) -> Verified {
        let open = |(topic, partition): &(Arc<Topic>, Arc<Partition>)| {
            ((topic.id, partition.partition_index()), self.at(partition).map(|_| VerifiedAt::WHILE_OPEN))
        };
        Verified(self.partitions.iter().map(open).collect())
    }

    /// Asks about those that are not open.
    pub async fn verify(&self, broker: &Arc<BrokerServices>) -> Verified {
        let mut verified = self.open();
        let mut asked = Vec::new();
        for (topic, partition) in &self.partitions {
            if let Ok(Some(at)) = self.at(partition) {
                asked.push((topic, partition, at));
            }
        }
        // the end of the transaction before may arrive while the coordinator is asked: its word is for what comes behind
        while !asked.is_empty() {
            let mut partitions = TopicPartitions::new();
            for (topic, partition, _) in &asked {
                partitions.entry(topic.name.clone()).or_default().insert(partition.partition_index());
            }
            let refused = verify_or_add(broker, &self.writer, &partitions).await;
            let mut again = Vec::new();
            for (topic, partition, at) in asked {
                let index = partition.partition_index();
                let refusal = refused.iter().find(|(name, refused, _)| *name == topic.name && *refused == index);
                let now = self.at(partition);
                let outcome = match (refusal, now) {
                    (_, Err(refusal)) => Err(refusal),
                    (Some((_, _, error)), _) => Err(explained(*error, self.writer.spoken)),
                    (None, Ok(Some(now))) if now != at => {
                        again.push((topic, partition, now));
                        continue;
                    }
                    (None, _) => Ok(at),
                };
                verified.0.insert((topic.id, index), outcome);
            }
            asked = again;
        }
        verified
    }
}

/// As Kafka tells producers: what only takes time is an error that every version tries again.
fn explained(error: ResponseError, spoken: Spoken) -> Refusal {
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
        ResponseError::ConcurrentTransactions if spoken != Spoken::Adding => unable(),
        _ => (error, None),
    }
}

/// An error by the name that Kafka's code has for it.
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
