//! Sends one request, through the proxy of the environment if it has one.

use std::{error::Error, io, net::IpAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::{Request, StatusCode, Uri};
use reqwest::{Client, ClientBuilder, NoProxy, Proxy, redirect::Policy};
use rustls::{ClientConfig, RootCertStore};
use tidemark_tls::explained;

/// How long the proxy and then a direct connection get at first. A broker gives a whole login 10 seconds.
const FIRST_PATIENCE: Duration = Duration::from_secs(3);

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
    let attempt = |proxy, patience| explained(start(request.clone(), tls.clone(), proxy, patience));
    let is_unconnected = |result: &io::Result<reqwest::Response>| {
        result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotConnected)
    };
    let exchange = async {
        let proxy = proxy_for(request.uri());
        let mut response = attempt(proxy.clone(), if proxy.is_some() { FIRST_PATIENCE } else { limits.time }).await;
        if proxy.is_some() && is_unconnected(&response) {
            let first = std::mem::replace(&mut response, attempt(None, FIRST_PATIENCE).await);
            if is_unconnected(&response) {
                // The link may only be slow.
                response = attempt(proxy, limits.time)
                    .await
                    .map_err(|error| io::Error::other(format!("with HTTPS_PROXY set: {error}")));
            } else if let Err(error) = first {
                tracing::warn!(host = request.uri().host(), %error, "HTTPS_PROXY has failed, so the connection is direct; add the host to NO_PROXY");
            }
        }
        let response = response?;
        let (status, body) = (response.status(), Limited::new(reqwest::Body::from(response), limits.bytes));
        match body.collect().await {
            Err(error) if status.is_success() => {
                Err(io::Error::other(format!("the response is cut or too large ({error})")))
            }
            body => Ok((status, body.unwrap_or_default().to_bytes())),
        }
    };
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, format!("no response arrived within {:?}", limits.time));
    tokio::time::timeout(limits.time, exchange).await.map_err(late)?
}

pub(crate) fn proxy_for(url: &Uri) -> Option<String> {
    variable("https_proxy").filter(|_| url.scheme_str() == Some("https") && !is_loopback(url))
}

fn variable(name: &str) -> Option<String> {
    [name.to_owned(), name.to_uppercase()]
        .into_iter()
        .filter_map(|name| std::env::var(name).ok())
        .find(|value| !value.is_empty())
}

async fn start(
    request: Request<String>,
    tls: ClientConfig,
    proxy: Option<String>,
    time: Duration,
) -> io::Result<reqwest::Response> {
    let builder = builder(request.uri(), tls, proxy)?.pool_max_idle_per_host(0);
    async { builder.connect_timeout(time).build()?.execute(request.try_into()?).await }.await.map_err(first_cause)
}

pub(crate) fn builder(server: &Uri, tls: ClientConfig, proxy: Option<String>) -> io::Result<ClientBuilder> {
    let mut builder =
        Client::builder().tls_backend_preconfigured(tls).user_agent("tidemark").redirect(Policy::none()).no_proxy();
    if let Some(url) = proxy {
        let proxy =
            Proxy::https(url).map_err(|_| io::Error::new(io::ErrorKind::NotConnected, "its value is not a URL"))?;
        // reqwest knows neither `*.example` nor `host:port`.
        let port = format!(":{},", server.port_u16().unwrap_or(443));
        let exceptions =
            (variable("no_proxy").unwrap_or_default().replace(' ', ",") + ",").replace("*.", ".").replace(&port, ",");
        builder = builder.proxy(proxy.no_proxy(NoProxy::from_string(&exceptions)));
    }
    Ok(builder)
}

/// The outer errors say only that a request has failed.
pub(crate) fn first_cause(error: reqwest::Error) -> io::Error {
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
pub(crate) fn trusting_nobody() -> io::Result<ClientConfig> {
    let builder = ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
        .with_safe_default_protocol_versions();
    Ok(builder.map_err(io::Error::other)?.with_root_certificates(RootCertStore::empty()).with_no_client_auth())
}
