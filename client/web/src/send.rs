//! Sends one request, through the proxy of the environment if it has one.

use std::{error::Error, io, net::IpAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::{Request, StatusCode, Uri};
use reqwest::{Client, NoProxy, Proxy, redirect::Policy};
use rustls::{ClientConfig, RootCertStore};
use tidemark_tls::explained;

/// What a response may take.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The size of its body.
    pub bytes: usize,
    /// The time until its last byte.
    pub time: Duration,
}

/// Whether a URL names this machine.
pub fn is_loopback(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Returns the status and the body of the response. Redirects are not followed, and HTTPS needs `tls`.
///
/// HTTPS to another machine goes through `HTTPS_PROXY`, unless `NO_PROXY` has the host. If the proxy gives no
/// connection, a direct one is tried, because a site's proxy often cannot reach the site's own servers.
///
/// # Errors
/// No response arrived within the limits. A failure of TLS is the inner error. No text contains the URL.
pub async fn send(
    request: Request<String>,
    tls: Option<Arc<ClientConfig>>,
    limits: Limits,
) -> io::Result<(StatusCode, Bytes)> {
    let tls = tls.map_or_else(trusting_nobody, |tls| Ok(Arc::unwrap_or_clone(tls)))?;
    let attempt = |proxy| explained(start(request.clone(), tls.clone(), proxy, limits.time));
    let exchange = async {
        let mut variables = ["https_proxy", "HTTPS_PROXY"].into_iter().filter_map(|name| std::env::var(name).ok());
        let proxy = variables
            .find(|url| !url.is_empty())
            .filter(|_| request.uri().scheme_str() == Some("https") && !is_loopback(request.uri()));
        let response = match (proxy.is_some(), attempt(proxy).await) {
            (true, Err(first)) if first.kind() == io::ErrorKind::NotConnected => {
                attempt(None).await.map_err(|direct| match direct.kind() {
                    io::ErrorKind::NotConnected => {
                        io::Error::other(format!("with HTTPS_PROXY: {first}; without it: {direct}"))
                    }
                    _ => direct,
                })?
            }
            (_, response) => response?,
        };
        let (status, body) = (response.status(), Limited::new(reqwest::Body::from(response), limits.bytes));
        Ok((status, body.collect().await.map_err(io::Error::other)?.to_bytes()))
    };
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, format!("no response arrived within {:?}", limits.time));
    tokio::time::timeout(limits.time, Box::pin(exchange)).await.map_err(late)?
}

async fn start(
    request: Request<String>,
    tls: ClientConfig,
    proxy: Option<String>,
    time: Duration,
) -> io::Result<reqwest::Response> {
    let mut builder = Client::builder()
        .tls_backend_preconfigured(tls)
        .user_agent("tidemark")
        .redirect(Policy::none())
        .pool_max_idle_per_host(0)
        .no_proxy();
    if let Some(url) = proxy {
        let proxy =
            Proxy::https(url).map_err(|_| io::Error::new(io::ErrorKind::NotConnected, "its value is not a URL"))?;
        builder = builder.proxy(proxy.no_proxy(NoProxy::from_env())).connect_timeout(time / 2);
    }
    async { builder.build()?.execute(request.try_into()?).await }.await.map_err(first_cause)
}

/// The outer errors say only that a request has failed.
fn first_cause(error: reqwest::Error) -> io::Error {
    let (kind, error) =
        (if error.is_connect() { io::ErrorKind::NotConnected } else { io::ErrorKind::Other }, error.without_url());
    let mut cause: &(dyn Error + 'static) = &error;
    while let Some(inner) =
        cause.downcast_ref().and_then(io::Error::get_ref).map_or(cause.source(), |inner| Some(inner))
    {
        cause = inner;
    }
    match cause.downcast_ref::<rustls::Error>() {
        Some(tls) => io::Error::new(io::ErrorKind::InvalidData, tls.clone()),
        None => io::Error::new(kind, cause.to_string()),
    }
}

/// reqwest wants a configuration also for plain HTTP.
#[allow(deprecated, reason = "ring is the provider of all other connections")]
fn trusting_nobody() -> io::Result<ClientConfig> {
    let builder = ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
        .with_safe_default_protocol_versions();
    Ok(builder.map_err(io::Error::other)?.with_root_certificates(RootCertStore::empty()).with_no_client_auth())
}
