//! The route of bulk uploads, and the steps of one.

use std::future::pending;

use axum::{
    extract::{Path, Request, State},
    http::{HeaderValue, Method, header::TRANSFER_ENCODING, request::Parts},
    response::{IntoResponse, Response},
};
use tidemark_client::Traffic;
use tidemark_gateway::Expired;
use tidemark_table::CsvOptions;

use super::{
    items, lines,
    reader::{Line, Reader},
    writer::{Outcome, Writer},
};
use crate::{
    bridge::{
        Bridge,
        admission::{Denials, throttled},
        route::Route,
    },
    http::{
        body::must_have_length,
        error::{Kind, Problem},
        headers::{PREFERENCE_APPLIED, RECORD_TOMBSTONE},
        path, preferences,
        schema::{any, array, bytes, object, string},
    },
    records::input::record_from_request,
    streams::{
        identity::{self, Identity},
        produce::{check_partition, describe_request},
    },
    upload::{self, Results, Source, UploadBody},
};

pub(crate) fn routes() -> Vec<Route> {
    let row = |(method, id)| {
        let route = Route::new(method, "/v1/streams/{topic}/records:bulk", id, bulk)
            .summary("Writes any number of records, and returns one result line for each.")
            .body("application/x-ndjson", string())
            .body("application/json", array(any()))
            .body("text/plain", string())
            .body("application/cbor-seq", bytes())
            .body("application/vnd.tidemark.record+ndjson", string())
            .body("application/vnd.tidemark.record+cbor-seq", bytes())
            .body("application/cloudevents-batch+json", array(object(&[("id", string()), ("source", string())])))
            .response(200, Upload::MEDIA_TYPE, string())
            .error_body(Upload::MEDIA_TYPE, string());
        identity::describe(describe_request(items::describe_csv(route)))
    };
    [(Method::POST, "writeRecords"), (Method::PUT, "putRecords")].map(row).into()
}

async fn bulk(State(bridge): State<Bridge>, Path(topic): Path<String>, request: Request) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    let upload = Upload::open(&bridge, topic, &head, UploadBody::new(Some(body))).await.map_err(Problem::closing)?;
    let minimal = upload.minimal;
    let mut response = upload::run(bridge, &head, upload).await;
    if minimal {
        response.headers_mut().insert(PREFERENCE_APPLIED, HeaderValue::from_static("return=minimal"));
    }
    Ok(response)
}

struct Upload {
    bridge: Bridge,
    topic: String,
    denials: Denials,
    reader: Reader,
    writer: Writer,
    /// Whether only failures and a summary are sent.
    minimal: bool,
    /// The number of the last line that has a result.
    line: u64,
}

impl Upload {
    /// Validates the request.
    async fn open(bridge: &Bridge, topic: String, head: &Parts, body: UploadBody) -> Result<Self, Problem> {
        path::topic(&topic)?;
        let headers = &head.headers;
        must_have_length(headers)?;
        if headers.contains_key(RECORD_TOMBSTONE) {
            return Err(Problem::new(Kind::InvalidHeader, "to upload tombstones, send envelopes whose value is null"));
        }
        let options = Vec::from_iter(CsvOptions::all().into_iter().map(|(name, _)| name));
        let options: &[&str] = if items::is_csv(head) { &options } else { &[] };
        let (template, identity) = (record_from_request(head, None, &bridge.config, options)?, Identity::of(headers)?);
        let mut reader = Reader::new(bridge, head, template.clone(), body)?;
        // The client of a chunked upload may wait for the result of each line.
        reader.holds_last_record = identity.is_some() && !headers.contains_key(TRANSFER_ENCODING);
        let writer = Writer::open(bridge, topic.clone(), identity, reader.format).await?;
        check_partition(&template, writer.partition_count())?;
        let (denials, minimal) = (Denials::of(&head.extensions), preferences::minimal(headers));
        Ok(Self { bridge: bridge.clone(), topic, denials, reader, writer, minimal, line: 0 })
    }
}

impl Source for Upload {
    type Chunk = Vec<Line>;
    type Error = Problem;
    const MEDIA_TYPE: &'static str = "application/x-ndjson";

    async fn read(&mut self) -> Result<Option<Vec<Line>>, Problem> {
        Ok(Some(self.reader.next_chunk().await?).filter(|chunk| !chunk.is_empty()))
    }

    async fn write(&mut self, chunk: Vec<Line>, results: &mut Results) -> Result<(), Problem> {
        let (mut text, mut ending) = (Vec::new(), Ok(()));
        for (line, outcome) in alongside(self.writer.write(chunk), self.reader.read_ahead()).await {
            match outcome {
                Outcome::Done(Ok(stored)) => {
                    let expired = Expired::of(&self.bridge.session, &self.topic, stored.position).await;
                    results.tally.stored(stored.is_repeat, expired);
                    if !self.minimal {
                        lines::stored(&mut text, line, stored, expired);
                    }
                }
                Outcome::Done(Err(problem)) => {
                    results.tally.failed(problem.status());
                    lines::failed(&mut text, line, &problem);
                }
                Outcome::Fatal(problem) => {
                    ending = Err(problem);
                    break;
                }
            }
            self.line = line;
        }
        let throttle = self.bridge.session.client.throttled_for(Traffic::Produce);
        self.reader.adapt(self.writer.takes_more, throttle.is_some());
        results.push(&text);
        ending.map_err(|problem| match throttle {
            // The record has timed out while it waited for the quota.
            Some(wait) if problem.is_timeout() => throttled(&self.bridge, wait).member("maybe_written", true),
            _ => problem,
        })
    }

    fn body(&mut self) -> &mut UploadBody {
        &mut self.reader.body
    }

    fn is_inside_record(&self) -> bool {
        self.reader.is_inside_record()
    }

    fn complete(&mut self, results: &mut Results) {
        for note in self.reader.items.notes() {
            results.push(format!("{}\n", serde_json::json!({ "note": note })).as_bytes());
        }
        if self.minimal {
            results.push(lines::summary(&results.tally).as_bytes());
        }
    }

    fn abort(&mut self, problem: Problem, results: &mut Results) -> Response {
        let problem = self.denials.challenge(problem).member("line", self.line + 1);
        results.push(lines::aborted(&problem).as_bytes());
        problem.closing().into_response()
    }
}

/// Runs `background` for as long as `main` takes.
async fn alongside<T>(main: impl Future<Output = T>, background: impl Future) -> T {
    let background = async {
        background.await;
        pending().await
    };
    tokio::select! {
        biased;
        output = main => output,
        never = background => never,
    }
}
