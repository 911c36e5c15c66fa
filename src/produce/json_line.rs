//! Parses a JSON line into a record. It accepts the output of `consume --json`, `kcat -J`, `rpk` and the HTTP bridge.
//! Values other than strings keep their exact text, so numbers are never reformatted. `crate::json` writes JSON.

use std::{collections::BTreeSet, fmt};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use tidemark_client::{Header, ProducerRecord, timestamp};

use crate::time;

const BASE64: &str = "base64";

/// The members that say where a record was read, beside its offset. They are not meant to be stored.
const PLACE: [&str; 7] = ["topic", "partition", "offset", "time", "ts", "tstype", "broker"];
const STORED: [&str; 6] = ["value", "value_encoding", "key", "key_encoding", "headers", "timestamp"];
/// The most ignored members that are named.
const IGNORED_MAX: usize = 20;

/// Parses an object with `value` and optionally `key`, `headers` and `timestamp`. The output of `consume --json` is
/// valid input. The names of other members are added to `ignored`.
pub(super) fn parse(line: &[u8], topic: &str, ignored: &mut BTreeSet<String>) -> Result<ProducerRecord, String> {
    let fields = object(line)?;
    for (name, _) in fields.0.iter().filter(|(name, _)| !STORED.contains(&&**name)) {
        let is_used = if name == "payload" {
            fields.get("value").is_none()
        } else {
            PLACE.contains(&&**name)
                && ["offset", "headers", "partition"].iter().filter_map(|name| fields.get(name)).count() > 1
        };
        if !is_used && ignored.len() < IGNORED_MAX {
            ignored.insert(format!("`{:.40}`", name.escape_debug().to_string()));
        }
    }
    let mut record = ProducerRecord::new(topic);
    // kcat calls the value `payload`.
    let payload = fields.get("payload").filter(|_| fields.get("value").is_none());
    let Some(value) = fields.get("value").or(payload) else {
        return Err("the member `value` is missing (null writes a tombstone)".into());
    };
    record.value = content(value, fields.text("value_encoding").as_deref())?;
    record.key = fields.get("key").map_or(Ok(None), |key| content(key, fields.text("key_encoding").as_deref()))?;
    record.headers = fields.get("headers").map_or_else(|| Ok(Vec::new()), |found| headers(found, payload.is_some()))?;
    record.timestamp_ms = match (fields.get("timestamp"), fields.get("ts")) {
        (Some(given), _) => timestamp_ms(given, fields.text("time"))?,
        (None, Some(ts)) if payload.is_some() => ts.get().parse().ok().filter(|ms| *ms > 0),
        _ => None,
    };
    Ok(record)
}

fn object(line: &[u8]) -> Result<Fields<'_>, String> {
    serde_json::from_slice(line).map_err(|cause| match line.trim_ascii_start().first() {
        Some(b'[') => "the input is a JSON array: write one object on each line, as `jq -c '.[]'` does".to_owned(),
        Some(b'{') if cause.is_eof() => {
            "the JSON object does not end: write each on one line, as `jq -c .` does".to_owned()
        }
        _ if cause.is_data() => "not a JSON object".to_owned(),
        _ => {
            // The parser sees one line at a time, so its line number is always 1.
            let message = cause.to_string();
            let why = message.rsplit_once(" at line ").map_or(message.as_str(), |(why, _)| why);
            format!("invalid JSON: {why} at column {}", cause.column())
        }
    })
}

/// The members of an object in order, with unparsed values.
struct Fields<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Fields<'a> {
    /// Returns the last member with this name.
    fn get(&self, name: &str) -> Option<&'a RawValue> {
        self.0.iter().rev().find(|(field, _)| field == name).map(|(_, value)| *value)
    }

    fn text(&self, name: &str) -> Option<String> {
        self.get(name).and_then(|value| serde_json::from_str(value.get()).ok())
    }
}

impl<'de> Deserialize<'de> for Fields<'de> {
    fn deserialize<D: Deserializer<'de>>(parser: D) -> Result<Self, D::Error> {
        struct Members;
        impl<'de> Visitor<'de> for Members {
            type Value = Fields<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
                let mut fields = Vec::new();
                while let Some(member) = members.next_entry()? {
                    fields.push(member);
                }
                Ok(Fields(fields))
            }
        }
        parser.deserialize_map(Members)
    }
}

