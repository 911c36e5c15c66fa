//! The header `amqp-message`, from which a receiver gets its message unchanged.
//!
//! ```text
//! version 0 | CRC-32C u32 | origin u64 | place of the value u32 | the sections, without a body that is the record's value
//! ```
//!
//! The checksum covers the key, the value and the headers before this one, so a record that has been changed is built
//! anew. A dead letter only appends headers. The origin is a digest of the sender's user and container id.

use tidemark_client::{Header, ProducerRecord};
use tidemark_record::{FieldReader, batch::extend_checksum};
use tidemark_server_gateway::GuardedRecord;

use super::Message;
use crate::value::code;

pub(super) const NAME: &str = "amqp-message";
const VERSION: u8 = 0;
const NO_PLACE: u32 = u32::MAX;

fn checksum(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header]) -> u32 {
    let parts = headers.iter().flat_map(|header| [Some(&header.name[..]), header.value.as_deref()]).chain([key, value]);
    parts.fold(0, |sum, part| {
        extend_checksum(sum.wrapping_add(part.map_or(0, |part| part.len() as u32 + 1)), part.unwrap_or_default())
    })
}

/// `has_body` says that the record's value is the end of the message's one body section.
pub(super) fn encode(message: &Message<'_>, record: &ProducerRecord, has_body: bool, origin: u64) -> Vec<u8> {
    let value_len = record.value.as_ref().filter(|_| has_body).map_or(0, |value| value.len());
    let mut out = Vec::with_capacity(17 + message.bytes.len() - value_len);
    out.push(VERSION);
    out.extend(checksum(record.key.as_deref(), record.value.as_deref(), &record.headers).to_be_bytes());
    out.extend(origin.to_be_bytes());
    out.extend(NO_PLACE.to_be_bytes());
    let start = out.len();
    for (kind, section, bytes) in message.sections().filter(|(kind, ..)| *kind != code::DELIVERY_ANNOTATIONS) {
        let is_cut = has_body && (code::DATA..=code::VALUE).contains(&kind) && section.inner().bytes().is_some();
        out.extend_from_slice(&bytes[..bytes.len() - if is_cut { value_len } else { 0 }]);
        if is_cut {
            let place = (out.len() - start) as u32;
            out[start - 4..start].copy_from_slice(&place.to_be_bytes());
        }
    }
    out
}

/// Returns the unchecked message, its origin, and the headers that were added later.
pub(super) fn decode<'a>(guarded: &'a GuardedRecord<'_>) -> Option<(Vec<u8>, u64, &'a [Header])> {
    let (record, value) = (&guarded.record, guarded.unguarded());
    let (before, rest) = record.headers.split_at(record.headers.iter().rposition(|header| header.name == NAME)?);
    let mut fields = FieldReader::new(rest[0].value.as_ref()?.strip_prefix(&[VERSION])?);
    let (sum, origin, place): (u32, u64, u32) = (fields.be()?, fields.be()?, fields.be()?);
    let message = match fields.rest().split_at_checked(place as usize) {
        _ if sum != checksum(record.key.as_deref(), value, before) => return None,
        Some((start, end)) => [start, value?, end].concat(),
        None => fields.rest().to_vec(),
    };
    Some((message, origin, &rest[1..]))
}
