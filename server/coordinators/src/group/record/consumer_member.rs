//! The metadata of a consumer-protocol member: Kafka's `ConsumerGroupMemberMetadataValue` v0.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::coordinator::{Reader, RecordError, Writer};

const WHAT: &str = "a consumer group member's value";

/// The metadata that a member has sent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumerMember {
    /// The instance id of a static member.
    pub instance_id: Option<String>,
    /// The member's rack.
    pub rack_id: Option<String>,
    /// The client id.
    pub client_id: String,
    /// The client's address in Kafka's format, such as `/127.0.0.1`.
    pub client_host: String,
    /// The subscribed topics.
    pub topics: BTreeSet<String>,
    /// The subscribed regular expression. An empty string means that there is none.
    pub regex: Option<String>,
    /// How long the member may take to revoke partitions.
    pub rebalance_timeout_ms: i32,
    /// The preferred assignor.
    pub assignor: Option<String>,
    /// The JoinGroup fields of a member that uses the classic protocol.
    pub classic: Option<ClassicMember>,
}

/// A member of a consumer group that speaks the classic protocol.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClassicMember {
    /// The member is removed after this long without a heartbeat.
    pub session_timeout_ms: i32,
    /// The name and metadata of each protocol, in order of preference.
    pub protocols: Vec<(String, Bytes)>,
}

impl ConsumerMember {
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut reader = Reader::of_value(bytes, WHAT, 0, 0)?.0;
        let mut member = Self {
            instance_id: reader.nullable_string()?,
            rack_id: reader.nullable_string()?,
            client_id: reader.string()?,
            client_host: reader.string()?,
            topics: (0..reader.count()?).map(|_| reader.string()).collect::<Result<_, _>>()?,
            regex: reader.nullable_string()?,
            rebalance_timeout_ms: reader.i32()?,
            assignor: reader.nullable_string()?,
            classic: None,
        };
        // As in Kafka, a missing tag means a classic member without protocols.
        let mut classic = Ok(Some(ClassicMember::default()));
        reader.tagged(|tag, field| {
            if tag == 0 {
                classic = ClassicMember::decode(field);
            }
        })?;
        member.classic = classic?;
        Ok(member)
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>, RecordError> {
        let mut writer = Writer::new(0, true);
        writer.string(self.instance_id.as_deref(), "a group instance id")?;
        writer.string(self.rack_id.as_deref(), "a rack")?;
        writer.string(Some(&self.client_id), "a client id")?;
        writer.string(Some(&self.client_host), "a client's host")?;
        writer.count(self.topics.len(), "a subscription")?;
        for topic in &self.topics {
            writer.string(Some(topic), "a topic")?;
        }
        writer.string(self.regex.as_deref(), "a regular expression")?;
        writer.i32(self.rebalance_timeout_ms);
        writer.string(self.assignor.as_deref(), "an assignor")?;
        match &self.classic {
            None => writer.tagged(&[(0, &[0])]),
            Some(classic) if *classic == ClassicMember::default() => writer.tagged(&[]),
            Some(classic) => writer.tagged(&[(0, &classic.encode()?)]),
        }
        Ok(writer.out)
    }
}

impl ClassicMember {
    fn decode(field: &[u8]) -> Result<Option<Self>, RecordError> {
        let mut reader = Reader::inside(field, WHAT);
        if reader.i8()? <= 0 {
            return Ok(None);
        }
        let session_timeout_ms = reader.i32()?;
        let mut protocols = Vec::new();
        for _ in 0..reader.count()? {
            protocols.push((reader.string()?, reader.bytes()?));
            reader.tagged(|_, _| ())?;
        }
        reader.tagged(|_, _| ())?;
        Ok(Some(Self { session_timeout_ms, protocols }))
    }

    fn encode(&self) -> Result<Vec<u8>, RecordError> {
        let mut writer = Writer::inside();
        writer.i8(1);
        writer.i32(self.session_timeout_ms);
        writer.count(self.protocols.len(), "a member's protocols")?;
        for (name, metadata) in &self.protocols {
            writer.string(Some(name), "a protocol")?;
            writer.bytes(metadata, "a subscription")?;
            writer.tagged(&[]);
        }
        writer.tagged(&[]);
        Ok(writer.out)
    }
}