/// Converts a string, null or `{"base64": …}` to bytes; other JSON keeps its text. `encoding` is the field that the
/// HTTP bridge writes next to a value.
fn content(value: &RawValue, encoding: Option<&str>) -> Result<Option<Bytes>, String> {
    let text = value.get();
    match text.as_bytes().first() {
        Some(b'n') => Ok(None),
        Some(b'"') if encoding != Some("json") => {
            let text: String = serde_json::from_str(text).map_err(|cause| format!("bad string {text}: {cause}"))?;
            if encoding == Some(BASE64) { decoded(&text).map(Some) } else { Ok(Some(text.into())) }
        }
        Some(b'{') if text.contains(BASE64) => match serde_json::from_str::<Fields<'_>>(text) {
            Ok(fields) if fields.0.len() == 1 => match fields.text(BASE64) {
                Some(encoded) => decoded(&encoded).map(Some),
                None => Ok(Some(text.to_owned().into())),
            },
            _ => Ok(Some(text.to_owned().into())),
        },
        _ => Ok(Some(text.to_owned().into())),
    }
}

fn decoded(text: &str) -> Result<Bytes, String> {
    STANDARD.decode(text).map(Bytes::from).map_err(|cause| format!("bad base64 `{text}`: {cause}"))
}

/// Parses a list of `{"name": …, "value": …}`, a list of alternating names and values, or an object. In kcat's objects,
/// each name has a list of values.
fn headers(value: &RawValue, from_kcat: bool) -> Result<Vec<Header>, String> {
    let text = value.get();
    match text.as_bytes().first() {
        Some(b'n') => Ok(Vec::new()),
        Some(b'{') => {
            let fields: Fields<'_> = serde_json::from_str(text).map_err(|cause| format!("`headers`: {cause}"))?;
            let mut headers = Vec::new();
            for (name, value) in fields.0 {
                let several = Some(value.get()).filter(|text| from_kcat && text.starts_with('['));
                for value in several.map_or_else(|| Ok(vec![value]), list)? {
                    headers.push(Header { name: name.clone().into(), value: content(value, None)? });
                }
            }
            Ok(headers)
        }
        Some(b'[') => {
            let items = list(text)?;
            if items.first().is_some_and(|item| item.get().starts_with('"')) {
                return items.chunks(2).map(header_from_pair).collect();
            }
            items.into_iter().map(header).collect()
        }
        _ => Err(format!("`headers` {text} is neither a list nor an object")),
    }
}

fn list(text: &str) -> Result<Vec<&RawValue>, String> {
    serde_json::from_str(text).map_err(|cause| format!("`headers`: {cause}"))
}

fn header_from_pair(pair: &[&RawValue]) -> Result<Header, String> {
    match pair {
        [name, value] if name.get().starts_with('"') => {
            Ok(Header { name: content(name, None)?.unwrap_or_default(), value: content(value, None)? })
        }
        _ => Err("`headers` is a list of alternating names and values, but one is missing".to_owned()),
    }
}

/// `rpk` calls the name `key`.
fn header(value: &RawValue) -> Result<Header, String> {
    let no_object = |_| format!("header {} is not an object", value.get());
    let fields: Fields<'_> = serde_json::from_str(value.get()).map_err(no_object)?;
    let name = fields.get("name").or_else(|| fields.get("key"));
    let name = name.map_or(Ok(None), |name| content(name, fields.text("name_encoding").as_deref()))?;
    let Some(name) = name else { return Err("a header has no `name`".into()) };
    let encoding = fields.text("value_encoding");
    let value = fields.get("value").map_or(Ok(None), |value| content(value, encoding.as_deref()))?;
    Ok(Header { name, value })
}

/// Parses a timestamp. If it agrees with `formatted`, the `time` field of `consume --json`, its unit is not checked.
fn timestamp_ms(value: &RawValue, formatted: Option<String>) -> Result<Option<i64>, String> {
    let text = value.get();
    if text == "null" {
        return Ok(None);
    }
    if let Ok(text) = serde_json::from_str::<String>(text) {
        return time::of_record(&text).map(Some);
    }
    let number: i64 = match text.parse() {
        Ok(number @ 0..) => number,
        _ => return Err(format!("`timestamp` {text} is not a whole number of milliseconds since 1970")),
    };
    if formatted.is_some_and(|formatted| formatted == time::format(number)) {
        return Ok(Some(number));
    }
    timestamp::for_record(number).map(Some).map_err(|cause| format!("`timestamp` {cause}"))
}

#[cfg(test)]
mod tests {
    use tidemark_client::Record;

    use super::*;
    use crate::json;

    fn read(line: &str) -> Result<ProducerRecord, String> {
        parse(line.as_bytes(), "t", &mut BTreeSet::new())
    }

