//! The messages that travel through [`Forward`](super::Forward).
//!
//! A plain Kafka request starts with its API key. The other messages start with a negative number instead, which a
//! broker of an older release refuses as an unknown API.

use std::net::IpAddr;

use bytes::{BufMut, Bytes, BytesMut};
use tidemark_record::FieldReader;

use crate::auth::Principal;

const ENVELOPE: i16 = -1;
const AWAIT_METADATA: i16 = -2;

/// A message from one broker's dispatcher to another's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum PeerRequest {
    /// A Kafka request without its length: a broker's own, or one that an older release forwards.
    Plain(Bytes),
    /// A client's request together with the client's identity (compare KIP-590).
    Envelope { principal: Principal, address: IpAddr, is_encrypted: bool, frame: Bytes },
    /// Asks for an empty response once the broker has applied the metadata below this offset.
    AwaitMetadata(i64),
}

impl PeerRequest {
    pub(super) fn encode(self) -> Bytes {
        let mut out = BytesMut::new();
        match self {
            Self::Plain(frame) => return frame,
            Self::Envelope { principal, address, is_encrypted, frame } => {
                out.put_i16(ENVELOPE);
                for text in [principal.as_str(), &address.to_string()] {
                    out.put_u32(text.len() as u32);
                    out.put_slice(text.as_bytes());
                }
                out.put_u8(is_encrypted.into());
                out.put_slice(&frame);
            }
            Self::AwaitMetadata(offset) => {
                out.put_i16(AWAIT_METADATA);
                out.put_i64(offset);
            }
        }
        out.freeze()
    }

    /// Returns `None` if the message is malformed.
    pub(super) fn decode(message: Bytes) -> Option<Self> {
        let mut rest = FieldReader::new(&message);
        Some(match rest.be::<i16>()? {
            ENVELOPE => Self::Envelope {
                principal: Principal::parse(take_text(&mut rest)?)?,
                address: take_text(&mut rest)?.parse().ok()?,
                is_encrypted: rest.byte()? == 1,
                frame: message.slice_ref(rest.rest()),
            },
            AWAIT_METADATA => Self::AwaitMetadata(rest.long()?),
            _ => Self::Plain(message),
        })
    }
}

fn take_text<'a>(rest: &mut FieldReader<'a>) -> Option<&'a str> {
    let len = rest.uint()?;
    rest.utf8(len as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_round_trip_and_truncated_ones_are_refused() {
        let (principal, address) = (Principal::user("CN=é"), "::1".parse().unwrap());
        let envelope = PeerRequest::Envelope { principal, address, is_encrypted: true, frame: Bytes::new() };
        for message in [envelope, PeerRequest::AwaitMetadata(7), PeerRequest::Plain(Bytes::from_static(&[0, 19]))] {
            let bytes = message.clone().encode();
            assert!((0..bytes.len()).all(|end| PeerRequest::decode(bytes.slice(..end)).is_none()));
            assert_eq!(PeerRequest::decode(bytes), Some(message));
        }
    }

    #[test]
    fn every_format_has_a_first_level() {
        use crate::metadata::Format;
        Format::ForwardedRequest.assert_lists(|kind| {
            let message = Bytes::copy_from_slice(&(-i16::from(kind)).to_be_bytes());
            !matches!(PeerRequest::decode(message), Some(PeerRequest::Plain(_)))
        });
    }
}
