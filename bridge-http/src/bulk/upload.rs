//! The route of bulk uploads, and the task that runs one.

use std::{future::pending, io, sync::Arc, time::Duration};

use axum::{
    body::Body,
    extract::{Path, Request, State},
    http::{HeaderValue, Method, header::CONTENT_TYPE},
    response::{IntoResponse, Response},
};
use futures_util::{StreamExt, future::join, stream};
use serde_json::json;
use tokio::{sync::mpsc, time::timeout};

use super::{
    reader::Reader,
    results::{Piece, Results},
    writer::{Outcome, Writer},
};
use crate::{
    access::Expiry,
    body::must_have_length,
    bridge::Bridge,
    error::{Kind, Problem},
    guard::Exchange,
    headers::{PREFERENCE_APPLIED, RECORD_TOMBSTONE, X_ACCEL_BUFFERING},
    identity::{self, Identity},
    path, preferences,
    produce::{check_partition, describe_record_headers, record_from_request},
    route::Route,
    schema::{any, array, bytes, object, string},
};

/// How long a client has to read the last line of an aborted upload before the connection is closed.
const ABORT_DELAY: Duration = Duration::from_millis(500);

pub(crate) fn routes() -> Vec<Route> {
    let route = Route::new(Method::POST, "/v1/streams/{topic}/records:bulk", "writeRecords", bulk)
        .summary("Writes any number of records, and returns one result line for each.")
        .body("application/x-ndjson", string())
        .body("application/json", array(any()))
        .body("text/plain", string())
        .body("application/cbor-seq", bytes())
        .body("application/vnd.tidemark.record+ndjson", string())
        .body("application/vnd.tidemark.record+cbor-seq", bytes())
        .body("application/cloudevents-batch+json", array(object(&[("id", string()), ("source", string())])))
        .response(200, "application/x-ndjson", string());
    vec![identity::describe(describe_record_headers(route))]
}

async fn bulk(State(bridge): State<Bridge>, Path(topic): Path<String>, request: Request) -> Result<Response, Problem> {
    let minimal = preferences::minimal(request.headers());
    let mut pieces = start(bridge, topic, request, minimal).await.map_err(Problem::closing)?;
    // The status is sent with the first result, so that an upload that fails at once gets an error status.
    let first = pieces.recv().await.transpose().map_err(Problem::closing)?;
    let rest = stream::unfold((pieces, false), |(mut pieces, aborted)| async move {
        match pieces.recv().await {
            Some(Ok(lines)) => Some((Ok(lines), (pieces, false))),
            Some(Err(problem)) => {
                let error = problem.to_json();
                let line = json!({"line": error["line"], "status": error["status"], "aborted": true, "error": error});
                Some((Ok(format!("{line}\n").into()), (pieces, true)))
            }
            // The response stays incomplete, so that clients that only check the status notice the failure.
            None => aborted.then(|| (Err(io::Error::other("the upload was aborted")), (pieces, false))),
        }
    });
    let body = Body::from_stream(stream::iter(first.map(Ok)).chain(rest));
    let mut response = ([(CONTENT_TYPE, "application/x-ndjson"), (X_ACCEL_BUFFERING, "no")], body).into_response();
    if minimal {
        response.headers_mut().insert(PREFERENCE_APPLIED, HeaderValue::from_static("return=minimal"));
    }
    Ok(response)
}

/// Validates the request and starts its task, which ends when the returned receiver is dropped.
async fn start(
    bridge: Bridge,
    topic: String,
    request: Request,
    minimal: bool,
) -> Result<mpsc::Receiver<Piece>, Problem> {
    path::topic(&topic)?;
    let (parts, body) = request.into_parts();
    must_have_length(&parts.headers)?;
    if parts.headers.contains_key(RECORD_TOMBSTONE) {
        return Err(Problem::new(Kind::InvalidHeader, "to upload tombstones, send envelopes whose value is null"));
    }
    if let Some(exchange) = parts.extensions.get::<Arc<Exchange>>() {
        exchange.allow_long_body();
    }
    let template = record_from_request(&parts)?;
    let reader = Reader::new(&bridge, &parts.headers, template.clone(), body)?;
    let writer = Writer::open(&bridge, topic, Identity::of(&parts.headers)?, reader.format).await?;
    check_partition(&template, writer.partition_count)?;
    let (sender, receiver) = mpsc::channel(2);
    let upload = Upload {
        bridge,
        expiry: parts.extensions.get().copied(),
        reader,
        writer,
        results: Results::new(sender.clone(), minimal),
    };
    #[allow(clippy::disallowed_methods, reason = "hyper does not poll a response that the client is not reading")]
    tokio::spawn(async move {
        tokio::select! {
            () = upload.run(&sender) => {}
            () = sender.closed() => {}
        }
    });
    Ok(receiver)
}

struct Upload {
    bridge: Bridge,
    expiry: Option<Expiry>,
    reader: Reader,
    writer: Writer,
    results: Results,
}

impl Upload {
    async fn run(mut self, sender: &mpsc::Sender<Piece>) {
        let Err(problem) = self.write_all().await else {
            self.results.push_summary();
            return self.results.flush().await;
        };
        let report = async {
            self.results.flush().await;
            let _ = sender.send(Err(problem.member("line", self.results.line + 1))).await;
            let _ = timeout(ABORT_DELAY, sender.closed()).await;
        };
        // A client that is blocked in sending would never read the report.
        alongside(report, self.reader.discard()).await;
    }

    async fn write_all(&mut self) -> Result<(), Problem> {
        loop {
            let chunk = tokio::select! {
                biased;
                () = self.bridge.stopped() => return Err(Problem::new(Kind::BrokerUnavailable, "the bridge is stopping")),
                chunk = alongside(self.reader.next_chunk(), self.results.flush()) => chunk?,
            };
            if chunk.is_empty() {
                return Ok(());
            }
            self.expiry.map_or(Ok(()), Expiry::check)?;
            let background = join(self.results.flush(), self.reader.read_ahead());
            for (line, outcome) in alongside(self.writer.write(chunk), background).await {
                match outcome {
                    Outcome::Done(result) => self.results.push(line, result),
                    Outcome::Fatal(problem) => return Err(problem),
                }
            }
            self.results.limit_backlog(&self.bridge).await;
        }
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
