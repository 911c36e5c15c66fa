//! Converts Sparkplug B to JSON. Data messages may leave out the names and the types that their birth message has.

use std::io::Read;

use bytes::Bytes;
use serde_json::{Value, json};
use tidemark_client::Record;

use super::{
    birth::Birth,
    sparkplug_messages::{DataSet, List, Metric, Parameter, Payload, Properties, Property, Scalar, Setting, Template},
    values::{self, Decoded, PAYLOAD_BYTES_MAX},
};

pub(super) const NAMESPACE: &str = "spBv1.0/";
const DEPTH_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 1024;
const UNFIT: &str = "the data is not Sparkplug B";

/// The numbers of types. Those of arrays follow the same order from Int8 to DateTime.
const INT8: u32 = 1;
const INT64: u32 = 4;
const UINT8: u32 = 5;
const UINT64: u32 = 8;
const FLOAT: u32 = 9;
const DOUBLE: u32 = 10;
const BOOLEAN: u32 = 11;
const STRING: u32 = 12;
const DATE_TIME: u32 = 13;
const ARRAY_OF: u32 = 21;
/// The bytes of each type up to DateTime in an array.
const WIDTHS: [usize; 14] = [0, 1, 2, 4, 8, 1, 2, 4, 8, 4, 8, 0, 0, 8];

/// The levels of a Sparkplug topic.
#[derive(Debug, Clone, Copy)]
pub(super) struct Address<'a> {
    pub group: &'a str,
    pub kind: &'a str,
    pub node: &'a str,
    pub device: Option<&'a str>,
}

impl<'a> Address<'a> {
    pub fn of(record: &'a Record) -> Option<Self> {
        let topic = str::from_utf8(mqtt_topic(record).or(record.key.as_deref())?).ok()?;
        let mut levels = topic.strip_prefix(NAMESPACE)?.splitn(4, '/');
        Some(Self { group: levels.next()?, kind: levels.next()?, node: levels.next()?, device: levels.next() })
    }

    pub fn is_birth(self) -> bool {
        matches!(self.kind, "NBIRTH" | "DBIRTH")
    }

    /// Names the node or the device.
    pub fn sender(self) -> String {
        format!("{}/{}/{}", self.group, self.node, self.device.unwrap_or_default())
    }
}

pub(crate) fn mqtt_topic(record: &Record) -> Option<&[u8]> {
    record.headers.iter().rfind(|header| header.name == "mqtt-topic")?.value.as_deref()
}

pub(super) fn path_of(parent: &str, name: &str) -> Result<String, String> {
    let fits = parent.len() + name.len() <= NAME_BYTES_MAX;
    fits.then(|| format!("{parent}/{name}"))
        .ok_or_else(|| format!("the name of a metric has over {NAME_BYTES_MAX} bytes"))
}

pub(super) fn nested<M: prost::Message + Default>(data: Bytes, depth: usize) -> Result<M, String> {
    if depth > DEPTH_MAX {
        Err(format!("the data is nested over {DEPTH_MAX} levels deep"))
    } else {
        Ok(M::decode(data).or(Err(UNFIT))?)
    }
}

/// Eclipse Tahu and Ignition can wrap a compressed payload in another.
pub(super) fn payload(data: &Bytes) -> Result<Payload, String> {
    values::bounded(data)?;
    let outer: Payload = nested(data.clone(), 0)?;
    let Some(body) = outer.body.as_deref().filter(|_| outer.uuid() == "SPBV1.0_COMPRESSED") else { return Ok(outer) };
    let (mut inner, limit) = (Vec::new(), PAYLOAD_BYTES_MAX as u64 + 1);
    match body {
        [0x1f, 0x8b, ..] => flate2::bufread::GzDecoder::new(body).take(limit).read_to_end(&mut inner),
        _ => flate2::bufread::ZlibDecoder::new(body).take(limit).read_to_end(&mut inner),
    }
    .or(Err(UNFIT))?;
    values::bounded(&inner)?;
    nested(inner.into(), 0)
}

pub(super) fn to_json(data: &Bytes, address: Option<Address<'_>>, birth: Option<&Birth>) -> Result<Decoded, String> {
    let (Payload { timestamp, metrics, seq, uuid, body }, mut out) = (payload(data)?, Decoded::default());
    if timestamp.is_none() && metrics.is_empty() && seq.is_none() {
        return Err(UNFIT.to_owned());
    }
    let [group, kind, node, device] =
        address.map_or([None; 4], |at| [Some(at.group), Some(at.kind), Some(at.node), at.device]);
    let (time, body) = (timestamp.map(time), body.as_deref().map(values::bytes));
    open(
        &mut out,
        json!({"group": group, "type": kind, "node": node, "device": device, "timestamp": time, "seq": seq, "uuid": uuid, "body": body}),
    )?;
    Metrics { birth, timestamp, parent: "", depth: 0 }.write(out.name("metrics")?, metrics)?;
    out.json.push(b'}');
    Ok(out)
}

