//! Declares Tidemark's own messages, which use Kafka's compact lengths and tagged fields from version 0 on. The shape,
//! the encoder and the decoder of a message are derived from the types of its fields.

use anyhow::Result;
use bytes::Bytes;
use kafka_protocol::protocol::{
    Decodable, Encodable,
    buf::{ByteBuf, ByteBufMut},
};
use uuid::Uuid;

use super::shape::{Field, Kind};

/// A type that a field can have.
pub trait Value: Sized {
    /// The wire type.
    const KIND: Kind;
    /// First version in which it may be null.
    const NULLABLE_SINCE: i16 = i16::MAX;

    /// Encodes the value.
    ///
    /// # Errors
    /// The value is too long for the wire format.
    fn put<B: ByteBufMut>(&self, out: &mut B) -> Result<()>;

    /// Returns the encoded size.
    ///
    /// # Errors
    /// As [`Self::put`].
    fn size(&self) -> Result<usize>;

    /// Decodes a value.
    ///
    /// # Errors
    /// The bytes are not a valid value of this type.
    fn take<B: ByteBuf>(bytes: &mut B) -> Result<Self>;
}

/// A message, or a struct in one.
pub trait Fields: Encodable + Decodable {
    /// In wire order.
    const FIELDS: &'static [Field];
}

macro_rules! numbers {
    ($($type:ty: $kind:expr;)*) => {
        $(impl Value for $type {
            const KIND: Kind = $kind;

            fn put<B: ByteBufMut>(&self, out: &mut B) -> Result<()> {
                out.put_slice(&self.to_be_bytes());
                Ok(())
            }

            fn size(&self) -> Result<usize> {
                Ok(size_of::<Self>())
            }

            fn take<B: ByteBuf>(bytes: &mut B) -> Result<Self> {
                array(bytes).map(Self::from_be_bytes)
            }
        })*
    };
}

numbers! {
    i8: Kind::Int8;
    i16: Kind::Int16;
    i32: Kind::Int32;
    i64: Kind::Int64;
}

impl Value for Uuid {
    const KIND: Kind = Kind::Uuid;

    fn put<B: ByteBufMut>(&self, out: &mut B) -> Result<()> {
        out.put_slice(self.as_bytes());
        Ok(())
    }

    fn size(&self) -> Result<usize> {
        Ok(self.as_bytes().len())
    }

    fn take<B: ByteBuf>(bytes: &mut B) -> Result<Self> {
        array(bytes).map(Self::from_bytes)
    }
}

impl Value for Bytes {
    const KIND: Kind = Kind::Records;

    fn put<B: ByteBufMut>(&self, out: &mut B) -> Result<()> {
        put_slice(Some(self), out)
    }

    fn size(&self) -> Result<usize> {
        slice_size(Some(self))
    }

    fn take<B: ByteBuf>(bytes: &mut B) -> Result<Self> {
        take_slice(bytes)?.ok_or_else(null)
    }
}

impl Value for Option<String> {
    const KIND: Kind = Kind::String;
    const NULLABLE_SINCE: i16 = 0;

    fn put<B: ByteBufMut>(&self, out: &mut B) -> Result<()> {
        put_slice(self.as_deref().map(str::as_bytes), out)
    }

    fn size(&self) -> Result<usize> {
        slice_size(self.as_deref().map(str::as_bytes))
    }

    fn take<B: ByteBuf>(bytes: &mut B) -> Result<Self> {
        let text = take_slice(bytes)?;
        Ok(text.map(|text| String::from_utf8(text.to_vec())).transpose()?)
    }
}

impl Value for String {
    const KIND: Kind = Kind::String;

    fn put<B: ByteBufMut>(&self, out: &mut B) -> Result<()> {
        put_slice(Some(self.as_bytes()), out)
    }

    fn size(&self) -> Result<usize> {
        slice_size(Some(self.as_bytes()))
    }

    fn take<B: ByteBuf>(bytes: &mut B) -> Result<Self> {
        <Option<Self> as Value>::take(bytes)?.ok_or_else(null)
    }
}

impl<T: Fields> Value for Vec<T> {
    const KIND: Kind = Kind::Array(T::FIELDS);

    fn put<B: ByteBufMut>(&self, out: &mut B) -> Result<()> {
        put_len(Some(self.len()), out)?;
        self.iter().try_for_each(|element| element.encode(out, 0))
    }

    fn size(&self) -> Result<usize> {
        self.iter().try_fold(len_size(self.len())?, |size, element| Ok(size + element.compute_size(0)?))
    }

    fn take<B: ByteBuf>(bytes: &mut B) -> Result<Self> {
        let count = take_len(bytes)?.ok_or_else(null)?;
        // The shape check has validated the count. Even so, memory grows only as elements are read.
        (0..count).map(|_| T::decode(bytes, 0)).collect()
    }
}

fn null() -> anyhow::Error {
    anyhow::Error::msg("it is null")
}

fn array<const N: usize, B: ByteBuf>(bytes: &mut B) -> Result<[u8; N]> {
    let taken = bytes.try_get_bytes(N)?;
    taken.first_chunk().copied().ok_or_else(null)
}

fn put_slice<B: ByteBufMut>(bytes: Option<&[u8]>, out: &mut B) -> Result<()> {
    put_len(bytes.map(<[u8]>::len), out)?;
    out.put_slice(bytes.unwrap_or_default());
    Ok(())
}

fn take_slice<B: ByteBuf>(bytes: &mut B) -> Result<Option<Bytes>> {
    match take_len(bytes)? {
        Some(len) => Ok(Some(bytes.try_get_bytes(len)?)),
        None => Ok(None),
    }
}

