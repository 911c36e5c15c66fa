//! A namespace: the topics whose names begin with one label and a dot. It has one owner, and limits.

use std::sync::Arc;

use tidemark_wire::tenancy::{DEAD_LETTER_PREFIX, Kind};

use super::{FieldReader, FieldWriter, Image, Topic};

/// The labels that Tidemark itself puts in front of topic names, or that have a meaning in its commands.
pub const RESERVED_NAMESPACES: &[&str] =
    &["all", "core", "dlq", "hono", "mqtt", "service", "tidemark", "to", "unmirrored"];

/// The limits of a namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Namespace {
    /// The most partitions, without that of the mirror's state.
    pub partitions_max: i32,
    /// The most bytes that these partitions may have on one broker.
    pub bytes_max: i64,
    /// Whether a tenant owns it. Otherwise an edge does.
    pub is_of_tenant: bool,
}

impl Default for Namespace {
    fn default() -> Self {
        Self { partitions_max: 100, bytes_max: 100_000_000_000, is_of_tenant: false }
    }
}

impl Namespace {
    /// Returns the kind of the owner, which is also the command that changes the limits.
    pub fn owner(&self) -> &'static str {
        if self.is_of_tenant { "tenant" } else { "edge" }
    }

    pub(super) fn write(namespace: Option<Self>, out: &mut FieldWriter) {
        out.byte(namespace.map_or(0, |own| 1 + u8::from(own.is_of_tenant)));
        if let Some(own) = namespace {
            out.int(own.partitions_max);
            out.long(own.bytes_max);
        }
    }

    /// The outer `None` means that the input is malformed.
    pub(super) fn read(body: &mut FieldReader) -> Option<Option<Self>> {
        match body.byte()? {
            0 => Some(None),
            kind @ (1 | 2) => {
                Some(Some(Self { partitions_max: body.int()?, bytes_max: body.long()?, is_of_tenant: kind == 2 }))
            }
            _ => None,
        }
    }
}

impl Image {
    /// Finds the namespace of a topic, and returns it with its prefix, which ends with the dot. A tenant's namespace
    /// includes its topics for dead letters.
    pub fn namespace_of<'a>(&self, topic: &'a str) -> Option<(&'a str, Namespace)> {
        let of_tenant =
            topic.strip_prefix(DEAD_LETTER_PREFIX).filter(|_| self.tenants().owner_of_topic(topic).is_some());
        let name = of_tenant.unwrap_or(topic);
        let dot = name.find('.')?;
        Some((&name[..=dot], self.namespace(&name[..dot])?))
    }

    /// Returns the topics of the namespace with this prefix.
    #[doc(hidden)]
    pub fn topics_of_namespace<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<Topic>> {
        let parts = self.tenants().get(prefix.trim_end_matches('.')).into_iter().flat_map(|tenant| &tenant.parts);
        let others = parts.filter(move |part| part.kind == Kind::Topic && part.is_prefix && part.name != prefix);
        self.topics_under(prefix).chain(others.flat_map(|part| self.topics_under(&part.name)))
    }
}
