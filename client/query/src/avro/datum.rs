//! Converts Avro's binary encoding to JSON in one pass. Times and dates become RFC 3339 text, bytes become Base64, and
//! numbers that JSON lacks become text.

use base64::{Engine, engine::general_purpose::STANDARD};
use jiff::{SignedDuration, civil};
use num_bigint::{BigInt, Sign};
use tidemark_record::{FieldReader, varint};

use super::parse::{Logical, Node};
use crate::{Value, json, time::Written};

/// The size of the JSON. It also bounds the work, because an array of nulls needs no input.
const JSON_BYTES_MAX: usize = 16 << 20;
const DEPTH_MAX: usize = 128;
/// Printing a decimal takes quadratic time.
const DECIMAL_BITS_MAX: u64 = 4096;

const UNFIT: &str = "the data does not fit its schema";
const TOO_LARGE: &str = "the data is nested over 128 levels deep, or has over 16 MiB as JSON";
const OUT_OF_RANGE: &str = "a time or a decimal is out of range";

/// Converts one datum of the type at `root`.
pub(super) fn to_json(nodes: &[Node], root: usize, data: &[u8]) -> Result<Vec<u8>, &'static str> {
    let mut datum = Datum { nodes, rest: data, out: Vec::with_capacity(JSON_BYTES_MAX.min(4 * data.len())) };
    datum.convert(root, 0)?;
    if datum.rest.is_empty() { Ok(datum.out) } else { Err("the data is longer than its schema says") }
}

struct Datum<'a> {
    nodes: &'a [Node],
    rest: &'a [u8],
    out: Vec<u8>,
}

impl<'a> Datum<'a> {
    fn long(&mut self) -> Result<i64, &'static str> {
        varint::read_i64(&mut self.rest).ok_or(UNFIT)
    }

    fn bytes(&mut self, size: Option<usize>) -> Result<&'a [u8], &'static str> {
        take(&mut self.rest, size).ok_or(UNFIT)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], &'static str> {
        self.bytes(Some(N))?.try_into().or(Err(UNFIT))
    }

    fn string(&mut self) -> Result<&'a str, &'static str> {
        str::from_utf8(self.bytes(None)?).or(Err(UNFIT))
    }

    fn choose<T>(&mut self, choices: &'a [T]) -> Result<&'a T, &'static str> {
        usize::try_from(self.long()?).ok().and_then(|index| choices.get(index)).ok_or(UNFIT)
    }

    fn convert(&mut self, node: usize, depth: usize) -> Result<(), &'static str> {
        if depth > DEPTH_MAX || self.out.len() > JSON_BYTES_MAX {
            return Err(TOO_LARGE);
        }
        let double = |number: f64| if number.is_finite() { Value::Double(number) } else { text(&number) };
        let value = match &self.nodes[node] {
            Node::Null => Value::Null,
            Node::Boolean => Value::Boolean(*[false, true].get(usize::from(self.array::<1>()?[0])).ok_or(UNFIT)?),
            Node::Int(logical) => {
                of_number(i32::try_from(self.long()?).or(Err(UNFIT))?.into(), *logical).ok_or(OUT_OF_RANGE)?
            }
            Node::Long(logical) => of_number(self.long()?, *logical).ok_or(OUT_OF_RANGE)?,
            // The float 0.1 must not become 0.10000000149011612.
            Node::Float => double(f32::from_le_bytes(self.array()?).to_string().parse().or(Err(UNFIT))?),
            Node::Double => double(f64::from_le_bytes(self.array()?)),
            Node::String => Value::Text(self.string()?.into()),
            Node::Bytes(size, logical) => of_bytes(self.bytes(*size)?, *logical).ok_or(OUT_OF_RANGE)?,
            Node::Enum(symbols) => Value::Text(self.choose(symbols)?.as_str().into()),
            Node::Union(variants) => {
                return self.choose(variants).and_then(|variant| self.convert(*variant, depth + 1));
            }
            Node::Array(items) => return self.blocks(*items, false, depth).map(drop),
            Node::Map(values) => return self.map(*values, depth),
            Node::Record(fields) => {
                self.out.push(b'{');
                fields.iter().try_for_each(|(name, field)| self.member(Some(name), *field, depth))?;
                self.close(b'}');
                return Ok(());
            }
        };
        value.write_json(&mut self.out);
        Ok(())
    }

    /// Writes a value with its name and a comma.
    fn member(&mut self, name: Option<&str>, node: usize, depth: usize) -> Result<(), &'static str> {
        if let Some(name) = name {
            json::write_text(&mut self.out, name);
            self.out.push(b':');
        }
        self.convert(node, depth + 1).map(|()| self.out.push(b','))
    }

    fn close(&mut self, bracket: u8) {
        self.out.pop_if(|last| *last == b',');
        self.out.push(bracket);
    }

    /// Writes the items of an array or a map. Returns each key with the start and the end of its member.
    fn blocks(&mut self, items: usize, has_keys: bool, depth: usize) -> Result<Vec<(&'a str, u32, u32)>, &'static str> {
        let mut members = Vec::new();
        self.out.push(b'[');
        while let Some(count) = Some(self.long()?).filter(|count| *count != 0) {
            // A negative count is followed by the block's size.
            if count < 0 {
                self.long()?;
            }
            for remaining in (0..count.unsigned_abs()).rev() {
                let (unread, start) = (self.rest.len(), self.out.len());
                let key = has_keys.then(|| self.string()).transpose()?;
                self.member(key, items, depth)?;
                members.extend(key.map(|key| (key, start as u32, self.out.len() as u32 - 1)));
                // An item that needs no input, such as a null, is the same every time.
                if self.rest.len() == unread {
                    self.repeat(start, remaining)?;
                    break;
                }
            }
        }
        self.close(b']');
        Ok(members)
    }

    /// Repeats the output from `start` on, or refuses at once if the copies would not fit.
    fn repeat(&mut self, start: usize, times: u64) -> Result<(), &'static str> {
        let item = &self.out[start..];
        let room = JSON_BYTES_MAX.saturating_sub(start) / item.len();
        let times = usize::try_from(times).ok().filter(|times| *times <= room).ok_or(TOO_LARGE)?;
        let copies = item.repeat(times);
        self.out.extend_from_slice(&copies);
        Ok(())
    }

    /// Writes a map with sorted keys. The last value of a key counts.
    fn map(&mut self, values: usize, depth: usize) -> Result<(), &'static str> {
        let start = self.out.len();
        let mut members = self.blocks(values, true, depth)?;
        members.sort_unstable();
        let unsorted = self.out.split_off(start);
        self.out.push(b'{');
        for (_, from, to) in members.chunk_by(|one, next| one.0 == next.0).filter_map(<[_]>::last) {
            self.out.extend_from_slice(&unsorted[*from as usize - start..*to as usize - start]);
            self.out.push(b',');
        }
        self.close(b'}');
        Ok(())
    }
}

