//! The records of share groups in `__consumer_offsets`. Their key types are far from Kafka's, whose tools skip them.

use tidemark_wire::queue::QueueState;

use super::{
    accepted::{Accepted, AcceptedKey, Stage},
    group::{FirstSight, Group, PartitionId},
    members::ShareMember,
};
use crate::coordinator::{Reader, RecordBytes, RecordError, Writer};

const GROUP: i16 = 30_000;
const MEMBER: i16 = 30_001;
const STATE: i16 = 30_002;
const ACCEPTED: i16 = 30_003;
const VERSION: i16 = 0;
const WHAT: &str = "a record of a share group";

/// The part of a share group that a record holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareKey {
    Group,
    Member(String),
    State(PartitionId),
    Accepted(AcceptedKey),
}

impl ShareKey {
    /// Reads the group id and the rest of a key, or returns `None` for another type of key.
    pub fn decode(key_type: i16, reader: &mut Reader<'_>) -> Result<Option<(String, Self)>, RecordError> {
        Ok(Some(match key_type {
            GROUP => (reader.string()?, Self::Group),
            MEMBER => (reader.string()?, Self::Member(reader.string()?)),
            STATE => (reader.string()?, Self::State((reader.uuid()?, reader.i32()?))),
            ACCEPTED => (reader.string()?, Self::Accepted(((reader.uuid()?, reader.i32()?), reader.i64()?))),
            _ => return Ok(None),
        }))
    }

    fn encode(&self, group_id: &str) -> Result<Vec<u8>, RecordError> {
        let key_type = match self {
            Self::Group => GROUP,
            Self::Member(_) => MEMBER,
            Self::State(_) => STATE,
            Self::Accepted(_) => ACCEPTED,
        };
        let mut writer = Writer::new(key_type, false);
        writer.string(Some(group_id), "the group id")?;
        match self {
            Self::Group => {}
            Self::Member(id) => writer.string(Some(id), "the member id")?,
            Self::State((topic_id, partition)) | Self::Accepted(((topic_id, partition), _)) => {
                writer.uuid(*topic_id);
                writer.i32(*partition);
            }
        }
        if let Self::Accepted((_, number)) = self {
            writer.i64(*number);
        }
        Ok(writer.out)
    }
}

impl Group {
    /// Encodes what has changed in the membership, and then these states. `None` deletes a state.
    pub(super) fn records(
        &self,
        states: &[(PartitionId, Option<QueueState>)],
    ) -> Result<Vec<RecordBytes>, RecordError> {
        let mut records = Vec::new();
        for key in &self.unwritten {
            let value = match key {
                ShareKey::Member(id) => self.place_of(id).ok().map(|place| encode_member(&self.members[place])),
                _ => Some(self.encode()),
            };
            records.push((key.encode(&self.id)?, value.transpose()?));
        }
        for (id, state) in states {
            records.push((ShareKey::State(*id).encode(&self.id)?, state.as_ref().map(encode_state).transpose()?));
            for key in self.superseded(*id, state.as_ref()) {
                records.push((ShareKey::Accepted(key).encode(&self.id)?, None));
            }
        }
        Ok(records)
    }

    pub(super) fn accepted_record(&self, key: AcceptedKey, offsets: &[i64]) -> Result<RecordBytes, RecordError> {
        let mut writer = Writer::new(VERSION, true);
        writer.count(offsets.len(), WHAT)?;
        offsets.iter().for_each(|offset| writer.i64(*offset));
        Ok((ShareKey::Accepted(key).encode(&self.id)?, Some(writer.out)))
    }

    /// Returns the tombstones for all records of a group without members.
    pub fn tombstones(&self) -> Result<Vec<RecordBytes>, RecordError> {
        let mut records = self.records(&self.starts().iter().map(|start| (start.id, None)).collect::<Vec<_>>())?;
        records.push((ShareKey::Group.encode(&self.id)?, None));
        Ok(records)
    }

    fn encode(&self) -> Result<Vec<u8>, RecordError> {
        let mut writer = Writer::new(VERSION, true);
        writer.i32(self.epoch);
        writer.count(self.topics.len(), WHAT)?;
        for topic in &self.topics {
            writer.string(Some(&topic.name), WHAT)?;
            writer.uuid(topic.id);
            writer.i32(topic.partitions);
        }
        Ok(writer.out)
    }

