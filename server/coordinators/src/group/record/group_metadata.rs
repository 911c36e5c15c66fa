//! A group as a record's value: Kafka's `GroupMetadataValue`, read in v0–4, written in v3 as Kafka 4.3 does.

use bytes::Bytes;

use crate::coordinator::{Reader, RecordError, Writer};

const WHAT: &str = "a group's value";
const WRITTEN: i16 = 3;
const NEWEST: i16 = 4;
const FLEXIBLE_SINCE: i16 = 4;

/// A generation of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMetadataValue {
    /// The protocol type, which is empty if the group has never had members.
    pub protocol_type: String,
    /// The generation.
    pub generation: i32,
    /// The chosen protocol; none without members.
    pub protocol: Option<String>,
    /// Member id of the leader.
    pub leader: Option<String>,
    /// The time of the last state change in milliseconds since 1970, or -1 if unknown.
    pub state_since_ms: i64,
    /// The members.
    pub members: Vec<MemberValue>,
}

/// A member of a [`GroupMetadataValue`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberValue {
    /// The id.
    pub member_id: String,
    /// The instance id of a static member.
    pub group_instance_id: Option<String>,
    /// The client id.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// The rebalance timeout, or -1 if unknown.
    pub rebalance_timeout_ms: i32,
    /// The member is removed after this long without a heartbeat.
    pub session_timeout_ms: i32,
    /// The member's metadata for the selected protocol.
    pub subscription: Bytes,
    /// The assignment from the group leader.
    pub assignment: Bytes,
}

impl GroupMetadataValue {
    /// Decodes a value.
    ///
    /// # Errors
    /// Fails if it is truncated, malformed or of an unknown version.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let (mut reader, version) = Reader::of_value(bytes, WHAT, NEWEST, FLEXIBLE_SINCE)?;
        let protocol_type = reader.string()?;
        let generation = reader.i32()?;
        let (protocol, leader) = (reader.nullable_string()?, reader.nullable_string()?);
        let state_since_ms = if version >= 2 { reader.i64()? } else { -1 };
        let mut members = Vec::new();
        for _ in 0..reader.count()? {
            members.push(MemberValue::decode(&mut reader, version)?);
        }
        reader.tagged(|_, _| ())?;
        Ok(Self { protocol_type, generation, protocol, leader, state_since_ms, members })
    }

    /// Encodes the value.
    ///
    /// # Errors
    /// Fails if a string or the member list is too long.
    pub fn encode(&self) -> Result<Vec<u8>, RecordError> {
        let mut writer = Writer::new(WRITTEN, false);
        writer.string(Some(&self.protocol_type), "the protocol type")?;
        writer.i32(self.generation);
        writer.string(self.protocol.as_deref(), "the protocol")?;
        writer.string(self.leader.as_deref(), "the leader's member id")?;
        writer.i64(self.state_since_ms);
        writer.count(self.members.len(), "the list of members")?;
        for member in &self.members {
            member.encode(&mut writer)?;
        }
        Ok(writer.out)
    }
}

impl MemberValue {
    fn decode(reader: &mut Reader<'_>, version: i16) -> Result<Self, RecordError> {
        let member = Self {
            member_id: reader.string()?,
            group_instance_id: if version >= 3 { reader.nullable_string()? } else { None },
            client_id: reader.string()?,
            client_host: reader.string()?,
            rebalance_timeout_ms: if version >= 1 { reader.i32()? } else { -1 },
            session_timeout_ms: reader.i32()?,
            subscription: reader.bytes()?,
            assignment: reader.bytes()?,
        };
        reader.tagged(|_, _| ())?;
        Ok(member)
    }

    fn encode(&self, writer: &mut Writer) -> Result<(), RecordError> {
        writer.string(Some(&self.member_id), "a member id")?;
        writer.string(self.group_instance_id.as_deref(), "a group instance id")?;
        writer.string(Some(&self.client_id), "a client id")?;
        writer.string(Some(&self.client_host), "a client's host")?;
        writer.i32(self.rebalance_timeout_ms);
        writer.i32(self.session_timeout_ms);
        writer.bytes(&self.subscription, "a subscription")?;
        writer.bytes(&self.assignment, "an assignment")
    }
}
