//! Orders, which are requests from the controller to a partition's leader, and their responses.

use uuid::Uuid;

use super::{MessageError, VERSION, read_kind, read_replica, write_replica};
use crate::metadata::{FieldReader, FieldWriter, Format, Replica};

/// A request from the controller to a leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeaderRequest {
    /// Transfers the leadership to another member.
    Transfer {
        /// The topic.
        topic_id: Uuid,
        /// The partition.
        partition: i32,
        /// The new leader.
        to: Replica,
    },
}

/// The response to an order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeaderResponse {
    /// The order was executed.
    Done,
    /// The broker does not lead the partition.
    NotLeader,
    /// The order cannot be executed at the moment.
    Failed(String),
}

impl LeaderRequest {
    /// Encodes the order.
    pub fn encode(&self) -> Vec<u8> {
        let Self::Transfer { topic_id, partition, to } = self;
        let mut out = FieldWriter::default();
        out.byte(VERSION);
        out.byte(1);
        out.uuid(topic_id);
        out.int(*partition);
        write_replica(&mut out, to);
        out.finish()
    }

    /// Decodes an order.
    ///
    /// # Errors
    /// The bytes are not exactly one order of this version.
    pub fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        let mut body = FieldReader::new(bytes);
        read_order(&mut body).filter(|_| body.is_empty()).ok_or(MessageError)
    }
}

fn read_order(body: &mut FieldReader) -> Option<LeaderRequest> {
    if read_kind(body, Format::LeaderRequest)? != 1 {
        return None;
    }
    Some(LeaderRequest::Transfer { topic_id: body.uuid()?, partition: body.int()?, to: read_replica(body)? })
}

impl LeaderResponse {
    /// Encodes the response.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = FieldWriter::default();
        out.byte(VERSION);
        match self {
            Self::Done => out.byte(1),
            Self::NotLeader => out.byte(2),
            Self::Failed(why) => {
                out.byte(3);
                out.text(why);
            }
        }
        out.finish()
    }

    /// Decodes a response.
    ///
    /// # Errors
    /// The bytes are not exactly one response of this version.
    pub fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        let mut body = FieldReader::new(bytes);
        read_response(&mut body).filter(|_| body.is_empty()).ok_or(MessageError)
    }
}

fn read_response(body: &mut FieldReader) -> Option<LeaderResponse> {
    if body.byte()? != VERSION {
        return None;
    }
    Some(match body.byte()? {
        1 => LeaderResponse::Done,
        2 => LeaderResponse::NotLeader,
        3 => LeaderResponse::Failed(body.text()?),
        _ => return None,
    })
}