    /// Applies a record from the log, which may be in a producer's transaction.
    pub fn load(&mut self, key: ShareKey, value: Option<&[u8]>, producer_id: Option<i64>) -> Result<(), RecordError> {
        let mut reader = value.map(|value| Reader::of_value(value, WHAT, VERSION, 0)).transpose()?.map(|read| read.0);
        match (key, reader.as_mut()) {
            (ShareKey::Group, None) => (self.epoch, self.topics) = (0, Vec::new()),
            (ShareKey::Group, Some(reader)) => {
                let topic = |reader: &mut Reader<'_>| {
                    Ok(FirstSight { name: reader.string()?, id: reader.uuid()?, partitions: reader.i32()? })
                };
                (self.epoch, self.topics) = (reader.i32()?, reader.array(topic)?.unwrap_or_default());
            }
            (ShareKey::Member(id), reader) => match (self.place_of(&id), reader) {
                (Ok(place), Some(reader)) => self.members[place] = decode_member(id, reader)?,
                (Err(place), Some(reader)) => self.members.insert(place, decode_member(id, reader)?),
                (Ok(place), None) => drop(self.members.remove(place)),
                (Err(_), None) => {}
            },
            (ShareKey::Accepted(key), None) => drop(self.accepted.remove(&key)),
            (ShareKey::Accepted(key), Some(reader)) => {
                let stage = Stage::Open { producer_id: producer_id.ok_or_else(|| reader.malformed())? };
                self.accepted.insert(
                    key,
                    Accepted { offsets: reader.array(Reader::i64)?.unwrap_or_default(), stage, waiting: None },
                );
            }
            (ShareKey::State(id), None) => drop(self.states.remove(&id)),
            (ShareKey::State(id), Some(reader)) => drop(self.states.insert(id, decode_state(reader)?)),
        }
        Ok(())
    }
}

fn encode_member(member: &ShareMember) -> Result<Vec<u8>, RecordError> {
    let mut writer = Writer::new(VERSION, true);
    writer.i32(member.epoch);
    writer.i32(member.previous_epoch);
    writer.string(member.rack_id.as_deref(), WHAT)?;
    writer.string(Some(&member.client_id), WHAT)?;
    writer.string(Some(&member.client_host), WHAT)?;
    writer.count(member.topics.len(), WHAT)?;
    member.topics.iter().try_for_each(|name| writer.string(Some(name), WHAT))?;
    writer.count(member.assigned.len(), WHAT)?;
    for (topic_id, partitions) in &member.assigned {
        writer.uuid(*topic_id);
        writer.i32s(partitions.iter().copied())?;
    }
    Ok(writer.out)
}

fn decode_member(id: String, reader: &mut Reader<'_>) -> Result<ShareMember, RecordError> {
    let member = ShareMember {
        id,
        epoch: reader.i32()?,
        previous_epoch: reader.i32()?,
        rack_id: reader.nullable_string()?,
        client_id: reader.string()?,
        client_host: reader.string()?,
        topics: reader.array(Reader::string)?.unwrap_or_default(),
        assigned: reader.array(|reader| Ok((reader.uuid()?, reader.i32s()?)))?.unwrap_or_default(),
        ..ShareMember::default()
    };
    Ok(ShareMember { target: member.assigned.clone(), ..member })
}

fn encode_state(state: &QueueState) -> Result<Vec<u8>, RecordError> {
    let mut writer = Writer::new(VERSION, true);
    writer.i64(state.owner);
    writer.i64(state.sequence);
    writer.i32(state.leader_epoch);
    writer.i64(state.start_offset);
    writer.i8(state.is_reset.into());
    writer.bytes(&state.records, WHAT)?;
    Ok(writer.out)
}

fn decode_state(reader: &mut Reader<'_>) -> Result<QueueState, RecordError> {
    Ok(QueueState {
        owner: reader.i64()?,
        sequence: reader.i64()?,
        leader_epoch: reader.i32()?,
        start_offset: reader.i64()?,
        is_reset: reader.i8()? != 0,
        records: reader.bytes()?,
    })
}

#[test]
fn the_table_of_formats_lists_the_versions_that_are_read() {
    let is_read = |version| Group::new("g").load(ShareKey::Group, Some(&[0, version, 0, 0, 0, 1, 1]), None).is_ok();
    // Version 1 only lengthens the bytes of a state.
    crate::metadata::Format::ShareGroup.assert_lists(|version| is_read(version) || version == 1);
    let is_read =
        |version| Group::new("g").load(ShareKey::Accepted(Default::default()), Some(&[0, version, 1]), Some(7)).is_ok();
    crate::metadata::Format::Messaging.assert_lists(is_read);
}
