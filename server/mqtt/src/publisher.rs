//! Writes the messages of clients to the log.

use tidemark_client::{IdempotentWriter, KafkaError, ProducerRecord, StampedRecord};
use tidemark_gateway::embedded::{PendingWrite, digest};
use tidemark_record::dedup::{Stamp, Verdict};

use crate::{
    identity::Identity,
    message::Message,
    packet::{Publish, property},
    refusal::{Reason, Refusal, Result},
    retained::Retained,
    rules::Target,
};

pub(crate) struct Publisher<'a> {
    pub identity: &'a Identity,
    pub retained: &'a Retained,
}

impl Publisher<'_> {
    pub fn check(&self, content: &Publish) -> Result<Target> {
        let is_text = property::number(&content.properties, property::PAYLOAD_FORMAT) == Some(1);
        Reason::InvalidPayloadFormat.unless(
            !is_text || str::from_utf8(&content.payload).is_ok(),
            "the payload is marked as UTF-8, but it is not",
        )?;
        self.identity.authorize_publish(&content.name)
    }

    /// Commits a retained message before its record. A new subscription reads them in the other order, so it gets at
    /// least one of the two.
    async fn prepare(&self, content: Publish) -> Result<ProducerRecord> {
        let (target, cluster) = (self.check(&content)?, &self.identity.services.cluster);
        let topic = &target.topic;
        let create = || {
            if self.identity.scope().is_empty() {
                cluster.create_for(&self.identity.actor, topic)
            } else {
                cluster.create(topic, None, &[])
            }
        };
        if cluster.broker.topic(topic).is_none()
            && let Err(error) = create().await
        {
            let reason = match error.kafka_error().map(|error| error.code) {
                Some(KafkaError::TOPIC_AUTHORIZATION_FAILED) => Reason::NotAuthorized,
                Some(KafkaError::UNKNOWN_TOPIC_OR_PARTITION) => Reason::InvalidTopicName,
                _ => return Err(Refusal::from(error)),
            };
            return Err(reason.with(format!("the Kafka topic {topic} does not exist, and this client cannot create it; run `tidemark topic create {topic}`")));
        }
        let message = Message { content, sender: self.identity.sender.clone(), published_ms: cluster.now_ms() };
        if message.content.retain {
            Box::pin(self.retained.store(self.identity, &message)).await?;
        }
        Ok(message.into_record(target))
    }

    pub async fn queue(&self, content: Publish) -> Result<PendingWrite> {
        let record = self.prepare(content).await?;
        Ok(self.identity.services.cluster.queue(record).await?)
    }

    /// Commits a message, unless the log has it under the same `ticket`.
    pub async fn write_once(&self, content: Publish, ticket: &[u8]) -> Result {
        let cluster = &self.identity.services.cluster;
        let id = digest(&[ticket, &content.id.to_be_bytes(), content.name.as_bytes(), &[0], &content.payload]);
        let stamp = Stamp { id, fingerprint: 0, sent_ms: cluster.now_ms(), sequence: None };
        let records = [StampedRecord { record: self.prepare(content).await?, stamp }];
        let topic = &records[0].record.topic;
        let partition =
            IdempotentWriter::partition_of(&records[0], cluster.broker.topic(topic).map_or(1, |view| view.partitions));
        let verdicts = cluster.append_stamped(topic, partition, &records).await?;
        let is_stored = matches!(verdicts[..], [Verdict::Written(_) | Verdict::Duplicate(_)]);
        Reason::Unavailable.unless(is_stored, "an earlier attempt to write this message has not finished")
    }
}
