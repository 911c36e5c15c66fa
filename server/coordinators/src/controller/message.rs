//! The messages between brokers and the controller, and their encoding. `serve` handles them.
//!
//! A message consists of a version byte, a kind byte and fields. Every count is checked against the remaining bytes.

mod leader_request;
mod response;

use tidemark_wire::broker_files::File;
use uuid::Uuid;

pub use leader_request::{LeaderRequest, LeaderResponse};
pub use response::{ControllerReply, RejectionReason};

use super::sessions::Heartbeat;
use crate::metadata::{Endpoint, FieldReader, FieldWriter, Format, ListenerEndpoint, Replica, read_file, write_file};

/// The version of all messages. It must match exactly, so that a newer broker's message is never partly understood.
const VERSION: u8 = 0;
/// The kind of a registration that ends with a list of listeners.
const REGISTER_WITH_LISTENERS: u8 = 16;
/// The kind of [`Request::Capacity`].
pub(super) const CAPACITY: u8 = 6;
/// The kind of [`Request::File`].
pub(super) const FILE: u8 = 7;

/// The bytes are not a valid message of this version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this version does not recognise the controller message")]
pub struct MessageError;

/// The registration of a broker (Kafka `BrokerRegistrationRequest`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registration {
    /// The id of the broker.
    pub broker_id: i32,
    /// The incarnation of the broker's process.
    pub incarnation: Uuid,
    /// The id of the broker's data directory.
    pub directory_id: Uuid,
    /// The id of the broker's cluster.
    pub cluster_id: String,
    /// Address for clients.
    pub client: Endpoint,
    /// All listeners for clients; empty if `client` is the only one and a plaintext default listener.
    pub listeners: Vec<ListenerEndpoint>,
    /// Address for brokers.
    pub raft: Endpoint,
    /// `broker.rack`.
    pub rack: Option<String>,
}

/// A leader's report about one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leadership {
    /// The id of the topic.
    pub topic_id: Uuid,
    /// The partition number.
    pub partition: i32,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// The brokers of the in-sync replicas.
    pub isr: Vec<i32>,
    /// The members of the Raft group once they match a reassignment's target. Otherwise empty.
    pub members: Vec<Replica>,
}

/// A message to the controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// Registers a broker.
    Register(Registration),
    /// Keeps a broker's session alive.
    Heartbeat(Heartbeat),
    /// Reports the partitions that a broker leads.
    Report {
        /// The id of the sender.
        broker_id: i32,
        /// The incarnation of the sender's process.
        incarnation: Uuid,
        /// The leaderships that differ from the metadata.
        leaderships: Vec<Leadership>,
    },
    /// Requests a block of producer ids.
    TakeProducerIds {
        /// The id of the sender.
        broker_id: i32,
        /// The incarnation of the sender's process.
        incarnation: Uuid,
    },
    /// Requests a replacement for a lost or damaged replica of the sender.
    ReplaceReplica {
        /// The incarnation of the sender's process.
        incarnation: Uuid,
        /// The id of the topic.
        topic_id: Uuid,
        /// The partition number.
        partition: i32,
        /// The replica to replace.
        replica: Replica,
    },
    /// States the settings of the sender's file that concern the whole cluster.
    #[doc(hidden)]
    File {
        /// The id of the sender.
        broker_id: i32,
        /// The incarnation of the sender's process.
        incarnation: Uuid,
        /// The settings.
        file: File,
    },
    /// States how many replicas the sender has file descriptors for.
    Capacity {
        /// The id of the sender.
        broker_id: i32,
        /// The incarnation of the sender's process.
        incarnation: Uuid,
        /// The number of replicas of all partitions.
        replicas_max: u32,
    },
}

impl Request {
    /// Returns the broker that the request claims to come from.
    pub fn broker_id(&self) -> i32 {
        match self {
            Self::Register(registration) => registration.broker_id,
            Self::Heartbeat(heartbeat) => heartbeat.broker_id,
            Self::Report { broker_id, .. }
            | Self::TakeProducerIds { broker_id, .. }
            | Self::File { broker_id, .. }
            | Self::Capacity { broker_id, .. } => *broker_id,
            Self::ReplaceReplica { replica, .. } => replica.broker_id,
        }
    }

    /// Returns the incarnation of the sender's process.
    pub fn incarnation(&self) -> Uuid {
        match self {
            Self::Register(registration) => registration.incarnation,
            Self::Heartbeat(heartbeat) => heartbeat.incarnation,
            Self::Report { incarnation, .. }
            | Self::TakeProducerIds { incarnation, .. }
            | Self::File { incarnation, .. }
            | Self::Capacity { incarnation, .. }
            | Self::ReplaceReplica { incarnation, .. } => *incarnation,
        }
    }