/// Takes bytes of a fixed size, or with their length in front.
fn take<'a>(rest: &mut &'a [u8], size: Option<usize>) -> Option<&'a [u8]> {
    let len = size.or_else(|| varint::read_i64(rest)?.try_into().ok())?;
    rest.split_off(..len)
}

fn text(value: &dyn ToString) -> Value<'static> {
    Value::Text(value.to_string().into())
}

fn of_number(count: i64, logical: Option<Logical>) -> Option<Value<'static>> {
    let span = |unit_nanos: i32| SignedDuration::from_nanos(count).checked_mul(unit_nanos);
    let at = |unit_nanos: i32| i128::from(count) * i128::from(unit_nanos);
    Some(match logical {
        Some(Logical::Date) => text(&civil::date(1970, 1, 1).checked_add(SignedDuration::from_hours(24 * count)).ok()?),
        Some(Logical::TimeOfDay(unit)) => text(&civil::Time::MIN.checked_add(span(unit)?).ok()?),
        Some(Logical::Timestamp(unit)) => Value::from_nanoseconds(at(unit)).unwrap_or(Value::Integer(count)),
        Some(Logical::LocalTimestamp(unit)) => text(&Written::from_nanoseconds(at(unit))?.local),
        _ => Value::Integer(count),
    })
}

