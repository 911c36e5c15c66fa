//! Writes the messages of clients to the log.

use futures_util::future::BoxFuture;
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

    /// Checks a message, and creates its topic if that is missing.
    async fn prepare(&self, content: Publish) -> Result<(Message, Target)> {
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
        Ok((Message { content, sender: self.identity.sender.clone(), published_ms: cluster.now_ms() }, target))
    }

    /// Queues a message that is not retained.
    pub async fn queue(&self, content: Publish) -> Result<PendingWrite> {
        let (message, target) = self.prepare(content).await?;
        Ok(self.identity.services.cluster.queue(message.into_record(target)).await?)
    }

    /// Commits a message, unless the log has it under the same `ticket`.
    ///
    /// A retained message is committed before its record. A new subscription reads them in the other order, so it gets at
    /// least one of the two.
    pub fn write(&self, content: Publish, ticket: Option<i64>) -> BoxFuture<'_, Result> {
        Box::pin(async move {
            let id = ticket.map(|ticket| {
                digest(&[
                    &ticket.to_be_bytes(),
                    &content.id.to_be_bytes(),
                    content.name.as_bytes(),
                    &[0],
                    &content.payload,
                ])
            });
            let (message, target) = self.prepare(content).await?;
            let replacement =
                if message.content.retain { Some(self.retained.store(self.identity, &message).await?) } else { None };
            let written = self.append(message.into_record(target), id).await;
            if let (Some(replacement), Err(refusal)) = (replacement, &written)
                && refusal.reason != Reason::Unavailable
            {
                self.retained.undo(replacement).await?;
            }
            written
        })
    }

    async fn append(&self, record: ProducerRecord, stamp_id: Option<u128>) -> Result {
        let cluster = &self.identity.services.cluster;
        let Some(id) = stamp_id else { return Ok(cluster.queue(record).await?.await.map(drop)?) };
        let records =
            [StampedRecord { record, stamp: Stamp { id, fingerprint: 0, sent_ms: cluster.now_ms(), sequence: None } }];
        let topic = &records[0].record.topic;
        let partition =
            IdempotentWriter::partition_of(&records[0], cluster.broker.topic(topic).map_or(1, |view| view.partitions));
        let verdicts = cluster.append_stamped(topic, partition, &records).await?;
        let is_stored = matches!(verdicts[..], [Verdict::Written(_) | Verdict::Duplicate(_)]);
        Reason::Unavailable.unless(is_stored, "an earlier attempt to write this message has not finished")
    }
}
