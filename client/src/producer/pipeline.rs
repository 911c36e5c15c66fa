//! Sends the batches of a `BatchProducer` to one leader, with several requests in flight.

use std::collections::{BTreeMap, HashMap, VecDeque};

use bytes::Bytes;
use kafka_protocol::messages::{
    ProduceRequest, TransactionalId,
    produce_request::{PartitionProduceData, TopicProduceData},
    produce_response::PartitionProduceResponse,
};

use super::BatchOutcome;
use crate::{
    ClientError, KafkaError,
    admin::topic_name,
    cluster::{Cluster, Purpose},
    connection::{Connection, Reply},
    error::Subject,
};

/// Brokers recognise a retry among the last five batches of a producer.
pub(super) const IN_FLIGHT_DEFAULT: usize = 5;
/// A request takes no further partition once it has this size.
const REQUEST_BYTES: usize = 1 << 20;
/// Later versions use the transaction protocol of KIP-890.
const VERSION_MAX: i16 = 11;
/// Errors that reject one batch and leave the producer usable: CORRUPT_MESSAGE, MESSAGE_TOO_LARGE, INVALID_TOPIC,
/// RECORD_LIST_TOO_LARGE, TOPIC_AUTHORIZATION_FAILED, INVALID_TIMESTAMP, POLICY_VIOLATION, UNSUPPORTED_COMPRESSION_TYPE
/// and INVALID_RECORD.
const REJECTIONS: [i16; 9] = [2, 10, 17, 18, 29, 32, 44, 76, 87];

/// The progress of one partition's batches.
#[derive(Debug)]
pub(super) struct PartitionWrite {
    pub(super) key: (String, i32),
    /// Each batch with the sequence that follows it.
    pub(super) batches: Vec<(Bytes, i32)>,
    pub(super) outcome: BatchOutcome,
    /// A broker that does not know the producer may accept any sequence, so the first batch is sent alone.
    is_first: bool,
    /// The number of batches that were sent, including those that are acknowledged.
    sent: usize,
    /// Batches below this index were sent in an earlier attempt and may have been written.
    uncertain: usize,
    /// The retriable error that ended the current attempt.
    failure: Option<ClientError>,
}

impl PartitionWrite {
    pub(super) fn new(key: (String, i32), batches: Vec<(Bytes, i32)>, is_first: bool) -> Self {
        Self { key, batches, outcome: BatchOutcome::default(), is_first, sent: 0, uncertain: 0, failure: None }
    }

    pub(super) fn is_done(&self) -> bool {
        self.outcome.rejection.is_some() || self.outcome.base_offsets.len() == self.batches.len()
    }

    pub(super) fn error(&self, code: i16, message: Option<&str>) -> ClientError {
        let subject = Subject::Partition(self.key.0.clone(), self.key.1);
        ClientError::kafka(subject, KafkaError::new(code).with_message(message))
    }

    fn begin_attempt(&mut self) {
        self.uncertain = self.uncertain.max(self.sent);
        self.sent = self.outcome.base_offsets.len();
        self.failure = None;
    }

    fn next_batch(&mut self) -> Option<Bytes> {
        let awaits_first = self.is_first && self.sent > 0 && self.outcome.base_offsets.is_empty();
        if awaits_first || self.failure.is_some() || self.is_done() {
            return None;
        }
        let (batch, _) = self.batches.get(self.sent)?;
        self.sent += 1;
        Some(batch.clone())
    }

    /// Records the response for the oldest batch in flight. An error means that the producer must be restarted.
    fn acknowledge(&mut self, response: &PartitionProduceResponse) -> Result<(), ClientError> {
        let code = response.error_code;
        if self.failure.is_some() || self.outcome.rejection.is_some() {
            let message = "the broker accepted a batch although the previous one failed";
            return match code {
                0 => Err(self.error(KafkaError::OUT_OF_ORDER_SEQUENCE_NUMBER, Some(message)).into_permanent()),
                _ => Ok(()),
            };
        }
        if code == 0 {
            self.outcome.base_offsets.push(response.base_offset);
            return Ok(());
        }
        let error = self.error(code, response.error_message.as_deref());
        match REJECTIONS.contains(&code) {
            true if self.outcome.base_offsets.len() >= self.uncertain => self.outcome.rejection = Some(error),
            false if error.retryable() => self.failure = Some(error),
            _ => return Err(error.into_permanent()),
        }
        Ok(())
    }
}

/// A borrowed connection that is closed unless it is given back. After a failure, its queued requests would otherwise
/// occupy the link.
struct Borrowed(Option<Connection>);

impl Drop for Borrowed {
    fn drop(&mut self) {
        self.0.iter().for_each(Connection::close);
    }
}