/// Begins an object with the members that are not null. At least one more must follow.
fn open(out: &mut Decoded, members: Value) -> Result<(), String> {
    out.json.push(b'{');
    let Value::Object(members) = members else { return Ok(()) };
    for (name, value) in members.iter().filter(|(_, value)| !value.is_null()) {
        out.name(name)?.write(value)?;
        out.json.push(b',');
    }
    Ok(())
}

/// What metrics inherit.
#[derive(Clone, Copy)]
struct Metrics<'a> {
    birth: Option<&'a Birth>,
    timestamp: Option<u64>,
    parent: &'a str,
    depth: usize,
}

impl Metrics<'_> {
    fn write(self, out: &mut Decoded, metrics: Vec<Bytes>) -> Result<(), String> {
        out.list(b"[]", metrics, |out, metric| self.write_one(out, nested(metric, self.depth)?))
    }

    fn write_one(self, out: &mut Decoded, metric: Metric) -> Result<(), String> {
        let Metric { name, alias, int, long, float, double, boolean, text, .. } = metric;
        let name = name.as_deref().filter(|name| !name.is_empty()).or_else(|| self.birth?.name_of(alias?));
        let path = path_of(self.parent, name.unwrap_or_default())?;
        let datatype = metric.datatype.filter(|number| *number != 0).or_else(|| self.birth?.type_of(&path));
        // Only its type tells whether an integer has a sign.
        let bits = long.or(int).filter(|_| datatype.is_none());
        if name.is_none() || bits.is_some() {
            let metric = name.map_or_else(|| format!("the alias {}", alias.unwrap_or(0)), |name| format!("{name:?}"));
            out.lack.get_or_insert_with(|| format!("no birth message in the topic defines {metric}"));
        }
        let (timestamp, depth) = (metric.timestamp.or(self.timestamp), self.depth + 1);
        open(
            out,
            json!({"name": name, "alias": alias, "timestamp": timestamp.map(time), "is_historical": metric.is_historical, "bits": bits}),
        )?;
        out.name("value")?;
        match (metric.template, metric.data_set, metric.bytes) {
            _ if metric.is_null == Some(true) || bits.is_some() => out.write(&())?,
            (Some(template), ..) => {
                let Template { metrics, parameters } = nested(template, depth)?;
                Metrics { birth: self.birth, timestamp, parent: &path, depth }.write(out, metrics)?;
                write_parameters(out, parameters)?;
            }
            (_, Some(data_set), _) => write_rows(out, nested(data_set, depth)?)?,
            (.., Some(bytes)) => write_array(out, &bytes, datatype.unwrap_or(0).wrapping_sub(ARRAY_OF))?,
            _ => write_scalar(out, Scalar { int, long, float, double, boolean, text }, datatype)?,
        }
        if let Some(properties) = metric.properties {
            out.json.push(b',');
            write_properties(out.name("properties")?, properties, depth)?;
        }
        out.json.push(b'}');
        Ok(())
    }
}

fn write_rows(out: &mut Decoded, DataSet { columns, types, rows }: DataSet) -> Result<(), String> {
    out.list(b"[]", rows, |out, row| {
        out.list(b"{}", nested::<List>(row, 0)?.items.into_iter().enumerate(), |out, (index, cell)| {
            write_scalar(out.name(columns.get(index).ok_or(UNFIT)?)?, nested(cell, 0)?, types.get(index).copied())
        })
    })
}

fn write_properties(out: &mut Decoded, data: Bytes, depth: usize) -> Result<(), String> {
    let Properties { keys, values } = nested(data, depth)?;
    out.list(b"{}", keys.iter().zip(values), |out, (key, value)| {
        let Property { datatype, set, sets } = nested(value.clone(), depth)?;
        match (out.name(key)?, set, sets) {
            (out, Some(set), _) => write_properties(out, set, depth + 1),
            (out, _, Some(sets)) => {
                out.list(b"[]", nested::<List>(sets, depth)?.items, |out, set| write_properties(out, set, depth + 1))
            }
            (out, ..) => write_setting(out, value, datatype),
        }
    })
}

/// Adds a member to the metric of a template that has parameters.
fn write_parameters(out: &mut Decoded, parameters: Vec<Bytes>) -> Result<(), String> {
    if parameters.is_empty() {
        return Ok(());
    }
    out.json.push(b',');
    out.name("parameters")?.list(b"{}", parameters, |out, data| {
        let Parameter { name, datatype } = nested(data.clone(), 0)?;
        write_setting(out.name(&name)?, data, datatype)
    })
}

