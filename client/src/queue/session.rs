//! The share session with one broker. It has a connection of its own, whose end releases the member's records.

use std::time::Duration;

use tidemark_wire::share::{
    AcknowledgedPartition, AcknowledgedRange, AcknowledgedTopic, CLOSES, OPENS, RECORD_LIMIT, RENEW,
    ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse, TopicPartitions,
};
use uuid::Uuid;

use super::{
    ShareConsumerConfig,
    heartbeat::Member,
    queue::{RESPONSE_WAIT, check, milliseconds},
};
use crate::{ClientError, cluster::Purpose, connection::Connection, error::Subject};

/// A partition, and the first and the last offset of a range in it.
pub(super) type Offsets = ((Uuid, i32), (i64, i64));

#[derive(Debug)]
pub(super) struct Session {
    pub broker: i32,
    connection: Connection,
    /// The epoch of the next request. It is [`OPENS`] during a request, so one that fails or is cancelled starts anew.
    epoch: i32,
    partitions: Vec<(Uuid, i32)>,
}

/// Returns the entry of a partition, which is added unless it is the last.
fn entry(
    topics: &mut Vec<AcknowledgedTopic>,
    (topic_id, partition): (Uuid, i32),
) -> Option<&mut AcknowledgedPartition> {
    if topics.last().is_none_or(|last| last.topic_id != topic_id) {
        topics.push(AcknowledgedTopic { topic_id, partitions: Vec::new() });
    }
    let partitions = &mut topics.last_mut()?.partitions;
    if partitions.last().is_none_or(|last| last.partition != partition) {
        partitions.push(AcknowledgedPartition { partition, ranges: Vec::new() });
    }
    partitions.last_mut()
}

impl Member {
    pub fn check(&self, code: i16, message: Option<String>) -> Result<(), ClientError> {
        check(|| Subject::Named(format!("share group {}", self.group)), code, message)
    }
}

impl Session {
    pub async fn connect(member: &Member, broker: i32) -> Result<Self, ClientError> {
        Ok(Self {
            broker,
            connection: member.cluster.lend(broker, Purpose::Fetch).await?,
            epoch: OPENS,
            partitions: Vec::new(),
        })
    }

    pub fn is_open(&self) -> bool {
        self.epoch != OPENS && !self.connection.is_closed()
    }

    pub async fn fetch(
        &mut self,
        member: &Member,
        partitions: Vec<(Uuid, i32)>,
        config: &ShareConsumerConfig,
        (wait, patience): (Duration, Duration),
    ) -> Result<ShareFetchResponse, ClientError> {
        let (session_epoch, max_records) =
            (std::mem::replace(&mut self.epoch, OPENS), config.records_max.try_into().unwrap_or(i32::MAX));
        let mut request = ShareFetchRequest {
            group_id: Some(member.group.clone()),
            member_id: Some(member.id.clone()),
            session_epoch,
            max_wait_ms: milliseconds(wait),
            min_bytes: 1,
            max_bytes: config.bytes_max.try_into().unwrap_or(i32::MAX),
            max_records,
            batch_size: max_records,
            acquire_mode: if config.completes_batches { 0 } else { RECORD_LIMIT },
            ..ShareFetchRequest::default()
        };
        if partitions != self.partitions {
            for id in &partitions {
                entry(&mut request.topics, *id);
            }
            let forgotten = self.partitions.iter().filter(|id| !partitions.contains(id));
            request.forgotten = forgotten
                .map(|&(topic_id, partition)| TopicPartitions { topic_id, partitions: vec![partition] })
                .collect();
        }
        let mut response = self.connection.call_within(wait + patience, |_| request).await?;
        member.check(response.error_code, response.error_message.take())?;
        (self.epoch, self.partitions) = (session_epoch.checked_add(1).unwrap_or(1), partitions);
        Ok(response)
    }

    /// Acknowledges sorted ranges, and returns the first error of a partition.
    pub async fn acknowledge(&mut self, member: &Member, offsets: &[Offsets], action: i8) -> Result<(), ClientError> {
        let mut topics = Vec::new();
        for &(id, (first_offset, last_offset)) in offsets {
            let Some(AcknowledgedPartition { ranges, .. }) = entry(&mut topics, id) else { continue };
            match ranges.last_mut() {
                Some(last) if first_offset.saturating_sub(1) <= last.last_offset => last.last_offset = last_offset,
                _ => ranges.push(AcknowledgedRange { first_offset, last_offset, types: vec![action] }),
            }
        }
        if topics.is_empty() { Ok(()) } else { self.send(member, self.epoch, topics, action == RENEW).await }
    }

    /// Releases the member's records on this broker.
    pub async fn close(mut self, member: &Member) -> Result<(), ClientError> {
        self.send(member, CLOSES, Vec::new(), false).await
    }

    async fn send(
        &mut self,
        member: &Member,
        session_epoch: i32,
        topics: Vec<AcknowledgedTopic>,
        is_renewal: bool,
    ) -> Result<(), ClientError> {
        self.epoch = OPENS;
        let (group_id, member_id) = (Some(member.group.clone()), Some(member.id.clone()));
        let response = self
            .connection
            .call_within(RESPONSE_WAIT, |_| ShareAcknowledgeRequest {
                group_id,
                member_id,
                session_epoch,
                is_renewal,
                topics,
            })
            .await?;
        member.check(response.error_code, response.error_message)?;
        self.epoch = session_epoch.checked_add(1).unwrap_or(1);
        response
            .topics
            .into_iter()
            .flat_map(|topic| topic.partitions)
            .try_for_each(|one| member.check(one.error_code, one.error_message))
    }
}
