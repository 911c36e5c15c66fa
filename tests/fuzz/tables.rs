//! The targets for the language of filters, for CSV, for Avro and for the payloads of devices.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::value::RawValue;
use tidemark_client::Record;
use tidemark_query::{AvroSchema, Clauses, Decoder, Groups, Query, RecordFilter};
use tidemark_table::{CsvInput, CsvOptions};

/// Splits an input at its first line break.
fn halves(bytes: &[u8]) -> (String, &[u8]) {
    let mut halves = bytes.splitn(2, |byte| *byte == b'\n');
    (String::from_utf8_lossy(halves.next().unwrap_or_default()).into_owned(), halves.next().unwrap_or_default())
}

fn assert_json(bytes: &[u8]) {
    assert!(serde_json::from_slice::<&RawValue>(bytes).is_ok(), "not JSON: {}", String::from_utf8_lossy(bytes));
}

/// The first line is a condition or a list of columns, and the rest is the value of a record.
pub fn query(bytes: &[u8]) {
    let (text, value) = halves(bytes);
    let (key, value) = (Some(Bytes::from_static(b"oven-1")), Some(Bytes::copy_from_slice(value)));
    let record = Record { offset: 7, timestamp_ms: 1_700_000_000_000, key, value, headers: Vec::new() };
    for (condition, columns) in [(Some(&*text), None), (None, Some(&*text))] {
        match Query::from_clauses(Clauses::of(condition, columns)).map(Arc::new) {
            Ok(query) if query.is_summary() => {
                let (mut filter, mut groups) = (RecordFilter::new(query.clone(), None), Groups::new(&query));
                futures_util::FutureExt::now_or_never(
                    filter.summarize("t", 0, record.clone(), |reading| groups.add(reading)),
                );
                assert_json(
                    &groups.take_first(&query).and_then(|row| row.value).expect("a summary without groups has a row"),
                );
            }
            Ok(query) => {
                let mut filter = RecordFilter::for_copying(query, None);
                let applied = futures_util::FutureExt::now_or_never(filter.apply("t", 0, record.clone()));
                let passed = applied.expect("only Avro waits").expect("only Avro fails");
                columns.and(passed).iter().flat_map(|record| &record.value).for_each(|value| assert_json(value));
            }
            Err(mistake) => {
                // Only these mistakes concern a whole list of columns.
                let (text, whole) =
                    (mistake.to_string(), ["a summary has no *", "with UNNEST, a *", "the window or a group"]);
                assert!(
                    text.contains(", character ")
                        || whole.iter().any(|start| text.starts_with(&format!("select: {start}"))),
                    "{text}"
                );
            }
        }
    }
}

pub fn queries() -> Vec<Vec<u8>> {
    let value = r#"{"t":21.5,"n":-9223372036854775808,"on":true,"loc":{"hall":"ä\u00e4"},"a":[1,"2",null],"at":"2026-01-01T00:00:00Z"}"#;
    let texts = [
        "value.t > 30 AND key LIKE 'oven-_%' ESCAPE '!' OR NOT (offset BETWEEN 1 AND 9)",
        "value.loc.hall NOT IN ('a', 'b''c') AND headers.\"content-type\" IS NULL AND value.on",
        "timestamp >= '2020-01-01' AND -value.n * 2 / (value.a[0] - 1) % 3 <> 1e3",
        "*, timestamp, value.a[1] AS b, value['t'], CAST(value.at AS TIMESTAMP) AS at, CAST(value.t AS TEXT) AS x",
        "COALESCE(value.x, 1) AS c, ROUND(value.t, 1) AS r, ABS(value.n) AS a, FLOOR(value.t) AS f, UPPER(key) AS u",
        "UNNEST(value.a) AS e, CASE WHEN value.on THEN 1 ELSE CASE key WHEN 'a' THEN 2 END END AS c",
        "COUNT(*) + SUM(value.n) AS s, AVG(UNNEST(value.a)) AS a, MAX(timestamp) AS m, LAST(value.loc) AS l",
        "INCREASE(value.n, key) AS i, PERCENTILE(UNNEST(value.a), 99.9) AS p, MEDIAN(value.t) AS m",
        "MQTT_LEVEL(-1) AS l, METRIC('a/b') AS m, time AS x, TO_TIMESTAMP(value.at, 'Europe/Berlin') AS z",
    ];
    texts.iter().map(|text| format!("{text}\n{value}").into_bytes()).collect()
}

