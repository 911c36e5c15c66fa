//! Version 3: a request body with concatenated records, which gets one report for each. `crate::upload` runs it.

use axum::{
    body::Body,
    http::{HeaderValue, header::CONNECTION},
    response::Response,
};
use bytes::Bytes;
use tidemark_gateway::Reservation;

use super::{
    produce::BATCH_RECORDS_MAX,
    record::{Destination, Report},
};
use crate::{
    config::Dialect,
    http::body,
    records::splitter::Splitter,
    rest::{
        call::JSON,
        error::{RestError, code},
        record_writer::count,
    },
    upload::{Results, Source, UploadBody, fails_request},
};

pub(super) struct RecordStream {
    destination: Destination,
    body: UploadBody,
    splitter: Splitter,
    memory: Reservation,
    has_records: bool,
    /// Whether the error that ends the stream already has its report.
    is_reported: bool,
}

impl RecordStream {
    /// The stream consists of the bytes that have been `read`, and the `rest`.
    pub(super) fn new(destination: Destination, rest: Option<Body>, read: &[u8]) -> Self {
        let (body, mut splitter) = (UploadBody::new(rest), Splitter::of_objects());
        splitter.push(read);
        Self { destination, body, splitter, memory: Reservation::default(), has_records: false, is_reported: false }
    }
}

impl Source for RecordStream {
    type Chunk = Vec<Bytes>;
    type Error = RestError;
    const MEDIA_TYPE: &'static str = JSON;

    async fn read(&mut self) -> Result<Option<Vec<Bytes>>, RestError> {
        let bridge = &self.destination.writer.bridge;
        loop {
            self.memory.resize(&bridge.bodies().budget, self.splitter.buffered_bytes())?;
            if let Some(first) = self.splitter.next_object()? {
                self.has_records = true;
                // The splitter repeats an error in the next call.
                let more = std::iter::from_fn(|| self.splitter.next_object().ok().flatten());
                return Ok(Some([first].into_iter().chain(more).take(BATCH_RECORDS_MAX).collect()));
            }
            if self.splitter.buffered_bytes() > bridge.config.body_bytes_max {
                return Err(body::too_large(bridge.config.body_bytes_max).into());
            }
            match self.body.next().await? {
                Some(piece) => self.splitter.push(&piece),
                None if self.is_inside_record() => {
                    return Err(RestError::new(code::BAD_REQUEST, "the body ends inside a JSON object"));
                }
                None if self.has_records => return Ok(None),
                None => return Err(RestError::new(code::BAD_REQUEST, "the body has no record")),
            }
        }
    }

    async fn write(&mut self, records: Vec<Bytes>, results: &mut Results) -> Result<(), RestError> {
        let reports = self.destination.write(&records).await;
        results.push(reports.iter().map(line).collect::<String>().as_bytes());
        match count(&mut results.tally, &reports) {
            // A client that reads its reports as they come can keep its stream through an outage.
            Some(error) if fails_request(error.status()) && !results.has_begun() => {
                self.is_reported = true;
                Err(error.clone())
            }
            _ => Ok(()),
        }
    }

    fn body(&mut self) -> &mut UploadBody {
        &mut self.body
    }

    fn is_inside_record(&self) -> bool {
        self.splitter.buffered_bytes() > 0
    }

    fn abort(&mut self, error: RestError, results: &mut Results) -> Response {
        if !self.is_reported {
            results.push(line(&Err(error.clone())).as_bytes());
        }
        let mut response = error.into_v3_response();
        if !self.body.has_ended() {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }
}

fn line(report: &Report) -> String {
    match report {
        Ok((report, _)) => format!("{report}\r\n"),
        Err(error) => format!("{}\r\n", error.to_json(Dialect::Confluent)),
    }
}