fn write_setting(out: &mut Decoded, data: Bytes, datatype: Option<u32>) -> Result<(), String> {
    let Setting { int, long, float, double, boolean, text } = nested(data, 0)?;
    write_scalar(out, Scalar { int, long, float, double, boolean, text }, datatype)
}

/// Bytes stay bytes unless they are a whole array of this type.
fn write_array(out: &mut Decoded, bytes: &[u8], of: u32) -> Result<(), String> {
    let little_endian = |bytes: &[u8]| bytes.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte));
    match (of, WIDTHS.get(of as usize), bytes.split_at_checked(4)) {
        (STRING, ..) => {
            out.list(b"[]", String::from_utf8_lossy(bytes).split_terminator('\0'), |out, text| out.write(&text))
        }
        (BOOLEAN, _, Some((count, bits))) if little_endian(count) <= 8 * bits.len() as u64 => {
            out.list(b"[]", 0..little_endian(count) as usize, |out, at| out.write(&(bits[at / 8] << (at % 8) >= 0x80)))
        }
        (_, Some(width @ 1..), _) if bytes.len().is_multiple_of(*width) => {
            out.list(b"[]", bytes.chunks(*width).map(little_endian), |out, bits| {
                out.write(&match of {
                    FLOAT => values::float(f32::from_bits(bits as u32)),
                    DOUBLE => values::double(f64::from_bits(bits)),
                    _ => integer(bits, Some(of)).unwrap_or_else(Value::from),
                })
            })
        }
        _ => out.write(&values::bytes(bytes)),
    }
}

fn write_scalar(out: &mut Decoded, scalar: Scalar, datatype: Option<u32>) -> Result<(), String> {
    let Scalar { int, long, float, double, boolean, text } = scalar;
    let Some(bits) = long.or(int) else {
        let value = float.map(values::float).or(double.map(values::double)).or(boolean.map(Value::from));
        return out.write(&value.unwrap_or_else(|| text.into()));
    };
    if !matches!(datatype, Some(INT8..=UINT64 | DATE_TIME)) {
        out.lack.get_or_insert_with(|| format!("the integer {bits} has no integer type, so its sign is unknown"));
    }
    let number = integer(bits, datatype).unwrap_or_else(|number| {
        out.lack.get_or_insert_with(|| format!("the integer {number} does not fit its type"));
        number.into()
    });
    out.write(&number)
}

/// Senders extend the sign to 32 or to 64 bits, or not at all. The error has what a number outside its type seems to be.
fn integer(bits: u64, datatype: Option<u32>) -> Result<Value, i64> {
    let width = datatype.and_then(|number| WIDTHS.get(number as usize)).map_or(0, |bytes| 8 * *bytes as u32);
    let fits = bits.unbounded_shr(width) == 0;
    match datatype {
        Some(INT8..=INT64) => {
            let number = (bits << (64 - width)).cast_signed() >> (64 - width);
            let extended = u32::try_from(bits).map_or(bits.cast_signed(), |bits| bits.cast_signed().into());
            if fits || number == extended { Ok(number.into()) } else { Err(extended) }
        }
        Some(UINT8..=UINT64) if !fits => Err(bits.cast_signed()),
        Some(DATE_TIME) => Ok(time(bits)),
        _ => Ok(bits.into()),
    }
}

fn time(ms: u64) -> Value {
    values::time(i128::from(ms as i64) * 1_000_000).unwrap_or(ms.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_integer_gets_its_sign_or_is_reported() {
        const INT32: u32 = 3;
        for bits in [0xee, 0xffff_ffee, 0xffff_ffff_ffff_ffee] {
            assert_eq!(integer(bits, Some(INT8)), Ok(json!(-18)));
        }
        assert_eq!([INT64, UINT64].map(|of| integer(u64::MAX, Some(of))), [Ok(json!(-1)), Ok(json!(u64::MAX))]);
        let outside =
            [(300, INT8, "300"), (0xffff_ff7f, INT8, "-129"), (1 << 32, INT32, "4294967296"), (256, UINT8, "256")];
        for (bits, of, text) in outside {
            let mut out = Decoded::default();
            write_scalar(&mut out, Scalar { int: Some(bits), ..Scalar::default() }, Some(of)).unwrap();
            assert!(out.json == text.as_bytes() && out.lack.is_some(), "{text}");
        }
        for of in [None, Some(0), Some(STRING), Some(99)] {
            let mut out = Decoded::default();
            write_scalar(&mut out, Scalar { int: Some(0xffff_fff8), ..Scalar::default() }, of).unwrap();
            assert!(out.lack.is_some_and(|lack| lack.contains("its sign is unknown")), "{of:?}");
        }
    }
}
