//! The rows of the route table for Durable Streams.

use std::sync::Arc;

use axum::{
    http::{
        HeaderValue, Method,
        header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, X_CONTENT_TYPE_OPTIONS},
    },
    response::Response,
};
use futures_util::FutureExt;

use super::{append, create, read, remove};
use crate::{
    bridge::route::Route,
    http::schema::{any, bytes, one_of, string, unsigned},
};

const PATH: &str = "/v1/ds/{stream}";

pub(crate) fn routes() -> Vec<Route> {
    let rows = [
        Route::new(Method::PUT, PATH, "createDurableStream", create::create)
            .summary("Creates a durable stream or a fork. The body is its first content.")
            .header("Stream-TTL", unsigned(), "The stream expires after this many seconds without a read or write.")
            .header("Stream-Expires-At", string(), "The stream expires at this time (RFC 3339).")
            .header("Stream-Closed", string(), "With true, the body is the stream's whole content.")
            .header("Stream-Forked-From", string(), "The path of the stream to fork.")
            .header("Stream-Fork-Offset", string(), "The fork inherits the messages before this offset.")
            .header("Stream-Fork-Sub-Offset", unsigned(), "The fork also inherits this many bytes or JSON messages.")
            .body("application/json", any())
            .body("application/octet-stream", bytes())
            .status(200, "The stream exists with the same settings.")
            .status(201, "The stream was created."),
        Route::new(Method::POST, PATH, "appendToDurableStream", append::append)
            .summary("Appends to a durable stream, closes it, or does both.")
            .header("Stream-Seq", string(), "This text must sort after that of the previous append.")
            .header("Stream-Closed", string(), "With true, this request is the stream's last.")
            .header("Producer-Id", string(), "The id of a producer whose retries must not be stored twice.")
            .header("Producer-Epoch", unsigned(), "A higher epoch fences earlier instances of the producer.")
            .header("Producer-Seq", unsigned(), "The number of this request within the epoch, from 0.")
            .body("application/json", any())
            .body("application/octet-stream", bytes())
            .status(200, "The producer's request was stored.")
            .status(204, "The request was stored, or it repeats a stored request of its producer."),
        Route::new(Method::GET, PATH, "readDurableStream", read::read)
            .summary("Reads a durable stream.")
            .query("offset", string(), "A value of Stream-Next-Offset, -1 for the beginning, or now.")
            .query("live", one_of(&["long-poll", "sse"]), "How to wait for new messages.")
            .query("cursor", string(), "The Stream-Cursor of the previous response.")
            .status(200, "The messages from the offset on.")
            .status(204, "The long poll ended without a message.")
            .status(304, "If-None-Match names the current ETag."),
        Route::new(Method::HEAD, PATH, "describeDurableStream", read::describe)
            .summary("Returns the content type, the end and the expiry of a durable stream.")
            .status(200, "The stream exists."),
        Route::new(Method::DELETE, PATH, "deleteDurableStream", remove::delete)
            .summary("Deletes a durable stream.")
            .status(204, "The stream was deleted."),
    ];
    let protect = |mut route: Route| {
        let handler = route.handler;
        route.handler = Arc::new(move |request, bridge| handler(request, bridge).map(add_browser_headers).boxed());
        route
    };
    rows.map(protect).into()
}

/// Writers choose the content type, so a browser must not run a stream as a page or script of the bridge's origin.
fn add_browser_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox; default-src 'none'"));
    headers.insert("cross-origin-resource-policy", HeaderValue::from_static("same-origin"));
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}
