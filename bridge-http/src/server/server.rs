//! Accepts connections and serves their requests until shutdown.
//!
//! Each connection has a task, which ends with [`serve`]. Requests run in the task of their connection, except for bulk
//! uploads.

use std::{
    future::{Future, pending},
    io::{self, Write},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use axum::{Router, body::Body, response::IntoResponse};
use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tidemark_client::Client;
use tidemark_gateway::{AcceptedConnection, ByteStream, Host};
use tokio::{
    net::TcpListener,
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};
use tower::Service;

use super::{
    port::{Port, Socket},
    router,
};
use crate::{
    BridgeConfig, MetricsPage,
    bridge::{
        Bridge, Embedding,
        metrics::{GaugeGuard, add},
    },
    http::{
        credential::Source,
        error::Problem,
        guard::{CURSOR_BYTES_MAX, Exchange, GuardedStream, ResponseBody},
        keep_alive,
        occupancy::Occupancy,
        origin::RequestOrigin,
        path,
        proxy::BaseUrl,
    },
    rest::Instances,
};

/// The size limit of hyper's buffers for a connection.
const HTTP_BUFFER_BYTES: usize = 32 * 1024;
/// The pause after a failed accept, which usually means that no file descriptors are left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Serves HTTP on `listener` for the cluster of `client` until `shutdown` resolves. It then accepts no more
/// connections, ends long polls, and gives running requests [`BridgeConfig::shutdown_timeout`].
///
/// `/metrics` returns `metrics_page()` followed by the bridge's own metrics. The function needs a tokio runtime.
///
/// # Errors
/// None at present: a failed accept is logged and retried.
pub async fn serve(
    listener: TcpListener,
    client: Client,
    config: BridgeConfig,
    metrics_page: MetricsPage,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    serve_in(Host::default(), listener, client, config, metrics_page, shutdown).await
}

/// Like [`serve`], with the TLS, logins and peers of `host`.
///
/// # Errors
/// The same as [`serve`].
pub async fn serve_in(
    host: Host,
    listener: TcpListener,
    client: Client,
    config: BridgeConfig,
    metrics_page: MetricsPage,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    serve_on(host, Port::Tcp(listener), client, config, metrics_page, shutdown).await
}

/// Like [`serve_in`], for any source of connections.
///
/// # Errors
/// The same as [`serve`].
pub async fn serve_on(
    host: Host,
    listener: Port,
    client: Client,
    config: BridgeConfig,
    metrics_page: MetricsPage,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    accept_all(Embedding { host, ..Embedding::default() }, listener, client, config, metrics_page, shutdown).await;
    Ok(())
}

/// Like [`serve_on`], for a bridge inside a broker, which can also serve devices.
pub fn serve_embedded(
    embedding: Embedding,
    listener: Port,
    client: Client,
    config: BridgeConfig,
    metrics_page: MetricsPage,
    shutdown: BoxFuture<'static, ()>,
) -> BoxFuture<'static, ()> {
    Box::pin(accept_all(embedding, listener, client, config, metrics_page, shutdown))
}

