//! Builds a message from headers, for a record or a frame that has not come through AMQP.

use std::collections::BTreeMap;

use super::Property;
use crate::value::{Field, code};

#[derive(Debug, Default)]
pub(crate) struct Draft<'a> {
    pub is_durable: bool,
    pub priority: Option<u8>,
    pub ttl_ms: Option<u32>,
    pub annotations: Vec<Field<'a>>,
    pub properties: [Field<'a>; Property::ALL.len()],
    pub application: BTreeMap<&'a str, Field<'a>>,
    /// A binary body becomes a `data` section.
    pub body: Field<'a>,
}

impl<'a> Draft<'a> {
    pub fn set(&mut self, property: Property, value: Field<'a>) {
        self.properties[property as usize] = value;
    }

    /// Takes a header as the property of that name if it has the right form, and otherwise as an application property.
    pub fn add(&mut self, name: &'a str, value: Option<&'a [u8]>) {
        let (any, text) =
            (value.map_or(Field::Null, Field::of_bytes), value.and_then(|value| str::from_utf8(value).ok()));
        let typed = |property| match property {
            // Only the broker vouches for a user.
            Property::UserId => None,
            Property::MessageId | Property::CorrelationId => Some(any),
            Property::ContentType | Property::ContentEncoding => text.filter(|text| text.is_ascii()).map(Field::Symbol),
            Property::ExpiryTime | Property::CreationTime => text?.parse().ok().map(Field::Timestamp),
            Property::GroupSequence => text?.parse().ok().map(Field::UInt),
            _ => text.map(Field::String),
        };
        match Property::named(name).and_then(|property| Some((property, typed(property)?))) {
            Some((property, value)) => self.set(property, value),
            None => drop(self.application.insert(name, any)),
        }
    }

    pub fn has_textual_type(&self) -> bool {
        let Field::Symbol(text) = self.properties[Property::ContentType as usize] else { return false };
        let media_type = text.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        media_type.starts_with("text/") || ["json", "xml"].iter().any(|end| media_type.ends_with(end))
    }

    pub fn encode(&self) -> Vec<u8> {
        let header = [
            Field::Bool(self.is_durable),
            self.priority.map_or(Field::Null, Field::UByte),
            self.ttl_ms.map_or(Field::Null, Field::UInt),
        ];
        let mut out = Field::Composite(code::HEADER, &header).to_vec();
        if !self.annotations.is_empty() {
            Field::Described(code::ANNOTATIONS, &Field::Map(&self.annotations)).write(&mut out);
        }
        Field::Composite(code::PROPERTIES, &self.properties).write(&mut out);
        if !self.application.is_empty() {
            let items: Vec<_> =
                self.application.iter().flat_map(|(name, value)| [Field::String(name), *value]).collect();
            Field::Described(code::APPLICATION, &Field::Map(&items)).write(&mut out);
        }
        Field::Described(if let Field::Binary(_) = self.body { code::DATA } else { code::VALUE }, &self.body)
            .write(&mut out);
        out
    }
}
