//! An undecoded JSON or CBOR value, so that envelopes in both syntaxes share one reader and nested values keep their
//! bytes.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::records::cbor;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syntax {
    Json,
    Cbor,
}

impl Syntax {
    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Self::Json => "application/json",
            Self::Cbor => "application/cbor",
        }
    }
}

/// Each accessor returns `None` if the value has another type.
#[derive(Debug, Clone, Copy)]
pub(super) struct Node<'a> {
    pub(super) syntax: Syntax,
    pub(super) raw: &'a [u8],
}

impl<'a> Node<'a> {
    pub(super) fn is_null(self) -> bool {
        matches!((self.syntax, self.raw), (Syntax::Json, b"null") | (Syntax::Cbor, [cbor::NULL]))
    }

    pub(super) fn parse<T: DeserializeOwned>(self) -> Option<T> {
        match self.syntax {
            Syntax::Json => serde_json::from_slice(self.raw).ok(),
            Syntax::Cbor => ciborium::from_reader(self.raw).ok(),
        }
    }

    /// The bytes of a text string or a byte string.
    pub(super) fn string(self) -> Option<Vec<u8>> {
        match (self.syntax, self.raw.first()? >> 5) {
            (Syntax::Cbor, cbor::BYTES) => self.parse::<ciborium::Value>()?.into_bytes().ok(),
            (Syntax::Cbor, cbor::TEXT) | (Syntax::Json, _) => self.parse().map(String::into_bytes),
            (Syntax::Cbor, _) => None,
        }
    }

    pub(super) fn elements(self) -> Option<Vec<Self>> {
        Some(match self.syntax {
            Syntax::Json => serde_json::from_slice::<Vec<_>>(self.raw).ok()?.into_iter().map(Self::json).collect(),
            Syntax::Cbor => {
                cbor::children(self.raw, cbor::ARRAY)?.into_iter().map(|raw| Self { raw, ..self }).collect()
            }
        })
    }

    pub(super) fn members(self) -> Option<BTreeMap<String, Self>> {
        match self.syntax {
            Syntax::Json => {
                let members: BTreeMap<String, &RawValue> = serde_json::from_slice(self.raw).ok()?;
                Some(members.into_iter().map(|(name, value)| (name, Self::json(value))).collect())
            }
            Syntax::Cbor => {
                let node = |raw| Self { raw, ..self };
                let children = cbor::children(self.raw, cbor::MAP)?;
                children.chunks(2).map(|pair| Some((node(pair[0]).parse()?, node(pair.get(1)?)))).collect()
            }
        }
    }

    fn json(value: &'a RawValue) -> Self {
        Self { syntax: Syntax::Json, raw: value.get().as_bytes() }
    }
}
