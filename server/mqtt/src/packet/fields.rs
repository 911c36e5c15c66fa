//! MQTT's integers, strings and binary data.

use tidemark_record::{FieldReader, varint};

use crate::{
    name,
    refusal::{Reason, Refusal, Result},
};

const TRUNCATED: Refusal = Reason::Malformed.because("the packet ends within a field");

/// Reads fields off the front of a packet.
pub(super) struct Fields<'a>(FieldReader<'a>);

impl<'a> Fields<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(FieldReader::new(bytes))
    }

    pub fn rest(&self) -> &'a [u8] {
        self.0.rest()
    }

    pub fn bytes(&mut self, len: usize) -> Result<&'a [u8]> {
        self.0.bytes(len).ok_or(TRUNCATED)
    }

    pub fn byte(&mut self) -> Result<u8> {
        self.0.byte().ok_or(TRUNCATED)
    }

    pub fn short(&mut self) -> Result<u16> {
        self.0.short().ok_or(TRUNCATED)
    }

    pub fn packet_id(&mut self) -> Result<u16> {
        let id = self.short()?;
        Reason::ProtocolError.unless(id != 0, "the packet id is 0").map(|()| id)
    }

    pub fn varint(&mut self) -> Result<u32> {
        let before = self.rest().len();
        let number = self.0.varint().filter(|_| before - self.rest().len() <= 4);
        number.ok_or(Reason::Malformed.because("a length is cut off or has more than four bytes"))
    }

    pub fn binary(&mut self) -> Result<&'a [u8]> {
        let len = self.short()?;
        self.bytes(len.into())
    }

    pub fn text(&mut self) -> Result<&'a str> {
        name::text(self.binary()?).ok_or(Reason::Malformed.because("a string is not UTF-8 or has a control character"))
    }
}

/// Writes a string or binary data of up to 65,535 bytes.
pub(super) fn put_binary(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&(bytes.len() as u16).to_be_bytes());
    out.extend_from_slice(bytes);
}

pub(super) fn put_varint(out: &mut Vec<u8>, number: usize) {
    varint::write_u64(out, number as u64);
}

pub(super) fn varint_len(number: usize) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}
