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

#[derive(Debug, PartialEq)]
pub(crate) enum Frame {
    /// The sender reaches a name in these directions, or with none no longer.
    Name(String, u8),
    /// A message that may go on in the directions of `reach`.
    Message {
        id: u64,
        address: String,
        reach: u8,
        hops: u8,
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
            Self::Message { id, address, reach, hops, bytes } => write(
                MESSAGE,
                &[Field::String(address), Field::UByte(*reach), Field::ULong(*id), Field::UByte(*hops)],
                bytes,
            ),
            Self::Outcome(id, outcome) => write(OUTCOME, &[Field::ULong(*id), Field::Raw(&outcome.encode())], &[]),
            Self::Unknown => {}
        }
    }

    /// Takes the bytes after the length.
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        let mut rest = bytes.get(4..)?;
        let (kind, [first, second, id, hops]) = Value::read(&mut rest)?.composite()?;
        let name = || first.text().filter(|name| name.len() <= NAME_BYTES_MAX).map(str::to_owned);
        Some(match kind {
            NAME => Self::Name(name()?, second.number()?),
            MESSAGE => Self::Message {
                id: id.number()?,
                address: name()?,
                reach: second.number()?,
                hops: hops.number()?,
                bytes: bytes.slice_ref(rest),
            },
            OUTCOME => Self::Outcome(first.number()?, Outcome::decode(second)?),
            _ => Self::Unknown,
        })
    }
}