    /// Encodes the request.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = FieldWriter::default();
        out.byte(VERSION);
        match self {
            Self::Register(registration) => write_registration(&mut out, registration),
            Self::Heartbeat(heartbeat) => {
                out.byte(2);
                out.int(heartbeat.broker_id);
                out.uuid(&heartbeat.incarnation);
                out.long(heartbeat.metadata_offset);
                out.flag(heartbeat.wants_fence);
                out.flag(heartbeat.wants_shutdown);
            }
            Self::Report { broker_id, incarnation, leaderships } => {
                out.byte(3);
                out.int(*broker_id);
                out.uuid(incarnation);
                out.list(leaderships, write_leadership);
            }
            Self::TakeProducerIds { broker_id, incarnation } => {
                out.byte(4);
                out.int(*broker_id);
                out.uuid(incarnation);
            }
            Self::ReplaceReplica { incarnation, topic_id, partition, replica } => {
                out.byte(5);
                out.uuid(incarnation);
                out.uuid(topic_id);
                out.int(*partition);
                write_replica(&mut out, replica);
            }
            Self::File { broker_id, incarnation, file } => {
                out.byte(FILE);
                out.int(*broker_id);
                out.uuid(incarnation);
                write_file(&mut out, file);
            }
            Self::Capacity { broker_id, incarnation, replicas_max } => {
                out.byte(CAPACITY);
                out.int(*broker_id);
                out.uuid(incarnation);
                out.uint(*replicas_max);
            }
        }
        out.finish()
    }

    /// Decodes a request.
    ///
    /// # Errors
    /// The bytes are not exactly one request of this version.
    pub fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        let mut body = FieldReader::new(bytes);
        read_request(&mut body).filter(|_| body.is_empty()).ok_or(MessageError)
    }
}

/// Reads the version and the kind. A kind without a first level is refused, so no new kind can do without one.
fn read_kind(body: &mut FieldReader, format: Format) -> Option<u8> {
    let (version, kind) = (body.byte()?, body.byte()?);
    (version == VERSION && format.first_level(kind).is_some()).then_some(kind)
}

fn read_request(body: &mut FieldReader) -> Option<Request> {
    Some(match read_kind(body, Format::ControllerRequest)? {
        kind @ (1 | REGISTER_WITH_LISTENERS) => Request::Register(Registration {
            broker_id: body.int()?,
            incarnation: body.uuid()?,
            directory_id: body.uuid()?,
            cluster_id: body.text()?,
            client: read_endpoint(body)?,
            raft: read_endpoint(body)?,
            rack: body.optional_text()?,
            listeners: if kind == 1 { Vec::new() } else { ListenerEndpoint::read_list(body)? },
        }),
        2 => Request::Heartbeat(Heartbeat {
            broker_id: body.int()?,
            incarnation: body.uuid()?,
            metadata_offset: body.long()?,
            wants_fence: body.flag()?,
            wants_shutdown: body.flag()?,
        }),
        3 => Request::Report {
            broker_id: body.int()?,
            incarnation: body.uuid()?,
            leaderships: body.list(LEADERSHIP_LEN_MIN, read_leadership)?,
        },
        4 => Request::TakeProducerIds { broker_id: body.int()?, incarnation: body.uuid()? },
        5 => Request::ReplaceReplica {
            incarnation: body.uuid()?,
            topic_id: body.uuid()?,
            partition: body.int()?,
            replica: read_replica(body)?,
        },
        FILE => Request::File { broker_id: body.int()?, incarnation: body.uuid()?, file: read_file(body)? },
        CAPACITY => Request::Capacity { broker_id: body.int()?, incarnation: body.uuid()?, replicas_max: body.uint()? },
        _ => return None,
    })
}

fn write_registration(out: &mut FieldWriter, registration: &Registration) {
    let Registration { broker_id, incarnation, directory_id, cluster_id, client, listeners, raft, rack } = registration;
    out.byte(if listeners.is_empty() { 1 } else { REGISTER_WITH_LISTENERS });
    out.int(*broker_id);
    out.uuid(incarnation);
    out.uuid(directory_id);
    out.text(cluster_id);
    for endpoint in [client, raft] {
        out.text(&endpoint.host);
        out.short(endpoint.port);
    }
    out.optional_text(rack.as_deref());
    ListenerEndpoint::write_list(out, listeners);
}

fn read_endpoint(body: &mut FieldReader) -> Option<Endpoint> {
    Some(Endpoint { host: body.text()?, port: body.short()? })
}

/// The encoded size of a leadership with an empty ISR and no members.
const LEADERSHIP_LEN_MIN: usize = 28;

fn write_leadership(out: &mut FieldWriter, leadership: &Leadership) {
    out.uuid(&leadership.topic_id);
    out.int(leadership.partition);
    out.int(leadership.leader_epoch);
    out.list(&leadership.isr, |out, id| out.int(*id));
    out.list(&leadership.members, write_replica);
}

fn read_leadership(body: &mut FieldReader) -> Option<Leadership> {
    Some(Leadership {
        topic_id: body.uuid()?,
        partition: body.int()?,
        leader_epoch: body.int()?,
        isr: body.list(4, FieldReader::int)?,
        members: body.list(8, read_replica)?,
    })
}

fn write_replica(out: &mut FieldWriter, replica: &Replica) {
    out.int(replica.broker_id);
    out.uint(replica.incarnation);
}

fn read_replica(body: &mut FieldReader) -> Option<Replica> {
    Some(Replica::new(body.int()?, body.uint()?))
}

#[cfg(test)]
mod tests;
