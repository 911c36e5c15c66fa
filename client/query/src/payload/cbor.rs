//! Converts CBOR to JSON.

use ciborium::Value;

use super::values::{self, Decoded};

const DEPTH_MAX: usize = 100;
/// The tag of seconds since 1970.
const EPOCH_TIME: u64 = 1;
/// The tag of an exponent to the base ten with its mantissa.
const DECIMAL_FRACTION: u64 = 4;

pub(super) fn to_json(data: &[u8]) -> Result<Decoded, String> {
    let (mut rest, mut out) = (values::bounded(data)?, Decoded::default());
    match ciborium::de::from_reader_with_recursion_limit(&mut rest, DEPTH_MAX) {
        Ok(item) if rest.is_empty() => write(&mut out, &item).map(|()| out),
        _ => Err(format!("the data is not one item of CBOR with up to {DEPTH_MAX} levels")),
    }
}

fn write(out: &mut Decoded, item: &Value) -> Result<(), String> {
    match item {
        Value::Integer(number) => out.write(&i128::from(*number)),
        Value::Bytes(bytes) => out.write(&values::bytes(bytes)),
        Value::Float(number) => out.write(&values::double(*number)),
        Value::Array(items) => out.list(b"[]", items, write),
        Value::Map(members) => out.list(b"{}", members, |out, (key, item)| {
            let mut name = Decoded::default();
            write(&mut name, key)?;
            write(out.name(&crate::Value::from_json(&String::from_utf8_lossy(&name.json)).into_text())?, item)
        }),
        Value::Tag(tag, item) => match tagged(*tag, item) {
            Some(value) => out.write(&value),
            None => {
                // These are numbers of any size, fractions, and arrays of numbers as bytes.
                if matches!(tag, 1..=5 | 30 | 64..=87) {
                    out.lack.get_or_insert_with(|| format!("an item with the tag {tag} is given without the tag"));
                }
                write(out, item)
            }
        },
        other => out.write(other),
    }
}

fn tagged(tag: u64, item: &Value) -> Option<serde_json::Value> {
    match (tag, item) {
        (EPOCH_TIME, Value::Integer(seconds)) => values::time(i128::from(*seconds) * 1_000_000_000),
        (EPOCH_TIME, Value::Float(seconds)) => values::time_of_seconds(*seconds),
        (DECIMAL_FRACTION, Value::Array(parts)) => {
            let [Value::Integer(exponent), Value::Integer(mantissa)] = parts[..] else { return None };
            let digits = format!("{}e{}", i128::from(mantissa), i128::from(exponent));
            crate::Value::Digits(&digits).exact_double().map(Into::into)
        }
        _ => None,
    }
}
