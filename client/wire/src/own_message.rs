//! Declares Tidemark's own messages, and those of Kafka's whose newest version kafka-protocol lacks. All of them use
//! compact lengths and tagged fields. The shape, the encoder and the decoder are derived from the types of the fields.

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
    fn put<B: ByteBufMut>(&self, out: &mut B, version: i16) -> Result<()>;

    /// Returns the encoded size.
    ///
    /// # Errors
    /// As [`Self::put`].
    fn size(&self, version: i16) -> Result<usize>;

    /// Decodes a value.
    ///
    /// # Errors
    /// The bytes are not a valid value of this type.
    fn take<B: ByteBuf>(bytes: &mut B, version: i16) -> Result<Self>;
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

            fn put<B: ByteBufMut>(&self, out: &mut B, _: i16) -> Result<()> {
                out.put_slice(&self.to_be_bytes());
                Ok(())
            }

            fn size(&self, _: i16) -> Result<usize> {
                Ok(size_of::<Self>())
            }

            fn take<B: ByteBuf>(bytes: &mut B, _: i16) -> Result<Self> {
                array(bytes).map(Self::from_be_bytes)
            }
        })*
    };
}

numbers! {
    i8: Kind::Int8;
    i16: Kind::Int16;
    u16: Kind::Uint16;
    i32: Kind::Int32;
    i64: Kind::Int64;
}

impl Value for Uuid {
    const KIND: Kind = Kind::Uuid;

    fn put<B: ByteBufMut>(&self, out: &mut B, _: i16) -> Result<()> {
        out.put_slice(self.as_bytes());
        Ok(())
    }

    fn size(&self, _: i16) -> Result<usize> {
        Ok(self.as_bytes().len())
    }

    fn take<B: ByteBuf>(bytes: &mut B, _: i16) -> Result<Self> {
        array(bytes).map(Self::from_bytes)
    }
}

impl Value for Bytes {
    const KIND: Kind = Kind::Records;

    fn put<B: ByteBufMut>(&self, out: &mut B, _: i16) -> Result<()> {
        put_slice(Some(self), out)
    }

    fn size(&self, _: i16) -> Result<usize> {
        slice_size(Some(self))
    }

    fn take<B: ByteBuf>(bytes: &mut B, _: i16) -> Result<Self> {
        take_slice(bytes)?.ok_or_else(null)
    }
}

impl Value for Option<String> {
    const KIND: Kind = Kind::String;
    const NULLABLE_SINCE: i16 = 0;

    fn put<B: ByteBufMut>(&self, out: &mut B, _: i16) -> Result<()> {
        put_slice(self.as_deref().map(str::as_bytes), out)
    }

    fn size(&self, _: i16) -> Result<usize> {
        slice_size(self.as_deref().map(str::as_bytes))
    }

    fn take<B: ByteBuf>(bytes: &mut B, _: i16) -> Result<Self> {
        let text = take_slice(bytes)?;
        Ok(text.map(|text| String::from_utf8(text.to_vec())).transpose()?)
    }
}

impl Value for String {
    const KIND: Kind = Kind::String;

    fn put<B: ByteBufMut>(&self, out: &mut B, _: i16) -> Result<()> {
        put_slice(Some(self.as_bytes()), out)
    }

    fn size(&self, _: i16) -> Result<usize> {
        slice_size(Some(self.as_bytes()))
    }

    fn take<B: ByteBuf>(bytes: &mut B, _: i16) -> Result<Self> {
        <Option<Self> as Value>::take(bytes, 0)?.ok_or_else(null)
    }
}

impl Value for bool {
    const KIND: Kind = Kind::Bool;

    fn put<B: ByteBufMut>(&self, out: &mut B, version: i16) -> Result<()> {
        i8::from(*self).put(out, version)
    }

    fn size(&self, _: i16) -> Result<usize> {
        Ok(1)
    }

    fn take<B: ByteBuf>(bytes: &mut B, version: i16) -> Result<Self> {
        Ok(i8::take(bytes, version)? != 0)
    }
}

impl<T: Fields> Value for T {
    const KIND: Kind = Kind::Struct(T::FIELDS);

    fn put<B: ByteBufMut>(&self, out: &mut B, version: i16) -> Result<()> {
        self.encode(out, version)
    }

    fn size(&self, version: i16) -> Result<usize> {
        self.compute_size(version)
    }

    fn take<B: ByteBuf>(bytes: &mut B, version: i16) -> Result<Self> {
        Self::decode(bytes, version)
    }
}

/// The byte -1 stands for a missing struct, and 1 precedes one that is there.
impl<T: Fields> Value for Option<T> {
    const KIND: Kind = Kind::Struct(T::FIELDS);
    const NULLABLE_SINCE: i16 = 0;

    fn put<B: ByteBufMut>(&self, out: &mut B, version: i16) -> Result<()> {
        out.put_i8(if self.is_some() { 1 } else { -1 });
        self.iter().try_for_each(|fields| fields.encode(out, version))
    }

    fn size(&self, version: i16) -> Result<usize> {
        Ok(1 + self.as_ref().map_or(Ok(0), |fields| fields.compute_size(version))?)
    }

    fn take<B: ByteBuf>(bytes: &mut B, version: i16) -> Result<Self> {
        (i8::take(bytes, version)? >= 0).then(|| T::decode(bytes, version)).transpose()
    }
}