/// Sends every unacknowledged batch once. A request carries at most one batch per partition, as Kafka requires.
pub(super) async fn send(
    cluster: &Cluster,
    leader: i32,
    transactional_id: Option<TransactionalId>,
    mut writes: Vec<&mut PartitionWrite>,
    in_flight_max: usize,
) -> Result<(), ClientError> {
    writes.iter_mut().for_each(|write| write.begin_attempt());
    let connection = cluster.lend(leader, Purpose::Produce).await?;
    let mut borrowed = Borrowed(Some(connection.clone()));
    let timeout = cluster.config.request_timeout;
    let mut in_flight = VecDeque::new();
    loop {
        while in_flight.len() < in_flight_max {
            let Some((request, included)) = next_request(&mut writes) else { break };
            let request = request
                .with_transactional_id(transactional_id.clone())
                .with_timeout_ms(i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX));
            in_flight.push_back((connection.start(Reply::Frame, VERSION_MAX, |_| request)?, included));
        }
        let Some((request, included)) = in_flight.pop_front() else { break };
        let response = request.response(timeout).await?;
        let mut partitions = HashMap::new();
        for topic in &response.responses {
            partitions.extend(topic.partition_responses.iter().map(|one| ((topic.name.as_str(), one.index), one)));
        }
        for index in included {
            let write = &mut writes[index];
            let missing = || write.error(KafkaError::UNKNOWN_SERVER_ERROR, Some("the response omits the partition"));
            let partition = *partitions.get(&(write.key.0.as_str(), write.key.1)).ok_or_else(missing)?;
            write.acknowledge(partition)?;
        }
    }
    borrowed.0 = None;
    cluster.give_back(Purpose::Produce, connection);
    writes.into_iter().find_map(|write| write.failure.take()).map_or(Ok(()), Err)
}

/// Builds the next request and returns it with the indexes of its partitions.
fn next_request(writes: &mut [&mut PartitionWrite]) -> Option<(ProduceRequest, Vec<usize>)> {
    let mut topics: BTreeMap<&str, Vec<PartitionProduceData>> = BTreeMap::new();
    let (mut included, mut bytes) = (Vec::new(), 0);
    for (index, write) in writes.iter_mut().enumerate() {
        let Some(batch) = write.next_batch() else { continue };
        bytes += batch.len();
        included.push(index);
        let data = PartitionProduceData::default().with_index(write.key.1).with_records(Some(batch));
        topics.entry(&write.key.0).or_default().push(data);
        if bytes >= REQUEST_BYTES {
            break;
        }
    }
    let topics = topics
        .into_iter()
        .map(|(name, data)| TopicProduceData::default().with_name(topic_name(name)).with_partition_data(data));
    let request = ProduceRequest::default().with_acks(-1).with_topic_data(topics.collect());
    (!included.is_empty()).then_some((request, included))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write_of_three(is_first: bool) -> PartitionWrite {
        PartitionWrite::new(("t".to_owned(), 0), vec![(Bytes::new(), 0); 3], is_first)
    }

    fn send_all(write: &mut PartitionWrite) -> usize {
        std::iter::from_fn(|| write.next_batch()).count()
    }

    fn respond(write: &mut PartitionWrite, code: i16) -> Result<(), ClientError> {
        write.acknowledge(&PartitionProduceResponse::default().with_error_code(code))
    }

    #[test]
    fn the_first_batch_of_an_epoch_is_sent_alone() {
        let mut write = write_of_three(true);
        assert_eq!(send_all(&mut write), 1);
        respond(&mut write, 0).unwrap();
        assert_eq!(send_all(&mut write), 2);
    }

    #[test]
    fn a_batch_accepted_after_a_rejected_one_is_fatal() {
        let mut write = write_of_three(false);
        send_all(&mut write);
        respond(&mut write, KafkaError::MESSAGE_TOO_LARGE).unwrap();
        respond(&mut write, KafkaError::OUT_OF_ORDER_SEQUENCE_NUMBER).unwrap();
        assert!(write.is_done() && write.outcome.base_offsets.is_empty());
        assert!(!respond(&mut write, 0).unwrap_err().retryable());
    }

    #[test]
    fn a_rejected_retry_is_fatal_because_the_batch_may_have_been_written() {
        let mut write = write_of_three(false);
        send_all(&mut write);
        respond(&mut write, 0).unwrap();
        respond(&mut write, KafkaError::REQUEST_TIMED_OUT).unwrap();
        write.begin_attempt();
        assert_eq!(send_all(&mut write), 2);
        assert!(!respond(&mut write, KafkaError::MESSAGE_TOO_LARGE).unwrap_err().retryable());
    }
}
