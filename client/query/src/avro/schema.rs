//! One registered schema: the JSON of its data, and the types of its fields.

use std::collections::HashMap;

use apache_avro::{
    Schema,
    reader::datum::GenericDatumReader,
    schema::{Name, ResolvedSchema},
    types::Value as Avro,
    util::max_allocation_bytes,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use jiff::{SignedDuration, Timestamp, civil, tz::TimeZone};
use num_bigint::BigInt;

use crate::{Type, Value, json};

/// The memory for one decoded datum.
const DATUM_BYTES_MAX: usize = 16 << 20;
/// Printing a decimal takes quadratic time.
const DECIMAL_BITS_MAX: u64 = 4096;
/// Records are followed this deep, and for this many fields, because they may contain themselves.
const DEPTH_MAX: usize = 8;
const FIELDS_MAX: usize = 1000;

/// A schema from a registry.
#[derive(Debug)]
pub struct AvroSchema {
    /// `None` for a JSON Schema, whose data is JSON already.
    root: Option<Schema>,
    references: Vec<Schema>,
    names: HashMap<Name, Schema>,
}

impl AvroSchema {
    pub(super) fn of_json() -> Self {
        Self { root: None, references: Vec::new(), names: HashMap::new() }
    }

    /// Parses a schema. Each of the `references` may refer to later ones.
    ///
    /// # Errors
    /// A schema is invalid. The text continues a sentence about it.
    pub fn parse(text: &str, references: &[&str]) -> Result<Self, String> {
        max_allocation_bytes(DATUM_BYTES_MAX);
        let invalid = |cause: apache_avro::Error| format!("is not valid Avro: {:.200}", cause.to_string());
        let (root, references) = Schema::parse_str_with_list(text, references.iter().rev()).map_err(invalid)?;
        let resolved =
            ResolvedSchema::new_with_schemata(references.iter().chain([&root]).collect()).map_err(invalid)?;
        let names = resolved.get_names().iter().map(|(name, schema)| (name.clone(), (*schema).clone())).collect();
        Ok(Self { root: Some(root), references, names })
    }

    /// Converts a datum.
    ///
    /// # Errors
    /// The data does not fit the schema.
    pub fn to_json(&self, mut data: &[u8]) -> Result<Vec<u8>, String> {
        let Some(root) = &self.root else { return Ok(data.to_vec()) };
        let (mut out, all) = (Vec::with_capacity(4 * data.len()), self.references.iter().chain([root]).collect());
        let reader = GenericDatumReader::builder(root).writer_schemata(all).and_then(|builder| builder.build());
        let datum = reader.and_then(|reader| reader.read_value(&mut data));
        let datum = datum.map_err(|cause| format!("the data does not fit its schema: {:.200}", cause.to_string()))?;
        if !data.is_empty() {
            return Err("the data is longer than its schema says".to_owned());
        }
        self.write(&mut out, root, datum).map(|()| out).ok_or_else(|| "a time or a decimal is out of range".to_owned())
    }

    /// Returns the path and the type of each field that is not a record, in their order. [`Type::Any`] stands for an array
    /// or a map, and [`Type::Number`] for a type that only the data can tell.
    pub fn fields(&self) -> Vec<(Vec<String>, Type)> {
        let mut fields = Vec::new();
        self.root.iter().for_each(|root| self.collect(root, &mut Vec::new(), &mut fields));
        fields
    }

    fn collect(&self, schema: &Schema, path: &mut Vec<String>, fields: &mut Vec<(Vec<String>, Type)>) {
        let result = match self.resolve(schema) {
            _ if fields.len() >= FIELDS_MAX => return,
            Schema::Record(record) if path.len() < DEPTH_MAX && !record.fields.is_empty() => {
                for field in &record.fields {
                    path.push(field.name.clone());
                    self.collect(&field.schema, path, fields);
                    path.pop();
                }
                return;
            }
            Schema::Union(union) => match union.variants() {
                [only] | [Schema::Null, only] | [only, Schema::Null] => return self.collect(only, path, fields),
                _ => Type::Number,
            },
            Schema::Boolean => Type::Boolean,
            Schema::Int | Schema::Long => Type::Integer,
            Schema::Float | Schema::Double => Type::Double,
            Schema::Decimal(_) | Schema::BigDecimal => Type::Number,
            Schema::TimestampMillis | Schema::TimestampMicros => Type::Time,
            Schema::Array(_) | Schema::Map(_) | Schema::Record(_) | Schema::Duration(_) | Schema::Null => Type::Any,
            _ => Type::Text,
        };
        fields.push((path.clone(), result));
    }

    fn resolve<'s>(&'s self, schema: &'s Schema) -> &'s Schema {
        if let Schema::Ref { name } = schema { self.names.get(name).unwrap_or(schema) } else { schema }
    }

    fn write(&self, out: &mut Vec<u8>, schema: &Schema, datum: Avro) -> Option<()> {
        match (self.resolve(schema), datum) {
            (Schema::Union(union), Avro::Union(index, inner)) => {
                self.write(out, union.variants().get(index as usize)?, *inner)
            }
            (Schema::Record(record), Avro::Record(fields)) => {
                let members = fields.into_iter().zip(&record.fields);
                self.write_all(out, *b"{}", members.map(|((name, value), field)| (Some(name), &field.schema, value)))
            }
            (Schema::Map(map), Avro::Map(entries)) => {
                let mut entries: Vec<_> = entries.into_iter().collect();
                entries.sort_unstable_by(|one, other| one.0.cmp(&other.0));
                self.write_all(out, *b"{}", entries.into_iter().map(|(name, value)| (Some(name), &*map.types, value)))
            }
            (Schema::Array(array), Avro::Array(items)) => {
                self.write_all(out, *b"[]", items.into_iter().map(|value| (None, &*array.items, value)))
            }
            (Schema::Decimal(decimal), Avro::Decimal(digits)) => {
                let digits = Some(BigInt::from(digits)).filter(|digits| digits.bits() <= DECIMAL_BITS_MAX)?;
                write_simple(out, Avro::BigDecimal(format!("{digits}e-{}", decimal.scale).parse().ok()?))
            }
            (_, simple) => write_simple(out, simple),
        }
    }

    fn write_all<'s>(
        &self,
        out: &mut Vec<u8>,
        [open, close]: [u8; 2],
        items: impl Iterator<Item = (Option<String>, &'s Schema, Avro)>,
    ) -> Option<()> {
        out.push(open);
        for (index, (name, schema, value)) in items.enumerate() {
            out.extend((index > 0).then_some(b','));
            if let Some(name) = name {
                json::write_text(out, &name);
                out.push(b':');
            }
            self.write(out, schema, value)?;
        }
        out.push(close);
        Some(())
    }
}

/// Writes times and dates as RFC 3339 text, bytes as Base64, and numbers that JSON lacks as text.
fn write_simple(out: &mut Vec<u8>, datum: Avro) -> Option<()> {
    let at = |count: i64, unit: fn(i64) -> SignedDuration| Timestamp::from_duration(unit(count)).ok();
    let local = |count, unit| Some(at(count, unit)?.to_zoned(TimeZone::UTC).datetime());
    let of_day = |count: i64, unit: fn(i64) -> SignedDuration| civil::Time::MIN.checked_add(unit(count)).ok();
    let text = |text: String| Value::Text(text.into());
    let (ms, us, ns) = (SignedDuration::from_millis, SignedDuration::from_micros, SignedDuration::from_nanos);
    let value = match datum {
        Avro::Null => Value::Null,
        Avro::Boolean(truth) => Value::Boolean(truth),
        Avro::Int(number) => Value::Integer(number.into()),
        Avro::Long(number) => Value::Integer(number),
        // The float 0.1 must not become 0.10000000149011612.
        Avro::Float(number) => return write_simple(out, Avro::Double(number.to_string().parse().ok()?)),
        Avro::Double(number) if number.is_finite() => Value::Double(number),
        Avro::Double(number) => text(number.to_string()),
        Avro::String(string) | Avro::Enum(_, string) => text(string),
        Avro::Bytes(bytes) | Avro::Fixed(_, bytes) => text(STANDARD.encode(bytes)),
        Avro::Uuid(id) => text(id.to_string()),
        Avro::BigDecimal(number) => {
            let (digits, scale) = number.as_bigint_and_scale();
            let is_printable = digits.bits() <= DECIMAL_BITS_MAX && scale.unsigned_abs() <= DECIMAL_BITS_MAX;
            Value::Json(is_printable.then(|| number.to_plain_string())?.into())
        }
        Avro::TimestampMillis(count) => at(count, ms).map_or(Value::Integer(count), Value::Time),
        Avro::TimestampMicros(count) => at(count, us).map_or(Value::Integer(count), Value::Time),
        Avro::TimestampNanos(count) => Value::Time(at(count, ns)?),
        Avro::LocalTimestampMillis(count) => text(local(count, ms)?.to_string()),
        Avro::LocalTimestampMicros(count) => text(local(count, us)?.to_string()),
        Avro::LocalTimestampNanos(count) => text(local(count, ns)?.to_string()),
        Avro::Date(days) => text(
            civil::date(1970, 1, 1).checked_add(SignedDuration::from_hours(24 * i64::from(days))).ok()?.to_string(),
        ),
        Avro::TimeMillis(count) => text(of_day(count.into(), ms)?.to_string()),
        Avro::TimeMicros(count) => text(of_day(count, us)?.to_string()),
        Avro::Duration(span) => {
            let [months, days, millis] = [u32::from(span.months()), span.days().into(), span.millis().into()];
            Value::Json(format!(r#"{{"months":{months},"days":{days},"milliseconds":{millis}}}"#).into())
        }
        Avro::Union(..) | Avro::Array(_) | Avro::Map(_) | Avro::Record(_) | Avro::Decimal(_) => return None,
    };
    value.write_json(out);
    Some(())
}
