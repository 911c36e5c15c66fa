//! Serves `/metrics` without a bridge: for a standalone mirror, and together with the probes while a broker starts.

use std::{sync::Arc, time::Duration};

use axum::{
    Json,
    http::{Method, Request, StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse, Response},
};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use serde_json::json;
use tidemark_gateway::{ByteStream, Tls};
use tokio::{
    net::TcpListener,
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{
    MetricsPage,
    http::error::{Kind, Problem},
};

const CONNECTIONS_MAX: usize = 32;
/// Each connection carries one request, which must be complete within this time.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Responds to `GET /metrics` with `page()` until the future is dropped. There is no TLS and no authentication.
pub async fn serve_metrics(listener: TcpListener, page: MetricsPage) {
    let other = |_: &str| (StatusCode::NOT_FOUND, "this port serves only GET /metrics\n").into_response();
    serve(&listener, None, page, other, std::future::pending()).await;
}

/// Responds to `/healthy` and `/metrics`, and with 503 to everything else, until `started` resolves. The requests that
/// have arrived by then still get their responses.
pub async fn serve_while_starting(
    listener: &TcpListener,
    tls: Option<Arc<dyn Tls>>,
    page: MetricsPage,
    started: impl Future<Output = ()>,
) {
    let other = |path: &str| match path {
        "/healthy" => Json(json!({"healthy": true})).into_response(),
        _ => {
            let detail =
                "the broker is recovering its data or waiting for a majority of its cluster; its log says which";
            Problem::new(Kind::BrokerUnavailable, detail).into_response()
        }
    };
    serve(listener, tls, page, other, started).await;
}

async fn serve(
    listener: &TcpListener,
    tls: Option<Arc<dyn Tls>>,
    page: MetricsPage,
    other: fn(&str) -> Response,
    until: impl Future<Output = ()>,
) {
    let (mut connections, mut until) = (JoinSet::new(), std::pin::pin!(until));
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => accepted,
            Some(_) = connections.join_next() => continue,
            () = &mut until => return connections.detach_all(),
        };
        let Ok((stream, peer)) = accepted else {
            sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        let (page, tls) = (page.clone(), tls.clone());
        let service = service_fn(move |request: Request<Incoming>| {
            let response = match (request.method(), request.uri().path()) {
                (&Method::GET | &Method::HEAD, "/metrics") => {
                    ([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], page()).into_response()
                }
                (&Method::GET | &Method::HEAD, path) => other(path),
                _ => other(""),
            };
            std::future::ready(Ok::<_, !>(response))
        });
        connections.spawn(timeout(CONNECTION_TIMEOUT, async move {
            let stream: Box<dyn ByteStream> = match tls {
                Some(tls) => tls.accept(stream, peer.ip()).await.ok()?.stream,
                None => Box::new(stream),
            };
            http1::Builder::new()
                .keep_alive(false)
                .title_case_headers(true)
                .serve_connection(TokioIo::new(stream), service)
                .await
                .ok()
        }));
    }
}
