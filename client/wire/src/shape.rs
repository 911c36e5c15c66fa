//! The shape of a message is the list of its fields in each version. Bytes are validated against it before decoding.
//!
//! kafka-protocol allocates for a count before it reads the elements, so four hostile bytes could request hundreds of
//! gigabytes. The validation checks every count and length against the remaining bytes, allocates nothing, and rejects
//! trailing bytes.

mod walk;

#[cfg(test)]
mod tests;

pub use walk::{ELEMENTS_MAX, Problem, ShapeError, check, message_len, tagged_section_len};

/// The wire type of a field.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    /// One byte.
    Bool,
    /// One byte.
    Int8,
    /// Two bytes.
    Int16,
    /// Two bytes.
    Uint16,
    /// Four bytes.
    Int32,
    /// Four bytes.
    Uint32,
    /// Eight bytes.
    Int64,
    /// Eight bytes.
    Float64,
    /// Sixteen bytes.
    Uuid,
    /// Length-prefixed UTF-8.
    String,
    /// Length-prefixed bytes.
    Bytes,
    /// Length-prefixed record batches.
    Records,
    /// A sequence of fields.
    Struct(&'static [Field]),
    /// An array of structs with these fields.
    Array(&'static [Field]),
    /// A count and values of one primitive kind.
    List(&'static Kind),
}

/// One field of a message or of a struct in it, in wire order. Versions are the message's.
#[derive(Debug, Clone, Copy)]
pub struct Field {
    /// Kafka's name.
    pub name: &'static str,
    /// The wire type.
    pub kind: Kind,
    /// The first version that has the field.
    pub since: i16,
    /// The last version that has the field.
    pub until: i16,
    /// The first version in which the field may be null, or `i16::MAX` if there is none.
    pub nullable_since: i16,
    /// The tag, if this is a tagged field.
    pub tag: Option<u32>,
}

/// A field that every version has.
pub const fn field(name: &'static str, kind: Kind) -> Field {
    Field { name, kind, since: 0, until: i16::MAX, nullable_since: i16::MAX, tag: None }
}

impl Field {
    /// Sets the first version that has the field.
    pub const fn since(mut self, version: i16) -> Self {
        self.since = version;
        self
    }

    /// Sets the last version that has the field.
    pub const fn until(mut self, version: i16) -> Self {
        self.until = version;
        self
    }

    /// Sets the first version in which the field may be null.
    pub const fn nullable_since(mut self, version: i16) -> Self {
        self.nullable_since = version;
        self
    }

    /// Makes this a tagged field.
    pub const fn tagged(mut self, tag: u32) -> Self {
        self.tag = Some(tag);
        self
    }
}

/// A whole message.
#[derive(Debug, Clone, Copy)]
pub struct Shape {
    /// First version with compact lengths and tagged sections; `i16::MAX`: none.
    pub flexible_since: i16,
    /// The fields.
    pub fields: &'static [Field],
}
