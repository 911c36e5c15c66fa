//! Reads the fields of a record from the URL and the headers of a request.

use axum::http::{HeaderMap, HeaderName, request::Parts};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use tidemark_client::{Header, ProducerRecord};

use crate::{
    BridgeConfig,
    http::{
        error::{Kind, Problem},
        headers::{RECORD_HEADER, RECORD_KEY, RECORD_KEY_BASE64, RECORD_TIMESTAMP, single},
        path, percent,
        query::{Query, invalid},
        timestamp,
    },
};

/// ChirpStack appends this parameter to every URL.
const EVENT: &str = "event";

/// Reads the query and the `Record-` headers into a record without topic and value. `path_key` is the key in the path,
/// and `own` has the parameters that the caller reads.
pub(crate) fn record_from_request(
    head: &Parts,
    path_key: Option<&str>,
    config: &BridgeConfig,
    own: &[&str],
) -> Result<ProducerRecord, Problem> {
    let mut record = ProducerRecord::default();
    read_headers(&mut record, &head.headers)?;
    if let Some(key) = path_key {
        set_key(&mut record, key)?;
    }
    if head.uri.query().is_none() {
        return Ok(record);
    }
    let listed = config.query_headers.iter().map(String::as_str).filter(|name| *name != EVENT);
    let known: Vec<_> = ["partition", "key", EVENT].into_iter().chain(listed).collect();
    let advice = "tidemark.http.query.headers can list others, which become record headers";
    let query = Query::parse_or_advise(head.uri.query(), &[&known, own].concat(), Some(advice))?;
    let partition = query.text("partition").map(path::partition).transpose();
    record.partition = partition.map_err(|_| invalid("partition must be a non-negative integer".to_owned()))?;
    if let Some(key) = query.text("key") {
        set_key(&mut record, key)?;
    }
    let kept = known.iter().skip(2).filter_map(|name| Some(Header::new(*name, query.text(name)?.to_owned())));
    record.headers.extend(kept);
    Ok(record)
}

fn set_key(record: &mut ProducerRecord, key: &str) -> Result<(), Problem> {
    match record.key.replace(Bytes::copy_from_slice(key.as_bytes())) {
        Some(other) if other != key => Err(invalid("the URL and the headers name different keys; send one".to_owned())),
        _ => Ok(()),
    }
}

/// Sets the record's key, timestamp and headers from the request.
pub(crate) fn read_headers(record: &mut ProducerRecord, headers: &HeaderMap) -> Result<(), Problem> {
    record.key = match (single(headers, &RECORD_KEY)?, single(headers, &RECORD_KEY_BASE64)?) {
        (None, None) => None,
        (Some(text), None) => Some(decoded(&RECORD_KEY, text.as_bytes())?),
        (None, Some(text)) => {
            let detail = "record-key-base64 is not Base64 (RFC 4648, section 4, with padding)";
            Some(STANDARD.decode(text).map_err(|_| Problem::new(Kind::Unprocessable, detail))?.into())
        }
        (Some(_), Some(_)) => {
            return Err(Problem::new(Kind::InvalidHeader, "send either record-key or record-key-base64, not both"));
        }
    };
    if let Some(text) = single(headers, &RECORD_TIMESTAMP)? {
        let wrong = |cause| Problem::new(Kind::InvalidHeader, format!("record-timestamp: {cause}"));
        record.timestamp_ms = Some(timestamp::for_record(text).map_err(wrong)?);
    }
    let own = headers.keys().filter_map(|name| Some((name, name.as_str().strip_prefix(RECORD_HEADER)?)));
    for (http_name, name) in own {
        let name = decoded(http_name, name.as_bytes())?;
        let name = String::from_utf8(name.into())
            .map_err(|_| Problem::new(Kind::Unprocessable, "a record header's name must be UTF-8"))?;
        for value in headers.get_all(http_name) {
            record.headers.push(Header::new(name.clone(), decoded(http_name, value.as_bytes())?));
        }
    }
    Ok(())
}

fn decoded(name: &HeaderName, text: &[u8]) -> Result<Bytes, Problem> {
    let detail =
        || format!("{name} is percent-encoded: a percent sign must be followed by two hex digits (%25 is one)");
    let decoded = percent::decode(text).ok_or_else(|| Problem::new(Kind::Unprocessable, detail()))?;
    Ok(Bytes::from(decoded.into_owned()))
}
