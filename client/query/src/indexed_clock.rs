//! Reads the times in payloads for a broker's indexes, with the same code as a query.

use std::sync::Arc;

use bytes::Bytes;
use tidemark_client::{
    Record,
    wire::payload::{self, ClockId, PayloadClock, PayloadSettings},
};

use crate::{Clauses, Query, QueryError, Row, avro::Side, payload::Payload};

#[derive(Debug)]
struct IndexedClock(Query);

/// Checks the settings of a topic, and returns its clock if they name a time.
///
/// # Errors
/// The text names the setting and its mistake.
#[doc(hidden)]
pub fn open_clock(settings: &PayloadSettings) -> Result<Option<Arc<dyn PayloadClock>>, String> {
    let invalid = |error: QueryError| {
        let key = match error.clause {
            "time" => payload::TIME,
            "proto" => payload::PROTO,
            "proto-message" => payload::PROTO_MESSAGE,
            _ => payload::FORMAT,
        };
        QueryError { clause: key, ..error }.summary()
    };
    if settings.format == "protobuf" && settings.proto.is_empty() {
        return Err(format!("{}: protobuf needs the .proto file in {}", payload::FORMAT, payload::PROTO));
    }
    let query = Query::with_settings(Clauses::default(), settings).map_err(invalid)?;
    if query.clock.as_ref().is_some_and(|clock| clock.expression.is_constant()) {
        return Err(format!("{}: a constant is the time of no record; name a field, such as value.at", payload::TIME));
    }
    Ok(if query.clock.is_some() { Some(Arc::new(IndexedClock(query))) } else { None })
}

impl PayloadClock for IndexedClock {
    fn id(&self) -> ClockId {
        self.0.clock_id()
    }

    fn read(
        &self,
        records: &Bytes,
        stored: &tidemark_record::Record<'_>,
        timestamp_ms: i64,
        times: &mut Vec<i64>,
    ) -> bool {
        let Self(query @ Query { clock: Some(clock), .. }) = self else { return false };
        let mut record = Record { offset: 0, timestamp_ms, key: None, value: None, headers: Vec::new() };
        record.set_content(records, stored);
        let needs_birth = matches!(query.payload, Some(Payload::Sparkplug)) && clock.expression.needs_birth();
        if needs_birth || Side::Value.split(&record).is_some() {
            return false;
        }
        let mut add =
            |record: &Record| clock.for_each_time(&Row::of(query, ("", 0), record, None), |ms| times.push(ms));
        match query.payload.as_ref().and_then(|payload| payload.decode(&record, None)) {
            Some(Ok(decoded)) => {
                let has_lines = decoded.has_lines;
                record.value = Some(decoded.json.into());
                crate::payload::for_each_part(&record, has_lines, add);
            }
            _ => add(&record),
        }
        true
    }
}
