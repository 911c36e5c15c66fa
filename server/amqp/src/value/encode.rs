//! Writes values and frames.

use super::{Items, code};

/// A value to write.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
#[allow(missing_docs, reason = "the variants have the names of the types")]
pub enum Field<'a> {
    #[default]
    Null,
    Bool(bool),
    UByte(u8),
    UShort(u16),
    UInt(u32),
    ULong(u64),
    Int(i32),
    Long(i64),
    Timestamp(i64),
    Binary(&'a [u8]),
    String(&'a str),
    Symbol(&'a str),
    /// An array of short symbols.
    Symbols(&'a [&'a str]),
    /// The keys, each followed by its value.
    Map(&'a [Field<'a>]),
    Described(u64, &'a Field<'a>),
    /// A described list.
    Composite(u64, &'a [Field<'a>]),
    /// An encoded value, or no bytes for null.
    Raw(&'a [u8]),
}

fn fixed(out: &mut Vec<u8>, kind: u8, bytes: &[u8]) {
    out.push(kind);
    out.extend_from_slice(bytes);
}

fn variable(out: &mut Vec<u8>, short: u8, bytes: &[u8]) {
    match u8::try_from(bytes.len()) {
        Ok(len) => fixed(out, short, &[len]),
        Err(_) => fixed(out, short + 0x10, &(bytes.len() as u32).to_be_bytes()),
    }
    out.extend_from_slice(bytes);
}

fn compound(out: &mut Vec<u8>, short: u8, count: usize, write: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    fixed(out, short, &[0, count as u8]);
    write(out);
    let len = out.len() - start - 3;
    match u8::try_from(len + 1) {
        Ok(size) => out[start + 1] = size,
        Err(_) => {
            out[start] += 0x10;
            out.splice(start + 1..start + 3, [len + 4, count].map(|number| (number as u32).to_be_bytes()).concat());
        }
    }
}

impl<'a> Field<'a> {
    /// Returns the first items of a list as they were sent.
    pub fn copies<const N: usize>(items: Items<'a>) -> [Self; N] {
        let mut encoded = items.encoded();
        std::array::from_fn(|_| encoded.next().map_or(Self::Null, |(_, bytes)| Self::Raw(bytes)))
    }

    /// Returns a string if the bytes are UTF-8.
    pub fn of_bytes(bytes: &'a [u8]) -> Self {
        str::from_utf8(bytes).map_or(Self::Binary(bytes), Self::String)
    }

    /// Appends the encoding.
    pub fn write(self, out: &mut Vec<u8>) {
        match self {
            Self::Null | Self::Raw([]) => out.push(0x40),
            Self::Bool(truth) => out.push(if truth { 0x41 } else { 0x42 }),
            Self::UByte(number) => fixed(out, 0x50, &[number]),
            Self::UShort(number) => fixed(out, 0x60, &number.to_be_bytes()),
            Self::UInt(number @ ..256) => fixed(out, 0x52, &[number as u8]),
            Self::UInt(number) => fixed(out, 0x70, &number.to_be_bytes()),
            Self::ULong(number @ ..256) => fixed(out, 0x53, &[number as u8]),
            Self::ULong(number) => fixed(out, 0x80, &number.to_be_bytes()),
            Self::Int(number) => fixed(out, 0x71, &number.to_be_bytes()),
            Self::Long(number) => fixed(out, 0x81, &number.to_be_bytes()),
            Self::Timestamp(ms) => fixed(out, 0x83, &ms.to_be_bytes()),
            Self::Binary(bytes) => variable(out, 0xa0, bytes),
            Self::String(text) => variable(out, 0xa1, text.as_bytes()),
            Self::Symbol(text) => variable(out, 0xa3, text.as_bytes()),
            Self::Symbols(all) => compound(out, 0xe0, all.len(), |out| {
                out.push(0xa3);
                all.iter().for_each(|symbol| fixed(out, symbol.len() as u8, symbol.as_bytes()));
            }),
            Self::Map(items) => compound(out, 0xc1, items.len(), |out| items.iter().for_each(|item| item.write(out))),
            Self::Described(descriptor, value) => {
                out.push(0);
                Self::ULong(descriptor).write(out);
                value.write(out);
            }
            Self::Composite(descriptor, fields) => {
                let count = fields
                    .iter()
                    .rposition(|field| !matches!(field, Self::Null))
                    .map_or(0, |last| last + 1)
                    .max(code::fields(descriptor));
                out.push(0);
                Self::ULong(descriptor).write(out);
                compound(out, 0xc0, count, |out| {
                    (0..count).for_each(|place| fields.get(place).unwrap_or(&Self::Null).write(out))
                });
            }
            Self::Raw(bytes) => out.extend_from_slice(bytes),
        }
    }

    /// Returns the encoding.
    pub fn to_vec(self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out);
        out
    }

    /// Appends a frame that has this performative.
    pub fn write_frame(self, channel: u16, payload: &[u8], out: &mut Vec<u8>) {
        let (start, is_sasl) =
            (out.len(), matches!(self, Self::Composite(code::SASL_MECHANISMS..=code::SASL_OUTCOME, _)));
        out.reserve(64 + payload.len());
        out.extend([0, 0, 0, 0, 2, is_sasl.into()]);
        out.extend(channel.to_be_bytes());
        self.write(out);
        out.extend_from_slice(payload);
        let len = (out.len() - start) as u32;
        out[start..start + 4].copy_from_slice(&len.to_be_bytes());
    }
}
