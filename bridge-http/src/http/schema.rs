//! Short constructors for the JSON Schemas in the route table.

use serde_json::{Map, Value, json};

/// Any JSON value.
pub(crate) fn any() -> Value {
    json!({})
}

pub(crate) fn string() -> Value {
    json!({"type": "string"})
}

/// A body of arbitrary bytes.
pub(crate) fn bytes() -> Value {
    json!({"type": "string", "format": "binary"})
}

pub(crate) fn boolean() -> Value {
    json!({"type": "boolean"})
}

pub(crate) fn integer() -> Value {
    json!({"type": "integer"})
}

/// An integer that is not negative.
pub(crate) fn unsigned() -> Value {
    json!({"type": "integer", "minimum": 0})
}

/// One of the given strings.
pub(crate) fn one_of(values: &[&str]) -> Value {
    json!({"type": "string", "enum": values})
}

/// A value that matches `schema`, or null.
pub(crate) fn nullable(mut schema: Value) -> Value {
    schema["type"] = json!([schema["type"], "null"]);
    schema
}

pub(crate) fn array(items: Value) -> Value {
    let mut schema = json!({"type": "array"});
    schema["items"] = items;
    schema
}

/// An object. A member is required unless its name ends in `?`.
pub(crate) fn object(members: &[(&str, Value)]) -> Value {
    let required: Vec<_> = members.iter().map(|(name, _)| *name).filter(|name| !name.ends_with('?')).collect();
    let properties: Map<_, _> =
        members.iter().map(|(name, schema)| (name.trim_end_matches('?').to_owned(), schema.clone())).collect();
    json!({"type": "object", "properties": properties, "required": required})
}