async fn accept_all(
    embedding: Embedding,
    mut listener: Port,
    client: Client,
    config: BridgeConfig,
    metrics_page: MetricsPage,
    shutdown: impl Future<Output = ()>,
) {
    let mut shutdown = std::pin::pin!(shutdown);
    let (stop, stopping) = watch::channel(false);
    let bridge = Bridge::new(client, config.with_earlier_names(), embedding, metrics_page, stopping);
    let routes = router::router(bridge.clone());
    let (mut connections, mut occupancy) = (JoinSet::new(), Occupancy::default());
    let mut session_expiry = std::pin::pin!(bridge.sessions.expire());
    let next_outage = || bridge.probe.as_ref().map_or_else(|| pending().boxed(), |probe| probe.next_outage());
    let mut outage = next_outage();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            // The other node has counted the client's connection against its own limit.
            Some(AcceptedConnection { stream, address, identity }) = accept_peer(&bridge) => {
                let source = Source { address, identity, logins: None, is_encrypted: false, is_peer: true };
                connections.spawn(connection(bridge.clone(), routes.clone(), stream, source, Arc::default()));
                continue;
            }
            () = &mut session_expiry => continue,
            // An event stream would otherwise stay open and empty.
            () = &mut outage => {
                connections.abort_all();
                outage = next_outage();
                continue;
            }
            Some(_) = connections.join_next() => continue,
            () = &mut shutdown => break,
        };
        match accepted {
            Ok((stream, peer)) => {
                while connections.try_join_next().is_some() {}
                let Some(exchange) = occupancy.admit(connections.len(), bridge.config.connections_max) else {
                    refuse(&bridge, stream);
                    continue;
                };
                let address = peer.to_canonical();
                connections.spawn(client_connection(bridge.clone(), routes.clone(), stream, address, exchange));
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept an HTTP connection; retrying");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    drop(listener);
    stop.send_replace(true);
    let all = async { while connections.join_next().await.is_some() {} };
    if timeout(bridge.config.shutdown_timeout, all).await.is_err() {
        tracing::warn!(open = connections.len(), "closing connections that did not finish before the shutdown timeout");
        connections.shutdown().await;
    }
    // If no coordinator responds, the instances leave their groups by the session timeout.
    let instances = bridge.states.get::<Instances>();
    let _ = tokio::join!(timeout(bridge.config.shutdown_timeout, instances.close()), bridge.sessions.close());
}

async fn accept_peer(bridge: &Bridge) -> Option<AcceptedConnection> {
    bridge.host.peers.as_ref()?.accept().await
}

/// Sends a 503 to a connection above the limit, if that is possible without blocking.
fn refuse(bridge: &Bridge, stream: Socket) {
    add(&bridge.counters.connections_refused, 1);
    const RESPONSE: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nConnection: close\r\n\
        Content-Type: application/problem+json\r\n\r\n\
        {\"type\":\"/problems/overloaded\",\"title\":\"the bridge is overloaded\",\"status\":503,\
        \"detail\":\"too many connections; tidemark.http.connections.max sets the limit\",\"retryable\":true,\"kafka_error\":null}";
    // A response over TLS would need a handshake.
    if let (None, Socket::Tcp(stream)) = (&bridge.host.tls, stream)
        && let Ok(mut stream) = stream.into_std()
    {
        let _ = stream.write(RESPONSE);
        let _ = stream.shutdown(std::net::Shutdown::Write);
    }
}

/// Performs the TLS handshake if the bridge serves HTTPS, and then serves the connection.
async fn client_connection(bridge: Bridge, routes: Router, stream: Socket, address: IpAddr, exchange: Arc<Exchange>) {
    if let Socket::Tcp(stream) = &stream
        && let Err(error) = stream.set_nodelay(true)
    {
        tracing::debug!(%error, "a connection closed before it was set up");
        return;
    }
    let is_encrypted = bridge.host.tls.is_some() && matches!(stream, Socket::Tcp(_));
    let plain = |stream: Box<dyn ByteStream>| (AcceptedConnection { stream, address, identity: None }, None);
    let (AcceptedConnection { stream, address, identity }, logins) = match (stream, &bridge.host.tls) {
        (Socket::InProcess(stream), _) => plain(Box::new(stream)),
        (Socket::Tcp(stream), None) => plain(Box::new(stream)),
        (Socket::Tcp(stream), Some(tls)) => {
            match timeout(bridge.config.head_timeout, tls.accept_with_logins(stream, address)).await {
                Ok(Ok(accepted)) => accepted,
                // The acceptor logs failed handshakes.
                Ok(Err(_)) | Err(_) => return,
            }
        }
    };
    let source = Source { address, identity, logins, is_encrypted, is_peer: false };
    connection(bridge, routes, stream, source, exchange).await;
}

/// Serves one connection to its end.
async fn connection(
    bridge: Bridge,
    routes: Router,
    stream: Box<dyn ByteStream>,
    source: Source,
    exchange: Arc<Exchange>,
) {
    let _open = GaugeGuard::new(&bridge.counters.connections);
    let source = Arc::new(source);
    let guarded = GuardedStream::new(stream, Arc::clone(&exchange), bridge.config.limits());
    let service = service_fn(|request| response(&bridge, &routes, &exchange, &source, request));
    let mut serving = std::pin::pin!(
        http1::Builder::new()
            // Arduino's HTTP client knows only Content-Length and Transfer-Encoding, not their lower case.
            .title_case_headers(true)
            .max_headers(bridge.config.headers_max)
            .max_buf_size(HTTP_BUFFER_BYTES.max(bridge.config.head_bytes_max + 2 * CURSOR_BYTES_MAX))
            .serve_connection(TokioIo::new(guarded), service)
    );
    // The set polls its future only when that is woken, which saves a lock that all connections share.
    let mut stopped = FuturesUnordered::from_iter([bridge.stopped()]);
    let ended = tokio::select! {
        ended = serving.as_mut() => ended,
        _ = stopped.next() => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection ended early");
    }
}

async fn response(
    bridge: &Bridge,
    routes: &Router,
    exchange: &Arc<Exchange>,
    source: &Arc<Source>,
    request: Request<Incoming>,
) -> Result<Response<ResponseBody>, !> {
    let method = request.method().clone();
    let kept = keep_alive::is_wanted(&request);
    let mut response = match exchange.refusal() {
        Some(refusal) => Problem::from(refusal).into_response(),
        None => route(bridge, routes, exchange, source, request).await,
    };
    if exchange.abandons_body() {
        keep_alive::refuse(response.headers_mut());
    } else if let Some(announcement) = bridge.keep_alive.as_ref().filter(|_| kept && !*bridge.stopping.borrow()) {
        keep_alive::announce(response.headers_mut(), announcement);
    }
    let method = if exchange.refusal().is_some() { "other" } else { method.as_str() };
    bridge.counters.request(method, response.status().as_u16());
    Ok(response.map(|body| ResponseBody::new(body, Arc::clone(exchange))))
}

/// Checks the origin and the path of a well-formed request, and routes it.
async fn route(
    bridge: &Bridge,
    routes: &Router,
    exchange: &Arc<Exchange>,
    source: &Arc<Source>,
    mut request: Request<Incoming>,
) -> Response<Body> {
    let mut base_url = BaseUrl::of(request.headers(), source.address, &bridge.config.trusted_proxies);
    base_url.derive_prefix(request.uri().path());
    if source.is_encrypted {
        base_url.scheme.get_or_insert_with(|| "https".to_owned());
    }
    let origin = match RequestOrigin::validate(request.headers(), &base_url, &bridge.config.allowed_origins) {
        Ok(origin) => origin,
        Err(problem) => return router::before_handler(problem, request.uri()).into_response(),
    };
    let mut response = if let Some(response) = origin.preflight(request.method(), request.headers()) {
        response
    } else if let Err(problem) = path::validate(request.uri().path()) {
        router::before_handler(problem, request.uri()).into_response()
    } else {
        if let Some(path) = path::normalized(request.uri().path()) {
            let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
            *request.uri_mut() = (path + &query).parse().unwrap_or_default();
        }
        request.extensions_mut().insert(Arc::clone(exchange));
        request.extensions_mut().insert(Arc::new(base_url));
        request.extensions_mut().insert(Arc::clone(source));
        let request = request.map(|body| exchange.watch_end(Body::new(body)));
        match router::plain_post(bridge, &request).map(str::to_owned) {
            Some(topic) => router::serve_plain_post(bridge, topic, request).await,
            None => routes.clone().call(request).await.unwrap_or_else(|never| match never {}),
        }
    };
    origin.permit(response.headers_mut());
    response
}
