//! A namespace: the topics whose names begin with one label and a dot. It has one owner, and limits.

use super::{FieldReader, FieldWriter};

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