fn of_bytes(mut bytes: &[u8], logical: Option<Logical>) -> Option<Value<'static>> {
    let mut fields = FieldReader::new(bytes);
    Some(match logical {
        Some(Logical::Decimal { scale }) => decimal(bytes, scale)?,
        Some(Logical::BigDecimal) => decimal(take(&mut bytes, None)?, varint::read_i64(&mut bytes)?)?,
        Some(Logical::Uuid) if bytes.len() == 16 => text(&fields.uuid()?),
        Some(Logical::Duration) => {
            let [months, days, millis]: [u32; 3] = [fields.le()?, fields.le()?, fields.le()?];
            Value::Json(format!(r#"{{"months":{months},"days":{days},"milliseconds":{millis}}}"#).into())
        }
        _ => Value::Text(STANDARD.encode(bytes).into()),
    })
}

fn decimal(bytes: &[u8], scale: i64) -> Option<Value<'static>> {
    let number = Some(BigInt::from_signed_bytes_be(bytes))
        .filter(|number| number.bits().max(scale.unsigned_abs()) <= DECIMAL_BITS_MAX)?;
    let (places, zeros) =
        (scale.max(0) as usize, if number.sign() == Sign::NoSign { 0 } else { (-scale).max(0) as usize });
    let digits = format!("{:0>1$}{2}", number.magnitude().to_string(), places + 1, "0".repeat(zeros));
    let (whole, fraction) = digits.split_at(digits.len() - places);
    let (sign, point) = (if number.sign() == Sign::Minus { "-" } else { "" }, if places > 0 { "." } else { "" });
    Some(Value::Json(format!("{sign}{whole}{point}{fraction}").into()))
}

#[cfg(test)]
mod tests {
    use super::{Datum, Node, TOO_LARGE};
    use crate::avro::AvroSchema;

    fn convert(schema: &str, data: &[u8]) -> Result<String, String> {
        Ok(String::from_utf8(AvroSchema::parse(schema, &[])?.to_json(data)?).unwrap())
    }

    #[test]
    fn blocks_decimals_and_names_follow_the_specification() {
        let nested = r#"{"type":"record","name":"a.R","fields":[{"name":"x","type":{"type":"enum","name":"E","symbols":["p","q"]}},{"name":"y","type":["null","a.E","R"]}]}"#;
        for (schema, data, json) in [
            (r#"{"type":"array","items":"int"}"#, &[3, 4, 2, 1, 2, 6, 0][..], "[1,-1,3]"),
            (r#"{"type":"map","values":"int"}"#, &[6, 2, b'b', 2, 2, b'a', 4, 2, b'b', 6, 0], r#"{"a":2,"b":3}"#),
            (r#"{"type":"array","items":"null"}"#, &[6, 3, 0, 2, 0], "[null,null,null,null,null,null]"),
            (r#"{"type":"map","values":"null"}"#, &[4, 0, 2, b'a', 0], r#"{"":null,"a":null}"#),
            (r#"{"type":"map","values":"int"}"#, &[0], "{}"),
            (r#"{"type":"bytes","logicalType":"decimal","precision":4,"scale":3}"#, &[2, 0xfb], "-0.005"),
            (r#"{"type":"bytes","logicalType":"big-decimal"}"#, &[6, 2, 7, 3], "700"),
            (r#"{"type":"int","logicalType":"timestamp-millis"}"#, &[2], "1"),
            (r#"{"type":"long","logicalType":"local-timestamp-micros"}"#, &[1], r#""1969-12-31T23:59:59.999999""#),
            (nested, &[0, 4, 2, 2, 0], r#"{"x":"p","y":{"x":"q","y":"p"}}"#),
        ] {
            assert_eq!(convert(schema, data).unwrap(), json);
        }
    }

    #[test]
    fn data_that_needs_no_input_ends_at_a_limit() {
        let endless = r#"{"type":"record","name":"R","fields":[{"name":"r","type":"R"}]}"#;
        assert!(convert(endless, &[]).unwrap_err().contains("nested"));
        assert!(
            convert(r#"{"type":"array","items":"null"}"#, &[0xfe, 0xff, 0xff, 0xff, 0x7f])
                .unwrap_err()
                .contains("16 MiB")
        );
        assert!(convert(r#"["null","Missing"]"#, &[0]).unwrap_err().contains("Missing is not defined"));
    }

    #[test]
    fn a_count_that_cannot_fit_is_refused_before_its_items_are_written() {
        let (nodes, data) = ([Node::Array(1), Node::Null], [0xff, 0xff, 0xff, 0xff, 0x0f, 0x06, 0x00]);
        let mut datum = Datum { nodes: &nodes, rest: &data, out: Vec::new() };
        assert_eq!(datum.convert(0, 0), Err(TOO_LARGE));
        assert_eq!(datum.out, b"[null,");
    }
}
