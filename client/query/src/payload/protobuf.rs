//! Converts Protobuf to JSON. Unlike Protobuf's own mapping, fields keep their names, 64-bit integers stay numbers, and
//! a zero is written although it was not sent.

use prost_reflect::{DynamicMessage, FileDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value};
use tidemark_record::varint;

use super::{
    narrowed,
    values::{self, Decoded},
};
use crate::Type;

const DEPTH_MAX: usize = 8;
const FIELDS_MAX: usize = 1000;
const TIMESTAMP: &str = "google.protobuf.Timestamp";

pub(super) fn to_json(message: &MessageDescriptor, data: &[u8]) -> Result<Decoded, String> {
    let decoded = DynamicMessage::decode(message.clone(), values::bounded(data)?);
    let mut out = Decoded::default();
    write_message(&mut out, &decoded.map_err(|cause| format!("the data is no {}: {cause}", message.name()))?)?;
    out.lack = out.lack.or_else(|| narrowed::find(message, data));
    Ok(out)
}

/// Reads the numbers with which the serializers of registries name a message within its file.
pub(super) fn message_at(file: &FileDescriptor, indexes: &mut &[u8]) -> Option<MessageDescriptor> {
    let mut next = || usize::try_from(varint::read_i64(indexes)?).ok();
    match next()? {
        0 => file.messages().next(),
        count => {
            let outermost = file.messages().nth(next()?)?;
            (1..count).try_fold(outermost, |message, _| message.child_messages().nth(next()?))
        }
    }
}

/// Whether the type only wraps one value, which then stands for it.
fn is_wrapper(message: &MessageDescriptor) -> bool {
    matches!(
        message.parent_file_descriptor_proto().name(),
        "google/protobuf/wrappers.proto" | "google/protobuf/struct.proto"
    )
}

fn write_message(out: &mut Decoded, message: &DynamicMessage) -> Result<(), String> {
    let descriptor = message.descriptor();
    if let Some(unknown) = message.unknown_fields().next() {
        out.lack.get_or_insert_with(|| format!("the message {} has no field {}", descriptor.name(), unknown.number()));
    }
    let time = || {
        let (seconds, nanos) = (message.get_field_by_number(1)?.as_i64()?, message.get_field_by_number(2)?.as_i32()?);
        values::time(i128::from(seconds) * 1_000_000_000 + i128::from(nanos))
    };
    if descriptor.full_name() == TIMESTAMP
        && let Some(time) = time()
    {
        return out.write(&time);
    }
    let mut fields = descriptor.fields().filter(|field| !field.supports_presence() || message.has_field(field));
    if !is_wrapper(&descriptor) {
        return out.list(b"{}", fields, |out, field| {
            write(out.name(field.name())?, &message.get_field(&field), &field.kind())
        });
    }
    match fields.find(|field| field.name() != "null_value") {
        Some(only) => write(out, &message.get_field(&only), &only.kind()),
        None => out.write(&()),
    }
}

fn write(out: &mut Decoded, value: &Value, kind: &Kind) -> Result<(), String> {
    match value {
        Value::Bool(truth) => out.write(truth),
        Value::I32(number) => out.write(number),
        Value::I64(number) => out.write(number),
        Value::U32(number) => out.write(number),
        Value::U64(number) => out.write(number),
        Value::F32(number) => out.write(&values::float(*number)),
        Value::F64(number) => out.write(&values::double(*number)),
        Value::String(text) => out.write(text),
        Value::Bytes(bytes) => out.write(&values::bytes(bytes)),
        Value::EnumNumber(number) => match kind.as_enum().and_then(|known| known.get_value(*number)) {
            Some(known) => out.write(&known.name()),
            None => out.write(number),
        },
        Value::Message(message) => write_message(out, message),
        Value::List(items) => out.list(b"[]", items, |out, item| write(out, item, kind)),
        Value::Map(entries) => {
            let kind = kind.as_message().and_then(|entry| entry.get_field(2)).map_or(Kind::Bytes, |field| field.kind());
            let mut entries: Vec<_> = entries.iter().collect();
            entries.sort_unstable_by_key(|(key, _)| *key);
            out.list(b"{}", entries, |out, (key, item)| write(out.name(&name_of(key))?, item, &kind))
        }
    }
}

fn name_of(key: &MapKey) -> String {
    match key {
        MapKey::Bool(truth) => truth.to_string(),
        MapKey::I32(number) => number.to_string(),
        MapKey::I64(number) => number.to_string(),
        MapKey::U32(number) => number.to_string(),
        MapKey::U64(number) => number.to_string(),
        MapKey::String(text) => text.clone(),
    }
}

/// Collects the path and the type of each column, as [`AvroSchema::fields`](crate::AvroSchema::fields) returns them.
pub(super) fn collect_fields(message: &MessageDescriptor, path: &mut Vec<String>, all: &mut Vec<(Vec<String>, Type)>) {
    for field in message.fields() {
        path.push(field.name().to_owned());
        let result = match field.kind() {
            _ if all.len() >= FIELDS_MAX => None,
            _ if field.is_list() || field.is_map() => Some(Type::Any),
            Kind::Message(inner) if inner.full_name() == TIMESTAMP => Some(Type::Time),
            Kind::Message(inner) if is_wrapper(&inner) => Some(Type::Number),
            Kind::Message(inner) if inner == *message || path.len() == DEPTH_MAX || inner.fields().len() == 0 => {
                Some(Type::Any)
            }
            Kind::Message(inner) => {
                collect_fields(&inner, path, all);
                None
            }
            Kind::Bool => Some(Type::Boolean),
            Kind::Double | Kind::Float => Some(Type::Double),
            Kind::String | Kind::Bytes | Kind::Enum(_) => Some(Type::Text),
            _ => Some(Type::Integer),
        };
        all.extend(result.map(|result| (path.clone(), result)));
        path.pop();
    }
}
