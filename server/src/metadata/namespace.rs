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
}

impl Default for Namespace {
    fn default() -> Self {
        Self { partitions_max: 100, bytes_max: 100_000_000_000 }
    }
}

impl Namespace {
    pub(super) fn write(&self, out: &mut FieldWriter) {
        out.int(self.partitions_max);
        out.long(self.bytes_max);
    }

    pub(super) fn read(body: &mut FieldReader) -> Option<Self> {
        Some(Self { partitions_max: body.int()?, bytes_max: body.long()? })
    }
}
