//! How a record names its schemas, and how a registry does.

use serde_json::Value;
use tidemark_client::Record;

/// The key or the value of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Side {
    Key,
    Value,
}

impl Side {
    pub fn header(self) -> &'static str {
        if self == Self::Key { "__key_schema_id" } else { "__value_schema_id" }
    }

    /// Returns the subject under which serializers register the schemas of a topic.
    pub(crate) fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", if self == Self::Key { "key" } else { "value" })
    }

    /// Returns what follows the name of the schema, if that is in a header. Protobuf names its message there.
    pub fn rest_of_header(self, record: &Record) -> Option<&[u8]> {
        match record.headers.iter().rfind(|header| header.name == self.header())?.value.as_deref()? {
            [0, rest @ ..] => rest.get(4..),
            [1, rest @ ..] => rest.get(16..),
            _ => None,
        }
    }

    /// Returns the name of the schema and the data, if this side looks like Avro.
    pub(crate) fn split(self, record: &Record) -> Option<(Wanted, &[u8])> {
        let bytes = if self == Self::Key { &record.key } else { &record.value }.as_deref()?;
        let header = record.headers.iter().rfind(|header| header.name == self.header());
        let id = |bytes: &[u8; 4]| Wanted::Id(u32::from_be_bytes(*bytes).into());
        match (header.and_then(|header| header.value.as_deref()), bytes) {
            (Some([0, rest @ ..]), _) => Some((id(rest.first_chunk()?), bytes)),
            (Some([1, rest @ ..]), _) => Some((Wanted::Guid(u128::from_be_bytes(*rest.first_chunk()?)), bytes)),
            (_, [0, rest @ ..]) => rest.split_first_chunk().map(|(first, data)| (id(first), data)),
            _ => None,
        }
    }
}

/// A way to name a schema.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Wanted {
    /// Each of Confluent's contexts gives out its own ids.
    Id(u64),
    Guid(u128),
    /// A subject with its context, and a version.
    Version(String, i64),
}

impl Wanted {
    /// Reads an entry or a reference. A subject that names no context is in `context`.
    pub fn version_of(entry: &Value, context: &str) -> Option<Self> {
        let subject = entry["subject"].as_str()?;
        let (context, name) = if subject.starts_with(":.") { split_subject(subject) } else { (context, subject) };
        let subject = if context.is_empty() { name.to_owned() } else { format!(":.{context}:{name}") };
        Some(Self::Version(subject, entry["version"].as_i64()?))
    }

    /// Whether a registry may yet give out this id. Other binary data often begins with a zero byte too.
    pub fn is_plausible(&self) -> bool {
        !matches!(self, Self::Id(0 | 0x0100_0000..))
    }
}

impl std::fmt::Display for Wanted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Guid(guid) => uuid::Uuid::from_u128(*guid).fmt(f),
            Self::Version(subject, version) => write!(f, "{subject}/{version}"),
        }
    }
}

/// Splits `:.CONTEXT:NAME`. The default context is empty.
pub(super) fn split_subject(subject: &str) -> (&str, &str) {
    subject.strip_prefix(":.").and_then(|rest| rest.split_once(':')).unwrap_or(("", subject))
}
