//! What two routers tell each other. The frames have AMQP's form, with descriptors of their own.

use bytes::Bytes;

use crate::{
    address::NAME_BYTES_MAX,
    fault::Outcome,
    value::{Field, Value},
};

pub(super) const MESSAGE_BYTES_MAX: usize = 1 << 20;
const NAME: u64 = 1;
const MESSAGE: u64 = 2;
const OUTCOME: u64 = 3;
const CLOCK: u64 = 4;

/// What each broker on a message's way tells the next.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Terms {
    /// The directions in which the message may go on.
    pub(super) reach: u8,
    pub(super) hops: u8,
    /// An earlier broker has another way to try, so the message should not wait long.
    pub(super) has_choice: bool,
    /// How long it may still be given to a receiver.
    pub(super) left_ms: i64,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Frame {
    /// The sender reaches a name in these directions, or with none no longer.
    Name(String, u8),
    /// The time on the sender's side of the stream. It asks for the other's, or answers the question with this stamp.
    Clock {
        stamp_ms: i64,
        asked_ms: Option<i64>,
    },
    Message {
        id: u64,
        address: String,
        stamp_ms: i64,
        terms: Terms,
        bytes: Bytes,
    },
    Outcome(u64, Outcome),
    /// A later release has sent it.
    Unknown,
}

impl Frame {
    pub fn write(&self, out: &mut Vec<u8>) {
        let mut write =
            |kind, fields: &[Field<'_>], payload| Field::Composite(kind, fields).write_frame(0, payload, out);
        match self {
            Self::Name(name, reach) => write(NAME, &[Field::String(name), Field::UByte(*reach)], &[]),
            Self::Clock { stamp_ms, asked_ms } => {
                write(CLOCK, &[Field::Long(*stamp_ms), asked_ms.map_or(Field::Null, Field::Long)], &[])
            }
            Self::Message { id, address, stamp_ms, terms, bytes } => write(
                MESSAGE,
                &[
                    Field::String(address),
                    Field::UByte(terms.reach),
                    Field::ULong(*id),
                    Field::UByte(terms.hops),
                    Field::Bool(terms.has_choice),
                    Field::Long(terms.left_ms),
                    Field::Long(*stamp_ms),
                ],
                bytes,
            ),
            Self::Outcome(id, outcome) => write(OUTCOME, &[Field::ULong(*id), Field::Raw(&outcome.encode())], &[]),
            Self::Unknown => {}
        }
    }

    /// Takes the bytes after the length.
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        let mut rest = bytes.get(4..)?;
        let (kind, [first, second, id, hops, has_choice, left_ms, stamp_ms]) = Value::read(&mut rest)?.composite()?;
        let name = || first.text().filter(|name| name.len() <= NAME_BYTES_MAX).map(str::to_owned);
        Some(match kind {
            NAME => Self::Name(name()?, second.number()?),
            MESSAGE => Self::Message {
                id: id.number()?,
                address: name()?,
                stamp_ms: stamp_ms.number()?,
                terms: Terms {
                    reach: second.number()?,
                    hops: hops.number()?,
                    has_choice: has_choice.is_true(),
                    left_ms: left_ms.number()?,
                },
                bytes: bytes.slice_ref(rest),
            },
            OUTCOME => Self::Outcome(first.number()?, Outcome::decode(second)?),
            CLOCK => Self::Clock { stamp_ms: first.number()?, asked_ms: second.number() },
            _ => Self::Unknown,
        })
    }
}