/// The rows are JSON, and do not depend on the pieces in which the file arrives.
pub fn csv(bytes: &[u8]) {
    let read = |piece_bytes: usize| {
        let mut options = CsvOptions::new(str::to_owned);
        let time = bytes.starts_with(b"at").then_some(("time_column", "at"));
        time.into_iter().chain([("sample_rows", "3")]).for_each(|(name, value)| options.set(name, value).expect(name));
        let (mut input, mut rows) = (CsvInput::new(options, 1 << 20), Vec::new());
        for piece in bytes.chunks(piece_bytes).map(Some).chain([None]) {
            match piece {
                Some(piece) => input.push(piece),
                None => input.finish(),
            }
            while let Some(item) = input.next_row().transpose() {
                let Ok((line, row)) = item else { return rows };
                rows.push((line, row.ok().map(|row| row.value).inspect(|value| assert_json(value))));
            }
        }
        rows
    };
    assert_eq!(read(usize::MAX), read(7));
}

pub fn csv_files() -> Vec<Vec<u8>> {
    let files = [
        "id,t,note\n007,21.5,\"a,\"\"b\"\"\nc\"\n008,-1e3,\n009,2,true\n010,3,x\n",
        "\u{feff}Logger 7\r\n\r\nid;t\r\n1;1.021,5\r\n;\r\n2;22\r\n3;0,5\r\n4;ä\r\n",
        "at\tt\n24.12.2026 10:00\t1\n25.12.2026 10:00:01.5\t2\n26.12.2026 10:00\t3\n27.12.2026 10:00\t4\n",
        "sep=|\na|b\n1|2\n",
    ];
    files.map(|file| file.as_bytes().to_vec()).into()
}

/// The first line is a schema, and the rest is a datum.
pub fn avro(bytes: &[u8]) {
    let (schema, datum) = halves(bytes);
    let Ok(schema) = AvroSchema::parse(&schema, &[]) else { return };
    schema.fields();
    schema.to_json(datum).iter().for_each(|json| assert_json(json));
}

pub fn avro_data() -> Vec<Vec<u8>> {
    let pairs: [(&str, &[u8]); 6] = [
        (r#"["null","R"]"#, b"\x02\x02\x02\x00"),
        (r#"{"type":"array","items":"null"}"#, b"\x06\x00"),
        (r#"{"type":"map","values":["string","float"]}"#, b"\x02\x02k\x00\x02v\x00"),
        (r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}"#, b"\x04\x01\x02"),
        (r#"{"type":"long","logicalType":"timestamp-micros"}"#, b"\xfe\xff\xff\x7f"),
        (r#"{"type":"int","logicalType":"date"}"#, b"\xfe\x7f"),
    ];
    let schema = |field: &str| format!(r#"{{"type":"record","name":"R","fields":[{{"name":"f","type":{field}}}]}}"#);
    pairs.map(|(field, datum)| [schema(field).as_bytes(), b"\n", datum].concat()).into()
}

/// The first line is the name of a format or a `.proto` file, and the rest is a value.
pub fn payload(bytes: &[u8]) {
    let (text, value) = halves(bytes);
    let clause = if text.contains(' ') { "proto" } else { "payload" };
    let Ok(query) = Query::from_clauses(Clauses::from_fn(|name| (name == clause).then_some(&text))) else { return };
    let (key, value) = (Some(Bytes::from_static(b"spBv1.0/g/NDATA/n")), Some(Bytes::copy_from_slice(value)));
    let mut record = Record { offset: 7, timestamp_ms: 1_700_000_000_000, key, value, headers: Vec::new() };
    if let Some(Ok(Some(_))) =
        futures_util::FutureExt::now_or_never(Decoder::offline(&query).decode("t", 0, &mut record))
    {
        // Influx's lines stay lines.
        let values = record
            .value
            .iter()
            .flat_map(|json| json.split(|byte| *byte == b'\n' && text.trim().eq_ignore_ascii_case("influx")));
        values.for_each(assert_json);
    }
}

pub fn payloads() -> Vec<Vec<u8>> {
    let all: [&[u8]; 7] = [
        b"influx\nmy\\ oven,hall=a t=-1.5,n=7i,on=T,s=\"x\\\"\" 1798400000000000000\n# note\nm v=1u",
        b"cbor\n\xa3\x61t\xf9\x4d\x60\x01\x82\xf6\x42ab\x62at\xc1\x1a\x65\x00\x00\x00",
        b"senml\n[{\"bn\":\"a/\",\"bt\":1.7e9,\"bv\":2},{\"n\":\"t\",\"v\":1.5,\"t\":-1}]",
        b"senml\n\x81\xa3\x21\x61a\x00\x61t\x02\x15",
        b"sparkplug\n\x08\x01\x12\x07\x0a\x01t\x20\x03\x50\x15\x12\x0c\x0a\x01a\x20\x17\x82\x01\x04\x01\x00\x02\x00\x18\x01",
        b"sparkplug\n\x12\x10\x20\x10\x8a\x01\x0b\x12\x01c\x18\x03\x22\x04\x0a\x02\x08\x07",
        b"syntax = \"proto3\"; message M { sint32 t = 1; repeated M m = 2; map<string, bytes> b = 3; }\n\x08\x03\x12\x02\x08\x01\x1a\x03\x0a\x01k",
    ];
    all.map(<[u8]>::to_vec).into()
}