impl<T: Value> Value for Vec<T> {
    const KIND: Kind = match T::KIND {
        Kind::Struct(fields) => Kind::Array(fields),
        _ => Kind::List(&T::KIND),
    };

    fn put<B: ByteBufMut>(&self, out: &mut B, version: i16) -> Result<()> {
        put_len(Some(self.len()), out)?;
        self.iter().try_for_each(|element| element.put(out, version))
    }

    fn size(&self, version: i16) -> Result<usize> {
        self.iter().try_fold(len_size(self.len())?, |size, element| Ok(size + element.size(version)?))
    }

    fn take<B: ByteBuf>(bytes: &mut B, version: i16) -> Result<Self> {
        <Option<Self> as Value>::take(bytes, version)?.ok_or_else(null)
    }
}

impl<T: Value> Value for Option<Vec<T>> {
    const KIND: Kind = Vec::<T>::KIND;
    const NULLABLE_SINCE: i16 = 0;

    fn put<B: ByteBufMut>(&self, out: &mut B, version: i16) -> Result<()> {
        match self {
            Some(elements) => Value::put(elements, out, version),
            None => put_len(None, out),
        }
    }

    fn size(&self, version: i16) -> Result<usize> {
        self.as_ref().map_or(Ok(1), |elements| elements.size(version))
    }

    fn take<B: ByteBuf>(bytes: &mut B, version: i16) -> Result<Self> {
        let Some(count) = take_len(bytes)? else { return Ok(None) };
        // The shape check has validated the count. Even so, memory grows only as elements are read.
        let mut elements = Vec::new();
        for _ in 0..count {
            elements.push(T::take(bytes, version)?);
        }
        Ok(Some(elements))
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
pub fn skip_tags<B: ByteBuf>(bytes: &mut B) -> Result<()> {
    for _ in 0..take_varint(bytes)? {
        let _tag = take_varint(bytes)?;
        let size = take_varint(bytes)?;
        bytes.try_get_bytes(size as usize)?;
    }
    Ok(())
}

/// Declares a struct with its fields on the wire. `[since N]` after a type names the first version with that field, and
/// `[until N]` the last.
#[doc(hidden)]
#[macro_export]
macro_rules! own_fields {
    ($($(#[$about:meta])* $name:ident { $($(#[$what:meta])* $field:ident: $type:ty $([$(since $since:literal)? $(until $until:literal)?])?,)* })*) => {
        $($(#[$about])*
        #[derive(Debug, Clone, PartialEq, Eq, Default)]
        pub struct $name {
            $($(#[$what])* pub $field: $type,)*
        }

        impl $crate::own_message::Fields for $name {
            const FIELDS: &'static [$crate::shape::Field] = &[
                $($crate::shape::field(stringify!($field), <$type as $crate::own_message::Value>::KIND)
                    .nullable_since(<$type as $crate::own_message::Value>::NULLABLE_SINCE)$($(.since($since))? $(.until($until))?)?,)*
            ];
        }

        impl kafka_protocol::protocol::Encodable for $name {
            fn encode<B: kafka_protocol::protocol::buf::ByteBufMut>(&self, out: &mut B, _version: i16) -> anyhow::Result<()> {
                $($(if $(_version >= $since)? $(_version <= $until)?)? {
                    $crate::own_message::Value::put(&self.$field, out, _version)?;
                })*
                out.put_u8(0);
                Ok(())
            }

            fn compute_size(&self, _version: i16) -> anyhow::Result<usize> {
                Ok(1 $(+ $crate::own_message::Value::size(&self.$field, _version)? $(* usize::from($(_version >= $since)? $(_version <= $until)?))?)*)
            }
        }

        impl kafka_protocol::protocol::Decodable for $name {
            fn decode<B: kafka_protocol::protocol::buf::ByteBuf>(bytes: &mut B, _version: i16) -> anyhow::Result<Self> {
                let read = Self {
                    $($field: $(if $(_version < $since)? $(_version > $until)? { Default::default() } else)? {
                        $crate::own_message::Value::take(bytes, _version)?
                    },)*
                };
                $crate::own_message::skip_tags(bytes)?;
                Ok(read)
            }
        })*
    };
}

/// Pairs two structs as request and response. The arguments are key, name, request and response. `from` and `up to`
/// name the first and the last version if they are not 0.
#[doc(hidden)]
#[macro_export]
macro_rules! own_exchanges {
    ($($key:literal $name:literal $(from $first:literal)? $(up to $last:literal)?: $request:ident => $response:ident $(, $throttle:ident)?;)*) => {
        $(impl kafka_protocol::protocol::Message for $request {
            const VERSIONS: kafka_protocol::protocol::VersionRange =
                kafka_protocol::protocol::VersionRange { min: 0 $(+ $first)?, max: 0 $(+ $last)? };
            const DEPRECATED_VERSIONS: Option<kafka_protocol::protocol::VersionRange> = None;
        }

        impl kafka_protocol::protocol::Message for $response {
            const VERSIONS: kafka_protocol::protocol::VersionRange =
                kafka_protocol::protocol::VersionRange { min: 0 $(+ $first)?, max: 0 $(+ $last)? };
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

pub use own_exchanges as exchanges;
pub use own_fields as fields;
