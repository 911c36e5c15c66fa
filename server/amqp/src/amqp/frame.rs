//! Finds and checks frames.

use crate::{
    fault::{FRAMING, MALFORMED, Result},
    value::{Items, Value},
};

pub(crate) const HEADER: &[u8] = b"AMQP\x00\x01\x00\x00";
pub(super) const SASL_HEADER: &[u8] = b"AMQP\x03\x01\x00\x00";
pub(super) const BYTES_MAX: u32 = 64 << 10;

pub(crate) struct Frame<'a> {
    pub channel: u16,
    /// The descriptor of the performative, or 0 for a heartbeat.
    pub kind: u64,
    pub fields: Items<'a>,
    pub payload: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Returns the length of the first frame if all of it has arrived.
    pub fn len(input: &[u8], bytes_max: u32) -> Result<Option<usize>> {
        match input.first_chunk().map(|len| u32::from_be_bytes(*len)) {
            Some(len) if !(8..=bytes_max).contains(&len) => {
                Err(FRAMING.because(format!("a frame has {len} bytes, and must have from 8 to {bytes_max}")))
            }
            len => Ok(len.map(|len| len as usize).filter(|len| *len <= input.len())),
        }
    }

    pub fn parse(bytes: &'a [u8]) -> Result<Self> {
        let (channel, mut payload) = match *bytes {
            [_, _, _, _, offset @ 2..=255, 0 | 1, high, low, ..] if 4 * usize::from(offset) <= bytes.len() => {
                (u16::from_be_bytes([high, low]), &bytes[4 * usize::from(offset)..])
            }
            _ => return Err(FRAMING.because("the header of a frame is malformed")),
        };
        if payload.is_empty() {
            return Ok(Self { channel, kind: 0, fields: Items::default(), payload });
        }
        match Value::read(&mut payload).map(|value| (value, value.inner())) {
            Some((Value::Described(kind @ 1.., _), Value::List(fields))) => Ok(Self { channel, kind, fields, payload }),
            _ => Err(MALFORMED.because("a frame is malformed, or nested more than 32 levels deep")),
        }
    }
}

/// Returns a number that a performative must have.
pub(super) fn required(value: Value<'_>) -> Result<u32> {
    value.number().ok_or_else(|| MALFORMED.because("a frame lacks a number that it must have"))
}
