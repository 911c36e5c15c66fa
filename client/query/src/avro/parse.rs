//! Reads the JSON of Avro schemas (specification 1.12) into a table of types. Data is read with its writer's schema, so
//! defaults and aliases do not matter.

use serde_json::Value;

/// The most named types in a schema with its references.
const NAMES_MAX: usize = 10_000;

/// A type. It refers to others by their place in the table, because a record may contain itself.
#[derive(Debug)]
pub(super) enum Node {
    Null,
    Boolean,
    Int(Option<Logical>),
    Long(Option<Logical>),
    Float,
    Double,
    String,
    /// `fixed` has a size, and `bytes` has none.
    Bytes(Option<usize>, Option<Logical>),
    Enum(Vec<String>),
    Array(usize),
    Map(usize),
    Union(Vec<usize>),
    Record(Vec<(String, usize)>),
}

/// A logical type. Those of times have the nanoseconds of their unit.
#[derive(Debug, Clone, Copy)]
pub(super) enum Logical {
    Date,
    TimeOfDay(i32),
    Timestamp(i32),
    LocalTimestamp(i32),
    Decimal { scale: i64 },
    BigDecimal,
    Uuid,
    Duration,
}

/// The types of a schema and of its references.
#[derive(Debug, Default)]
pub(super) struct Parser {
    nodes: Vec<Node>,
    /// The full names in sorted order, each with its place. A name that is not defined yet has [`Node::Null`].
    names: Vec<(String, usize)>,
}

impl Parser {
    /// Adds a schema, and returns the place of its root.
    pub fn add(&mut self, text: &str) -> Result<usize, String> {
        // serde_json limits the depth.
        self.node(&serde_json::from_str(text).map_err(|cause| cause.to_string())?, "")
    }

    /// Checks that each name that is used has a definition.
    pub fn finish(self) -> Result<Vec<Node>, String> {
        match self.names.iter().find(|(_, place)| matches!(self.nodes[*place], Node::Null)) {
            Some((name, _)) => Err(format!("the type {name} is not defined")),
            None => Ok(self.nodes),
        }
    }

    fn node(&mut self, schema: &Value, namespace: &str) -> Result<usize, String> {
        let kind = if schema.is_object() { &schema["type"] } else { schema };
        let node = match kind {
            Value::Object(_) => return self.node(kind, namespace),
            Value::Array(variants) => {
                Node::Union(variants.iter().map(|one| self.node(one, namespace)).collect::<Result<_, _>>()?)
            }
            _ => match kind.as_str().ok_or("a type is missing")? {
                "null" => Node::Null,
                "boolean" => Node::Boolean,
                "int" => Node::Int(logical(schema)),
                "long" => Node::Long(logical(schema)),
                "float" => Node::Float,
                "double" => Node::Double,
                "string" => Node::String,
                "bytes" => Node::Bytes(None, logical(schema)),
                "array" if schema.is_object() => Node::Array(self.node(&schema["items"], namespace)?),
                "map" if schema.is_object() => Node::Map(self.node(&schema["values"], namespace)?),
                kind @ ("record" | "error" | "enum" | "fixed") if schema.is_object() => {
                    return self.define(kind, schema, namespace);
                }
                // As in Java, a type without a namespace can be named from inside one.
                name if self.find(&full_name(name, namespace)).is_err() && self.find(name).is_ok() => {
                    return self.place(name);
                }
                name => return self.place(&full_name(name, namespace)),
            },
        };
        self.nodes.push(node);
        Ok(self.nodes.len() - 1)
    }

    fn define(&mut self, kind: &str, schema: &Value, namespace: &str) -> Result<usize, String> {
        let name = full_name(text(&schema["name"])?, schema["namespace"].as_str().unwrap_or(namespace));
        let (place, namespace) = (self.place(&name)?, name.rsplit_once('.').map_or("", |(namespace, _)| namespace));
        let list = |member: &str| schema[member].as_array().ok_or_else(|| format!("{name} has no {member}"));
        self.nodes[place] = match kind {
            "fixed" => Node::Bytes(
                Some(schema["size"].as_u64().ok_or_else(|| format!("{name} has no size"))? as usize),
                logical(schema),
            ),
            "enum" => Node::Enum(
                list("symbols")?.iter().map(|symbol| text(symbol).map(str::to_owned)).collect::<Result<_, _>>()?,
            ),
            _ => {
                let mut fields = Vec::new();
                for field in list("fields")? {
                    fields.push((text(&field["name"])?.to_owned(), self.node(&field["type"], namespace)?));
                }
                Node::Record(fields)
            }
        };
        Ok(place)
    }

    fn find(&self, name: &str) -> Result<usize, usize> {
        self.names.binary_search_by(|(known, _)| known.as_str().cmp(name))
    }

    /// Returns the place of a named type, which may be defined later.
    fn place(&mut self, name: &str) -> Result<usize, String> {
        match self.find(name) {
            Ok(found) => Ok(self.names[found].1),
            Err(_) if self.names.len() >= NAMES_MAX || name.len() > 1000 => {
                Err("it has over 10,000 names, or one of over 1,000 bytes".to_owned())
            }
            Err(at) => {
                self.names.insert(at, (name.to_owned(), self.nodes.len()));
                self.nodes.push(Node::Null);
                Ok(self.nodes.len() - 1)
            }
        }
    }
}

fn text(name: &Value) -> Result<&str, &'static str> {
    name.as_str().filter(|name| !name.is_empty()).ok_or("a name is missing")
}

fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.trim_start_matches('.').to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

/// A logical type that is unknown or does not fit is ignored, as the specification asks.
fn logical(schema: &Value) -> Option<Logical> {
    let (name, scale) = (schema["logicalType"].as_str()?, schema["scale"].as_i64().unwrap_or(0));
    let unit = |prefix| {
        [("millis", 1_000_000), ("micros", 1000), ("nanos", 1)]
            .into_iter()
            .find(|(unit, _)| name.strip_prefix(prefix) == Some(unit))
            .map(|(_, nanos)| nanos)
    };
    Some(match (schema["type"].as_str()?, name, schema["size"].as_u64()) {
        ("int", "date", _) => Logical::Date,
        ("int", "time-millis", _) | ("long", "time-micros", _) => Logical::TimeOfDay(unit("time-")?),
        ("long", ..) => {
            unit("timestamp-").map(Logical::Timestamp).or(unit("local-timestamp-").map(Logical::LocalTimestamp))?
        }
        ("bytes" | "fixed", "decimal", _) if (0..=schema["precision"].as_i64()?).contains(&scale) => {
            Logical::Decimal { scale }
        }
        ("bytes", "big-decimal", _) => Logical::BigDecimal,
        ("bytes", "uuid", _) | ("fixed", "uuid", Some(16)) => Logical::Uuid,
        ("fixed", "duration", Some(12)) => Logical::Duration,
        _ => return None,
    })
}