fn slice_size(bytes: Option<&[u8]>) -> Result<usize> {
    bytes.map_or(Ok(1), |bytes| Ok(len_size(bytes.len())? + bytes.len()))
}

/// A compact length is stored plus one, because 0 means null.
fn on_wire(len: usize) -> Result<u32> {
    Ok(u32::try_from(len.saturating_add(1))?)
}

fn put_len<B: ByteBufMut>(len: Option<usize>, out: &mut B) -> Result<()> {
    let mut rest = len.map_or(Ok(0), on_wire)?;
    while rest >= 0x80 {
        out.put_u8(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.put_u8(rest as u8);
    Ok(())
}

/// Returns the size of a compact length, which has seven bits per byte.
fn len_size(len: usize) -> Result<usize> {
    let bits = u32::BITS - on_wire(len)?.leading_zeros();
    Ok(bits.div_ceil(7).max(1) as usize)
}

fn take_len<B: ByteBuf>(bytes: &mut B) -> Result<Option<usize>> {
    Ok((take_varint(bytes)? as usize).checked_sub(1))
}

fn take_varint<B: ByteBuf>(bytes: &mut B) -> Result<u32> {
    let mut value = 0_u64;
    for shift in [0, 7, 14, 21, 28] {
        let [byte] = array(bytes)?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(u32::try_from(value)?);
        }
    }
    Err(anyhow::Error::msg("it is not a 32-bit number"))
}

/// Skips the tagged fields. No message defines one yet, and those of later versions are ignored.
pub(super) fn skip_tags<B: ByteBuf>(bytes: &mut B) -> Result<()> {
    for _ in 0..take_varint(bytes)? {
        let _tag = take_varint(bytes)?;
        let size = take_varint(bytes)?;
        bytes.try_get_bytes(size as usize)?;
    }
    Ok(())
}

/// Declares a struct with its fields on the wire.
macro_rules! fields {
    ($($(#[$about:meta])* $name:ident { $($(#[$what:meta])* $field:ident: $type:ty,)* })*) => {
        $($(#[$about])*
        #[derive(Debug, Clone, PartialEq, Eq, Default)]
        pub struct $name {
            $($(#[$what])* pub $field: $type,)*
        }

        impl $crate::own_message::Fields for $name {
            const FIELDS: &'static [$crate::shape::Field] = &[
                $($crate::shape::field(stringify!($field), <$type as $crate::own_message::Value>::KIND)
                    .nullable_since(<$type as $crate::own_message::Value>::NULLABLE_SINCE),)*
            ];
        }

        impl kafka_protocol::protocol::Encodable for $name {
            fn encode<B: kafka_protocol::protocol::buf::ByteBufMut>(&self, out: &mut B, _: i16) -> anyhow::Result<()> {
                $($crate::own_message::Value::put(&self.$field, out)?;)*
                out.put_u8(0);
                Ok(())
            }

            fn compute_size(&self, _: i16) -> anyhow::Result<usize> {
                Ok(1 $(+ $crate::own_message::Value::size(&self.$field)?)*)
            }
        }

        impl kafka_protocol::protocol::Decodable for $name {
            fn decode<B: kafka_protocol::protocol::buf::ByteBuf>(bytes: &mut B, _: i16) -> anyhow::Result<Self> {
                let read = Self { $($field: $crate::own_message::Value::take(bytes)?,)* };
                $crate::own_message::skip_tags(bytes)?;
                Ok(read)
            }
        })*
    };
}

/// Pairs two structs as request and response. The arguments are key, name, request and response. All versions of a
/// request have the same fields; `up to` names the last one if it is not 0.
macro_rules! exchanges {
    ($($key:literal $name:literal $(up to $last:literal)?: $request:ident => $response:ident $(, $throttle:ident)?;)*) => {
        $(impl kafka_protocol::protocol::Message for $request {
            const VERSIONS: kafka_protocol::protocol::VersionRange =
                kafka_protocol::protocol::VersionRange { min: 0, max: 0 $(+ $last)? };
            const DEPRECATED_VERSIONS: Option<kafka_protocol::protocol::VersionRange> = None;
        }

        impl kafka_protocol::protocol::Message for $response {
            const VERSIONS: kafka_protocol::protocol::VersionRange =
                kafka_protocol::protocol::VersionRange { min: 0, max: 0 $(+ $last)? };
            const DEPRECATED_VERSIONS: Option<kafka_protocol::protocol::VersionRange> = None;
        }

        impl kafka_protocol::protocol::HeaderVersion for $request {
            fn header_version(_: i16) -> i16 {
                2
            }
        }

        impl kafka_protocol::protocol::HeaderVersion for $response {
            fn header_version(_: i16) -> i16 {
                1
            }
        }

        impl kafka_protocol::protocol::Request for $request {
            const KEY: i16 = $key;
            type Response = $response;
        }

        impl $request {
            /// The shape of the request.
            pub const SHAPE: $crate::shape::Shape = $crate::shape::Shape {
                flexible_since: 0,
                fields: <$request as $crate::own_message::Fields>::FIELDS,
            };
        }

        impl $crate::Call for $request {
            const NAME: &'static str = $name;
            const ANSWER: &'static $crate::shape::Shape = &$crate::shape::Shape {
                flexible_since: 0,
                fields: <$response as $crate::own_message::Fields>::FIELDS,
            };

            $(fn throttle_time_ms(_: i16, response: &$response) -> i32 {
                response.$throttle
            })?
        })*
    };
}

pub(super) use {exchanges, fields};
