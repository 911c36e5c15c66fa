//! Builds a response with records in the requested format. `replay` selects the records.

use axum::{
    body::Body,
    http::{
        HeaderMap, HeaderValue, StatusCode,
        header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH, VARY},
    },
    response::{IntoResponse, Response},
};
use serde_json::Value;
use tidemark_client::{Bound, Record};
use tidemark_gateway::{ANONYMOUS, Reservation};

use super::read_params::ReadParams;
use crate::{
    bridge::{Bridge, metrics::add},
    http::{
        coding,
        error::Problem,
        etag,
        headers::{MISSED_RECORDS, UP_TO_DATE},
        preferences::Format,
    },
    records::{cbor, format},
};

/// One answer with records.
pub(crate) struct Page<'a> {
    params: &'a ReadParams,
    /// Whether the partition is written in each record instead of once for the page.
    mixed: bool,
    pub(crate) records: usize,
    headers: HeaderMap,
    body: Vec<u8>,
}

impl<'a> Page<'a> {
    /// Starts an empty page.
    pub(crate) fn open(params: &'a ReadParams) -> Self {
        let (mut body, partition) = (Vec::new(), params.partition);
        if params.format == Format::Json {
            body.extend_from_slice(b"{\"topic\":");
            format::write_text(&mut body, &params.topic);
            if let Some(partition) = partition {
                body.extend_from_slice(b",\"partition\":");
                format::write_number(&mut body, partition.into());
            }
            body.extend_from_slice(b",\"records\":[");
        }
        if params.format == Format::Cbor {
            body.push(cbor::BEGIN_MAP);
            cbor::write(&mut body, &"topic");
            cbor::write(&mut body, &params.topic);
            if let Some(partition) = partition {
                cbor::write(&mut body, &"partition");
                cbor::write(&mut body, &partition);
            }
            cbor::write(&mut body, &"records");
            body.push(cbor::BEGIN_ARRAY);
        }
        Self { params, mixed: partition.is_none(), records: 0, headers: HeaderMap::new(), body }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.body.len()
    }

    /// Whether the body is an object, which has room for more than records.
    pub(crate) fn has_members(&self) -> bool {
        matches!(self.params.format, Format::Json | Format::Cbor)
    }

    /// Whether the page has reached a limit. The first record always fits.
    pub(crate) fn is_full(&self) -> bool {
        self.records >= self.params.limit || (self.records > 0 && self.body.len() >= self.params.bytes_max)
    }

    /// Adds a record.
    ///
    /// # Errors
    /// In the raw format, the record's key and headers do not fit into HTTP headers.
    pub(crate) fn add(&mut self, partition: i32, record: &Record) -> Result<(), Problem> {
        let shown = self.mixed.then_some(partition);
        match self.params.format {
            Format::Json => {
                if self.records > 0 {
                    self.body.push(b',');
                }
                format::write_record(&mut self.body, shown, record, self.params.encoding, false);
            }
            Format::Lines | Format::Events => {
                format::write_record(&mut self.body, shown, record, self.params.encoding, true);
                self.body.push(b'\n');
            }
            Format::Cbor | Format::CborSequence => cbor::write_record(&mut self.body, shown, record),
            Format::Raw => {
                self.headers = format::raw_headers(partition, record)?;
                self.body = record.value.as_deref().unwrap_or_default().to_vec();
            }
        }
        self.records += 1;
        Ok(())
    }

    /// Returns the response, which is 204 if it needs no body. `places` has the next position as headers, and `members`
    /// has it for the body.
    ///
    /// # Errors
    /// The memory budget for responses is used up.
    pub(crate) async fn response(
        mut self,
        bridge: &Bridge,
        reservation: Reservation,
        places: HeaderMap,
        members: &[(&str, Value)],
        up_to_date: bool,
    ) -> Result<Response, Problem> {
        let tag = self.entity_tag();
        let mut headers = std::mem::take(&mut self.headers);
        headers.extend(places);
        headers.insert(UP_TO_DATE, HeaderValue::from_static(if up_to_date { "true" } else { "false" }));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        self.params.add_preference(&mut headers);
        let needs_members = self.has_members() && (self.params.is_posted || headers.contains_key(MISSED_RECORDS));
        if self.records == 0 && !needs_members {
            return Ok((StatusCode::NO_CONTENT, headers).into_response());
        }
        if let Some(tag) = tag {
            headers.extend(HeaderValue::try_from(format!("W/\"{tag}\"")).map(|value| (ETAG, value)));
            headers.insert(CACHE_CONTROL, HeaderValue::from_static(cache_control(bridge, up_to_date)));
            headers.append(VARY, HeaderValue::from_static("accept, origin"));
            if etag::is_listed(&self.params.preconditions, IF_NONE_MATCH, &tag) {
                headers.append(VARY, HeaderValue::from_static("accept-encoding"));
                return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
            }
        }
        let content_type = self.close(members.iter().chain([&("up_to_date", Value::Bool(up_to_date))]));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        add(&bridge.counters.records_read, self.records as u64);
        add(&bridge.counters.bytes_read, self.body.len() as u64);
        let body = coding::encode(self.params.codec, &mut headers, self.body).await;
        let body = reservation.hold(&bridge.responses(), body)?;
        Ok((StatusCode::OK, headers, Body::from(body)).into_response())
    }

    /// Ends the body, and returns its content type.
    fn close<'m>(&mut self, members: impl Iterator<Item = &'m (&'m str, Value)>) -> &'static str {
        match self.params.format {
            Format::Json => {
                self.body.push(b']');
                for (name, value) in members {
                    self.body.extend_from_slice(format!(",\"{name}\":{value}").as_bytes());
                }
                self.body.extend_from_slice(b"}\n");
                "application/json"
            }
            Format::Cbor => {
                self.body.push(cbor::BREAK);
                for (name, value) in members {
                    cbor::write(&mut self.body, name);
                    cbor::write(&mut self.body, value);
                }
                self.body.push(cbor::BREAK);
                "application/cbor"
            }
            Format::Lines | Format::Events => "application/x-ndjson",
            Format::CborSequence => "application/cbor-seq",
            Format::Raw => "application/octet-stream",
        }
    }

    /// Tags a closed range: a full page from a fixed offset, which later records cannot change. The tag is weak,
    /// because it covers the records and not the high watermark.
    fn entity_tag(&self) -> Option<String> {
        if !matches!(self.params.start, Bound::Offset(_)) || !self.is_full() || self.params.is_posted {
            return None;
        }
        let mut checksum = flate2::Crc::new();
        checksum.update(&self.body);
        self.headers.values().for_each(|value| checksum.update(value.as_bytes()));
        Some(format!("{:x}-{:x}", self.body.len(), checksum.sum()))
    }
}

/// Deletion and compaction can still change a closed range, so caches revalidate it after a minute. `Up-To-Date: true`
/// can become wrong at any moment.
fn cache_control(bridge: &Bridge, up_to_date: bool) -> &'static str {
    match (&*bridge.session.principal != ANONYMOUS, up_to_date) {
        (false, false) => "max-age=60",
        (false, true) => "no-cache",
        (true, false) => "private, max-age=60",
        (true, true) => "private, no-cache",
    }
}
