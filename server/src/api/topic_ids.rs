//! Decodes version 10 of OffsetCommit and OffsetFetch, which identifies topics by id (KIP-848) and otherwise equals
//! version 9. kafka-protocol supports only the responses of this version.

use bytes::{Buf, Bytes};
use kafka_protocol::{
    messages::{
        GroupId, OffsetCommitRequest, OffsetFetchRequest,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics},
    },
    protocol::StrBytes,
};
use uuid::Uuid;

/// The version that is decoded here.
pub(super) const TOPIC_IDS_SINCE: i16 = 10;

/// Decodes an OffsetCommit request of version 10.
///
/// # Errors
/// The body is malformed.
pub(super) fn offset_commit(body: Bytes) -> Result<OffsetCommitRequest, String> {
    let mut fields = Fields(body);
    let group_id = GroupId(fields.string()?.unwrap_or_default());
    let generation = fields.int32()?;
    let member_id = fields.string()?.unwrap_or_default();
    let instance_id = fields.string()?;
    let topics = fields.array(|fields| {
        let topic_id = fields.uuid()?;
        let partitions = fields.array(|fields| {
            let partition = OffsetCommitRequestPartition::default()
                .with_partition_index(fields.int32()?)
                .with_committed_offset(fields.int64()?)
                .with_committed_leader_epoch(fields.int32()?)
                .with_committed_metadata(fields.string()?);
            fields.tags().map(|()| partition)
        })?;
        let topic = OffsetCommitRequestTopic::default().with_topic_id(topic_id);
        fields.tags().map(|()| topic.with_partitions(partitions.unwrap_or_default()))
    })?;
    fields.end()?;
    Ok(OffsetCommitRequest::default()
        .with_group_id(group_id)
        .with_generation_id_or_member_epoch(generation)
        .with_member_id(member_id)
        .with_group_instance_id(instance_id)
        .with_topics(topics.unwrap_or_default()))
}

/// Decodes an OffsetFetch request of version 10.
///
/// # Errors
/// The body is malformed.
pub(super) fn offset_fetch(body: Bytes) -> Result<OffsetFetchRequest, String> {
    let mut fields = Fields(body);
    let groups = fields.array(|fields| {
        let group_id = GroupId(fields.string()?.unwrap_or_default());
        let (member_id, member_epoch) = (fields.string()?, fields.int32()?);
        let topics = fields.array(|fields| {
            let topic_id = fields.uuid()?;
            let partitions = fields.array(Fields::int32)?.unwrap_or_default();
            let topic = OffsetFetchRequestTopics::default().with_topic_id(topic_id);
            fields.tags().map(|()| topic.with_partition_indexes(partitions))
        })?;
        let group = OffsetFetchRequestGroup::default().with_group_id(group_id).with_member_id(member_id);
        fields.tags().map(|()| group.with_member_epoch(member_epoch).with_topics(topics))
    })?;
    let require_stable = fields.take(1)?.first() == Some(&1);
    fields.end()?;
    Ok(OffsetFetchRequest::default().with_groups(groups.unwrap_or_default()).with_require_stable(require_stable))
}

/// The unread bytes of a flexible message.
struct Fields(Bytes);

impl Fields {
    fn take(&mut self, len: usize) -> Result<Bytes, String> {
        if len > self.0.len() {
            return Err(format!("a field needs {len} bytes, but only {} remain", self.0.len()));
        }
        Ok(self.0.split_to(len))
    }

    fn int32(&mut self) -> Result<i32, String> {
        self.0.try_get_i32().map_err(|error| error.to_string())
    }

    fn int64(&mut self) -> Result<i64, String> {
        self.0.try_get_i64().map_err(|error| error.to_string())
    }

    fn uuid(&mut self) -> Result<Uuid, String> {
        self.0.try_get_u128().map(Uuid::from_u128).map_err(|error| error.to_string())
    }

    fn uvarint(&mut self) -> Result<usize, String> {
        let mut rest: &[u8] = &self.0;
        let before = rest.len();
        let value = tidemark_record::varint::read_u32(&mut rest).ok_or("a varint is not a 32-bit number")?;
        let len = before - rest.len();
        self.0.advance(len);
        Ok(value as usize)
    }

    fn string(&mut self) -> Result<Option<StrBytes>, String> {
        let Some(len) = self.uvarint()?.checked_sub(1) else { return Ok(None) };
        StrBytes::try_from(self.take(len)?).map(Some).map_err(|error| error.to_string())
    }

    /// Reads a nullable array without reserving memory for its claimed length.
    fn array<T>(&mut self, mut element: impl FnMut(&mut Self) -> Result<T, String>) -> Result<Option<Vec<T>>, String> {
        let Some(count) = self.uvarint()?.checked_sub(1) else { return Ok(None) };
        (0..count).map(|_| element(self)).collect::<Result<_, _>>().map(Some)
    }

    /// Skips all tagged fields.
    fn tags(&mut self) -> Result<(), String> {
        for _ in 0..self.uvarint()? {
            self.uvarint()?;
            let len = self.uvarint()?;
            self.take(len)?;
        }
        Ok(())
    }

    fn end(mut self) -> Result<(), String> {
        self.tags()?;
        if self.0.is_empty() { Ok(()) } else { Err(format!("{} bytes are left over", self.0.len())) }
    }
}
