//! Decodes version 10 of OffsetCommit and OffsetFetch, which identifies topics by id (KIP-848) and otherwise equals
//! version 9. kafka-protocol supports only the responses of this version.

use kafka_protocol::{
    messages::{
        GroupId, OffsetCommitRequest, OffsetFetchRequest,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics},
    },
    protocol::StrBytes,
};
use tidemark_wire::fields::{Reader, RecordError};

/// The version that is decoded here.
pub(super) const TOPIC_IDS_SINCE: i16 = 10;

/// Decodes an OffsetCommit request of version 10.
///
/// # Errors
/// The body is malformed.
pub(super) fn offset_commit(body: &[u8]) -> Result<OffsetCommitRequest, String> {
    whole(body, read_offset_commit)
}

fn read_offset_commit(fields: &mut Reader<'_>) -> Result<OffsetCommitRequest, RecordError> {
    let group_id = GroupId(string(fields)?.unwrap_or_default());
    let generation = fields.i32()?;
    let member_id = string(fields)?.unwrap_or_default();
    let instance_id = string(fields)?;
    let topics = fields.array(|fields| {
        let topic_id = fields.uuid()?;
        let partitions = fields.array(|fields| {
            let partition = OffsetCommitRequestPartition::default()
                .with_partition_index(fields.i32()?)
                .with_committed_offset(fields.i64()?)
                .with_committed_leader_epoch(fields.i32()?)
                .with_committed_metadata(string(fields)?);
            end(fields, partition)
        })?;
        let topic = OffsetCommitRequestTopic::default().with_topic_id(topic_id);
        end(fields, topic.with_partitions(partitions.unwrap_or_default()))
    })?;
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
pub(super) fn offset_fetch(body: &[u8]) -> Result<OffsetFetchRequest, String> {
    whole(body, read_offset_fetch)
}

fn read_offset_fetch(fields: &mut Reader<'_>) -> Result<OffsetFetchRequest, RecordError> {
    let groups = fields.array(|fields| {
        let group_id = GroupId(string(fields)?.unwrap_or_default());
        let (member_id, member_epoch) = (string(fields)?, fields.i32()?);
        let topics = fields.array(|fields| {
            let topic_id = fields.uuid()?;
            let partitions = fields.array(Reader::i32)?.unwrap_or_default();
            let topic = OffsetFetchRequestTopics::default().with_topic_id(topic_id);
            end(fields, topic.with_partition_indexes(partitions))
        })?;
        let group = OffsetFetchRequestGroup::default().with_group_id(group_id).with_member_id(member_id);
        end(fields, group.with_member_epoch(member_epoch).with_topics(topics))
    })?;
    let require_stable = fields.i8()? == 1;
    Ok(OffsetFetchRequest::default().with_groups(groups.unwrap_or_default()).with_require_stable(require_stable))
}

fn string(fields: &mut Reader<'_>) -> Result<Option<StrBytes>, RecordError> {
    Ok(fields.nullable_string()?.map(StrBytes::from_string))
}

/// Skips the tagged fields that end a structure.
fn end<T>(fields: &mut Reader<'_>, structure: T) -> Result<T, RecordError> {
    fields.tagged(|_, _| {}).map(|()| structure)
}

/// Decodes a whole request body.
fn whole<T>(body: &[u8], read: fn(&mut Reader<'_>) -> Result<T, RecordError>) -> Result<T, String> {
    let mut fields = Reader::inside(body, "the request");
    let request = read(&mut fields).and_then(|request| end(&mut fields, request)).map_err(|error| error.to_string())?;
    if fields.rest().is_empty() { Ok(request) } else { Err(format!("{} bytes are left over", fields.rest().len())) }
}
