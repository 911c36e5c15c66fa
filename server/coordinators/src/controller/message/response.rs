//! The controller's responses to brokers.

use super::{MessageError, VERSION};
use crate::metadata::{FieldReader, FieldWriter};

/// The reason why the controller rejected a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RejectionReason {
    /// NOT_CONTROLLER: another broker is the controller, or there is none yet.
    #[error("the broker is not the controller")]
    NotController {
        /// The active controller, if it is known.
        leader: Option<i32>,
    },
    /// DUPLICATE_BROKER_REGISTRATION: another process with this id has a live session.
    #[error(
        "Another broker is registered with that broker id. If the broker was recently restarted this should self-resolve \
         once the heartbeat manager expires the broker's session."
    )]
    DuplicateBroker,
    /// INCONSISTENT_CLUSTER_ID.
    #[error("Expected cluster ID {expected}, but got cluster ID {found}")]
    OtherCluster {
        /// The controller's cluster id.
        expected: String,
        /// The broker's cluster id.
        found: String,
    },
    /// BROKER_ID_NOT_REGISTERED or STALE_BROKER_EPOCH: the broker must register (again).
    #[error("this incarnation of the broker is not registered")]
    NotRegistered,
    /// The request failed for a reason that the controller also logs.
    #[error("{0}")]
    Failed(String),
}

/// A response of the controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControllerReply {
    /// The request succeeded.
    Done,
    /// The response to a heartbeat.
    Heartbeat {
        /// Whether the broker is fenced.
        fenced: bool,
        /// Whether the broker may shut down, because all leaderships that can move have moved.
        may_stop: bool,
    },
    /// A block of producer ids for the broker.
    ProducerIds {
        /// The first id.
        first: i64,
        /// The number of ids.
        count: i32,
    },
    /// The request was rejected.
    Refused(RejectionReason),
}

const NO_LEADER: i32 = -1;

impl ControllerReply {
    /// Encodes the response.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = FieldWriter::default();
        out.byte(VERSION);
        match self {
            Self::Done => out.byte(1),
            Self::Heartbeat { fenced, may_stop } => {
                out.byte(2);
                out.flag(*fenced);
                out.flag(*may_stop);
            }
            Self::ProducerIds { first, count } => {
                out.byte(3);
                out.long(*first);
                out.int(*count);
            }
            Self::Refused(RejectionReason::NotController { leader }) => {
                out.byte(4);
                out.int(leader.unwrap_or(NO_LEADER));
            }
            Self::Refused(RejectionReason::DuplicateBroker) => out.byte(5),
            Self::Refused(RejectionReason::OtherCluster { expected, found }) => {
                out.byte(6);
                out.text(expected);
                out.text(found);
            }
            Self::Refused(RejectionReason::NotRegistered) => out.byte(7),
            Self::Refused(RejectionReason::Failed(why)) => {
                out.byte(8);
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
        read(&mut body).filter(|_| body.is_empty()).ok_or(MessageError)
    }
}

fn read(body: &mut FieldReader) -> Option<ControllerReply> {
    if body.byte()? != VERSION {
        return None;
    }
    Some(match body.byte()? {
        1 => ControllerReply::Done,
        2 => ControllerReply::Heartbeat { fenced: body.flag()?, may_stop: body.flag()? },
        3 => ControllerReply::ProducerIds { first: body.long()?, count: body.int()? },
        4 => {
            let leader = body.int()?;
            ControllerReply::Refused(RejectionReason::NotController { leader: (leader != NO_LEADER).then_some(leader) })
        }
        5 => ControllerReply::Refused(RejectionReason::DuplicateBroker),
        6 => ControllerReply::Refused(RejectionReason::OtherCluster { expected: body.text()?, found: body.text()? }),
        7 => ControllerReply::Refused(RejectionReason::NotRegistered),
        8 => ControllerReply::Refused(RejectionReason::Failed(body.text()?)),
        _ => return None,
    })
}
