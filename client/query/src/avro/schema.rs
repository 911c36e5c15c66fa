//! One registered schema: the JSON of its data, and the types of its fields.

use super::{
    datum,
    parse::{Logical, Node, Parser},
};
use crate::Type;

/// Records are followed this deep, and for this many fields, because they may contain themselves.
const DEPTH_MAX: usize = 8;
const FIELDS_MAX: usize = 1000;

/// A schema from a registry, or the types of a payload in another format than Avro.
#[derive(Debug)]
pub struct AvroSchema {
    /// `None` for a JSON Schema, whose data is JSON already.
    root: Option<usize>,
    nodes: Vec<Node>,
    /// The messages of a Protobuf schema, among which each record chooses.
    pub(crate) proto_file: Option<prost_reflect::FileDescriptor>,
    /// The fields of one such message.
    pub(crate) stated: Vec<(Vec<String>, Type)>,
}

impl AvroSchema {
    pub(crate) fn of_json() -> Self {
        Self { root: None, nodes: Vec::new(), proto_file: None, stated: Vec::new() }
    }

    /// `read` returns an import. The error is as for [`Self::parse`].
    pub(super) fn of_protobuf(text: &str, read: &mut dyn FnMut(&str) -> Option<String>) -> Result<Self, String> {
        let file = crate::payload::compile(text, read).map_err(|cause| format!("is not valid Protobuf: {cause}"))?;
        Ok(Self { proto_file: Some(file), ..Self::of_json() })
    }

    /// Parses a schema. The `references` define further names.
    ///
    /// # Errors
    /// A schema is invalid. The text continues a sentence about it.
    pub fn parse(text: &str, references: &[&str]) -> Result<Self, String> {
        let (mut parser, invalid) = (Parser::default(), |cause: String| format!("is not valid Avro: {cause:.200}"));
        references.iter().rev().try_for_each(|text| parser.add(text).map(drop)).map_err(invalid)?;
        Ok(Self {
            root: Some(parser.add(text).map_err(invalid)?),
            nodes: parser.finish().map_err(invalid)?,
            ..Self::of_json()
        })
    }

    /// Converts a datum.
    ///
    /// # Errors
    /// The data does not fit the schema.
    pub fn to_json(&self, data: &[u8]) -> Result<Vec<u8>, String> {
        self.root.map_or_else(|| Ok(data.to_vec()), |root| Ok(datum::to_json(&self.nodes, root, data)?))
    }

    /// Returns the path and the type of each field that is not a record, in their order. [`Type::Any`] stands for an array
    /// or a map, and [`Type::Number`] for a type that only the data can tell.
    pub fn fields(&self) -> Vec<(Vec<String>, Type)> {
        let mut fields = self.stated.clone();
        self.root.iter().for_each(|root| self.collect(*root, &mut Vec::new(), &mut fields));
        fields
    }

    fn collect(&self, node: usize, path: &mut Vec<String>, fields: &mut Vec<(Vec<String>, Type)>) {
        let is_null = |node: usize| matches!(self.nodes[node], Node::Null);
        let result = match &self.nodes[node] {
            _ if fields.len() >= FIELDS_MAX => return,
            Node::Record(members) if path.len() < DEPTH_MAX && !members.is_empty() => {
                for (name, member) in members {
                    path.push(name.clone());
                    self.collect(*member, path, fields);
                    path.pop();
                }
                return;
            }
            Node::Union(variants) => match variants[..] {
                [only] => return self.collect(only, path, fields),
                [null, only] | [only, null] if is_null(null) => return self.collect(only, path, fields),
                // A topic with several kinds of events has the fields of them all.
                _ if path.is_empty() => {
                    variants.iter().for_each(|variant| self.collect(*variant, path, fields));
                    return fields.retain(|(path, _)| !path.is_empty());
                }
                _ => Type::Number,
            },
            Node::Boolean => Type::Boolean,
            Node::Int(None) | Node::Long(None) => Type::Integer,
            Node::Float | Node::Double => Type::Double,
            Node::Bytes(_, Some(Logical::Decimal { .. } | Logical::BigDecimal)) => Type::Number,
            // Not all readers of Parquet know nanoseconds, so those stay text unless they are cast.
            Node::Long(Some(Logical::Timestamp(1000..))) => Type::Time,
            Node::Array(_) | Node::Map(_) | Node::Record(_) | Node::Bytes(_, Some(Logical::Duration)) | Node::Null => {
                Type::Any
            }
            _ => Type::Text,
        };
        fields.push((path.clone(), result));
    }
}
