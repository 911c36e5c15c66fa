//! Tests small payloads that are written by hand. `tests/compat/replay` has those of real libraries.

use futures_util::FutureExt;
use serde_json::{Value, json};
use tidemark_client::Record;

use crate::{Clauses, Decoder, Query};

const PROTO: (&str, &str) = ("proto", "syntax = \"proto3\"; message Node { sint32 t = 1; Node inner = 2; }");

/// Returns the value, or null if it is not JSON, and the note.
fn decode((clause, text): (&str, &str), data: &[u8]) -> (Value, String) {
    let query = Query::from_clauses(Clauses::from_fn(|name| (name == clause).then_some(text))).unwrap();
    let (mut decoder, value) = (Decoder::offline(&query), Some(data.to_vec().into()));
    let mut record = Record { offset: 0, timestamp_ms: 1_795_428_000_000, key: None, value, headers: Vec::new() };
    decoder.decode("t", 0, &mut record).now_or_never().unwrap().unwrap();
    (serde_json::from_slice(&record.value.unwrap()).unwrap_or_default(), decoder.note().unwrap_or_default())
}

#[test]
fn each_format_passes_json_and_counts_what_it_cannot_read() {
    for format in [PROTO, ("payload", "cbor"), ("payload", "senml"), ("payload", "sparkplug")] {
        assert_eq!(decode(format, br#"{"t":1}"#), (json!({"t": 1}), String::new()), "{format:?}");
        for data in [&b"\x9b\x7f\xff\xff\xff\xff\xff\xff\xff"[..], b"\x12\xff\xff\xff\xff\x07", &[0x81; 20_000]] {
            assert!(decode(format, data).1.starts_with("1 record could not be decoded"), "{format:?} {:?}", &data[..4]);
        }
    }
}

#[test]
fn a_zero_of_protobuf_is_a_value_and_an_unknown_field_is_reported() {
    let (value, note) = decode(PROTO, b"\x12\x02\x08\x03\x18\x01");
    assert_eq!((&value["t"], &value["inner"]["t"]), (&json!(0), &json!(-2)));
    assert!(note.contains("only in part"), "{note}");
}

#[test]
fn senml_gets_its_base_fields_and_a_relative_time_counts_from_the_record() {
    let (pack, _) = decode(("payload", "senml"), br#"[{"bn":"oven/","bu":"Cel","bv":20},{"n":"t","v":1,"t":-60}]"#);
    assert_eq!(pack, json!([{"n": "oven/t", "t": "2026-11-23T09:59:00.000Z", "u": "Cel", "v": 21}]));
}

#[test]
fn a_number_of_cbor_that_json_cannot_hold_is_reported() {
    assert!(decode(("payload", "cbor"), b"\xc5\x82\x20\x03").1.contains("the tag 5"));
}
