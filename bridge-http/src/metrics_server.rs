//! Serves only `/metrics`, for a process without a bridge such as a standalone mirror.

use std::{convert::Infallible, time::Duration};

use axum::{
    http::{Method, Request, StatusCode, header::CONTENT_TYPE},
    response::IntoResponse,
};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{
    net::TcpListener,
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::MetricsPage;

const CONNECTIONS_MAX: usize = 32;
/// Each connection carries one request, which must be complete within this time.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Responds to `GET /metrics` with `page()` until the future is dropped. There is no TLS and no authentication.
pub async fn serve_metrics(listener: TcpListener, page: MetricsPage) {
    let mut connections = JoinSet::new();
    loop {
        if connections.len() >= CONNECTIONS_MAX {
            connections.join_next().await;
        }
        let Ok((stream, _)) = listener.accept().await else {
            sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        let page = page.clone();
        let service = service_fn(move |request: Request<Incoming>| {
            let response = match (request.method(), request.uri().path()) {
                (&Method::GET | &Method::HEAD, "/metrics") => {
                    ([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], page()).into_response()
                }
                _ => (StatusCode::NOT_FOUND, "this port serves only GET /metrics\n").into_response(),
            };
            std::future::ready(Ok::<_, Infallible>(response))
        });
        let connection = http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), service);
        connections.spawn(timeout(CONNECTION_TIMEOUT, connection));
    }
}
