//! Shows values to readers that do not know AMQP's types.

use std::borrow::Cow;

use base64::{Engine, prelude::BASE64_STANDARD};
use serde::{Serialize, Serializer};
use uuid::Uuid;

use super::Value;

impl<'a> Value<'a> {
    /// Returns a text or a binary value as it is, a single value without quotes, and a list or a map as JSON.
    pub fn readable(self) -> Cow<'a, [u8]> {
        self.bytes().map_or_else(
            || {
                self.label()
                    .map_or_else(
                        || serde_json::to_vec(&self).unwrap_or_default(),
                        |text| text.into_owned().into_bytes(),
                    )
                    .into()
            },
            Cow::Borrowed,
        )
    }

    /// Returns the text of a value that has no parts.
    fn label(self) -> Option<Cow<'a, str>> {
        Some(Cow::Owned(match self {
            Self::String(text) | Self::Symbol(text) => return Some(text.into()),
            Self::Null | Self::List(_) | Self::Map(_) => return None,
            Self::Described(..) => return self.inner().label(),
            Self::Bool(truth) => truth.to_string(),
            Self::Unsigned(number) => number.to_string(),
            Self::Signed(number) | Self::Timestamp(number) => number.to_string(),
            Self::Float(number) => format!("{number:?}"),
            Self::Double(number) => format!("{number:?}"),
            Self::Char(number) => char::from_u32(number).unwrap_or(char::REPLACEMENT_CHARACTER).to_string(),
            Self::Uuid(bytes) => Uuid::from_bytes(*bytes).to_string(),
            Self::Binary(bytes) | Self::Decimal(bytes) => BASE64_STANDARD.encode(bytes),
        }))
    }
}

impl Serialize for Value<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match *self {
            Self::Bool(truth) => out.serialize_bool(truth),
            Self::Unsigned(number) => out.serialize_u64(number),
            Self::Signed(number) | Self::Timestamp(number) => out.serialize_i64(number),
            Self::Float(number) if number.is_finite() => out.serialize_f32(number),
            Self::Double(number) if number.is_finite() => out.serialize_f64(number),
            Self::List(items) => out.collect_seq(items.values()),
            Self::Map(items) if items.pairs().all(|(key, _)| key.label().is_some()) => {
                out.collect_map(items.pairs().map(|(key, value)| (key.label().unwrap_or_default(), value)))
            }
            // JSON within a key would double its backslashes at each level.
            Self::Map(items) => out.collect_seq(items.pairs()),
            Self::Described(..) => self.inner().serialize(out),
            _ => self.label().serialize(out),
        }
    }
}