    #[test]
    fn json_lines_round_trip_exactly() {
        let header = |name: &[u8], value: Option<&[u8]>| Header {
            name: Bytes::copy_from_slice(name),
            value: value.map(Bytes::copy_from_slice),
        };
        let headers = vec![header(b"a", Some(b"1")), header(b"a", None), header(&[0xff], Some(&[0, 159]))];
        // The last timestamp was stored in seconds.
        for (key, value, timestamp_ms) in [
            (None, None, 1_795_428_000_000),
            (Some(&b"k"[..]), Some(&b""[..]), 1_795_428_000_000),
            (Some(&[0xfe][..]), Some("größe\n".as_bytes()), 1_795_428_000),
        ] {
            let stored = Record {
                offset: 7,
                timestamp_ms,
                key: key.map(Bytes::copy_from_slice),
                value: value.map(Bytes::copy_from_slice),
                headers: headers.clone(),
            };
            let again = read(&json::record("other", 3, &stored).to_string()).unwrap();
            assert_eq!((&again.key, &again.value, &again.headers), (&stored.key, &stored.value, &stored.headers));
            assert_eq!(
                (again.timestamp_ms, again.topic.as_str(), again.partition),
                (Some(stored.timestamp_ms), "t", None)
            );
        }
    }

    #[test]
    fn non_string_json_is_kept_verbatim() {
        let record = read(
            r#"{"key":327267367867168100000,"value":{ "price":21.50,"e":1E2 },"headers":{"h":1.0},"timestamp":"2026-11-23T10:00:00Z"}"#,
        );
        let record = record.unwrap();
        assert_eq!(record.key.unwrap(), "327267367867168100000");
        assert_eq!(record.value.unwrap(), r#"{ "price":21.50,"e":1E2 }"#);
        assert_eq!(record.headers, vec![Header::new("h", "1.0")]);
        assert_eq!(record.timestamp_ms, Some(1_795_428_000_000));
    }

    #[test]
    fn the_formats_of_other_programs_are_accepted() {
        let headers = vec![Header::new("a", "1"), Header { name: "b".into(), value: None }, Header::new("a", "2")];
        let kcat = r#"{"topic":"x","partition":0,"offset":3,"tstype":"create","ts":1795428000000,"broker":1,"#;
        for (line, headers) in [
            (format!(r#"{kcat}"headers":["a","1","b",null,"a","2"],"key":"k","payload":"v"}}"#), headers.clone()),
            (
                format!(r#"{kcat}"headers":{{"a":["1","2"],"b":[null]}},"key":"k","payload":"v"}}"#),
                vec![headers[0].clone(), headers[2].clone(), headers[1].clone()],
            ),
            // rpk
            (
                r#"{"topic":"x","key":"k","value":"v","headers":[{"key":"a","value":"1"}],"timestamp":1795428000000}"#.into(),
                vec![headers[0].clone()],
            ),
            // The HTTP bridge.
            (
                r#"{"offset":3,"timestamp":1795428000000,"key":"aw==","key_encoding":"base64","value":"v","value_encoding":"text","headers":[]}"#
                    .into(),
                Vec::new(),
            ),
        ] {
            let record = read(&line).unwrap();
            assert_eq!((record.key, record.value), (Some("k".into()), Some("v".into())), "{line}");
            assert_eq!((record.headers, record.timestamp_ms), (headers, Some(1_795_428_000_000)), "{line}");
        }
        assert_eq!(read(&format!(r#"{kcat}"key":null,"payload":null}}"#)).unwrap().value, None);
        assert_eq!(read(r#"{"value":"v","value_encoding":"json"}"#).unwrap().value.unwrap(), "\"v\"");
    }

    #[test]
    fn invalid_records_are_rejected_with_the_reason() {
        let cases = [
            ("x", "invalid JSON"),
            ("5", "not a JSON object"),
            ("[", "jq -c '.[]'"),
            ("{", "jq -c ."),
            (r#"{"key":"a"}"#, "`value` is missing"),
            (r#"{"value":{"base64":"*"}}"#, "bad base64"),
            (r#"{"value":"","headers":5}"#, "`headers`"),
            (r#"{"value":"","headers":[5]}"#, "header 5"),
            (r#"{"value":"","headers":["a"]}"#, "one is missing"),
            (r#"{"value":"","headers":[{"value":"x"}]}"#, "no `name`"),
            (r#"{"value":"","timestamp":-5}"#, "`timestamp`"),
            (r#"{"value":"","timestamp":1795428000}"#, "milliseconds since 1970: write 1795428000000"),
            (r#"{"value":"","timestamp":"1795428000"}"#, "milliseconds since 1970: write 1795428000000"),
            (r#"{"value":"","timestamp":1795428000.5}"#, "milliseconds"),
            (r#"{"value":"","timestamp":"noon"}"#, "not a time"),
        ];
        for (line, reason) in cases {
            let message = read(line).expect_err(line);
            assert!(message.contains(reason), "{line}: {message}");
        }
    }
}
