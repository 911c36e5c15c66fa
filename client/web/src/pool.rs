//! Connections to one server that stay open between requests. They follow the rules of `send` for the proxy.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use hyper::{Request, Uri};
use reqwest::{Body, Client, Response};
use rustls::ClientConfig;
use tidemark_tls::{Snapshot, Store, Trust, Verifier, explained};

use crate::send::{builder, first_cause, proxy_for, trusting_nobody};

const CONNECT_TIME_MAX: Duration = Duration::from_secs(12);
/// An idle connection is closed early, so that a request rarely meets one that the server is closing.
const IDLE_TIME_MAX: Duration = Duration::from_secs(15);
const IDLE_CONNECTIONS_MAX: usize = 32;

/// The CAs that may have signed a server's certificate.
#[derive(Debug, Clone)]
pub struct Authorities {
    setting: &'static str,
    from_file: Option<ClientConfig>,
}

impl Authorities {
    /// Reads a file now. Without one, the first use of HTTPS loads the CAs of the operating system.
    ///
    /// # Errors
    /// The file has no certificates or cannot be read. This error and those of handshakes name `setting`.
    pub fn new(setting: &'static str, file: Option<&str>) -> io::Result<Self> {
        let file = file.map(|path| Store::file(setting, path));
        let trust = Snapshot::read(None, file.as_ref()).trust().map_err(io::Error::other)?;
        Ok(Self { setting, from_file: trust.map(trusting).transpose()? })
    }

    fn tls(&self) -> io::Result<ClientConfig> {
        self.from_file.clone().map_or_else(|| trusting(Trust::system().named(self.setting.to_owned())), Ok)
    }
}

fn trusting(trust: Trust) -> io::Result<ClientConfig> {
    let mut tls = trusting_nobody()?;
    let verifier = Arc::new(Verifier::new(trust, tls.crypto_provider()));
    tls.dangerous().set_certificate_verifier(verifier);
    Ok(tls)
}

/// The connections to one server.
#[derive(Debug)]
pub struct Pool {
    direct: Client,
    proxied: Option<Client>,
    /// Whether the proxy has failed, and direct connections have worked since.
    prefers_direct: AtomicBool,
}

impl Pool {
    /// Prepares connections to the host of `server`, and opens none.
    ///
    /// # Errors
    /// `HTTPS_PROXY` is not a URL.
    pub fn new(server: &Uri, authorities: &Authorities) -> io::Result<Self> {
        let tls = if server.scheme_str() == Some("https") { authorities.tls() } else { trusting_nobody() }?;
        let client = |proxy| {
            let builder = builder(server, tls.clone(), proxy)?.connect_timeout(CONNECT_TIME_MAX);
            builder
                .pool_idle_timeout(IDLE_TIME_MAX)
                .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
                .build()
                .map_err(first_cause)
        };
        let proxied =
            proxy_for(server).map(|proxy| client(Some(proxy))).transpose().map_err(|error| of_proxy(&error))?;
        Ok(Self { direct: client(None)?, proxied, prefers_direct: AtomicBool::new(false) })
    }

    /// Sends a request, and returns when the head of the response has arrived. The caller limits the time.
    /// `request` is called again if there was no connection and another way remains.
    ///
    /// # Errors
    /// The kind is `InvalidData` if TLS has failed. No text contains the URL.
    pub async fn send(&self, request: impl Fn() -> Request<Body>) -> io::Result<Response> {
        let Some(proxied) = &self.proxied else { return execute(&self.direct, request()).await };
        let was_direct = self.prefers_direct.load(Ordering::Relaxed);
        let (first, second) = if was_direct { (&self.direct, proxied) } else { (proxied, &self.direct) };
        let error = match execute(first, request()).await {
            Err(error) if error.kind() == io::ErrorKind::NotConnected => error,
            result => return result,
        };
        let response = execute(second, request()).await.map_err(|other| match other.kind() {
            io::ErrorKind::NotConnected => of_proxy(if was_direct { &other } else { &error }),
            _ => other,
        })?;
        if !self.prefers_direct.swap(!was_direct, Ordering::Relaxed) && !was_direct {
            tracing::warn!(host = response.url().host_str(), %error, "HTTPS_PROXY has failed, so the connection is direct; add the host to NO_PROXY");
        }
        Ok(response)
    }
}

async fn execute(client: &Client, request: Request<Body>) -> io::Result<Response> {
    explained(async { client.execute(request.try_into().map_err(first_cause)?).await.map_err(first_cause) }).await
}

fn of_proxy(error: &io::Error) -> io::Error {
    io::Error::other(format!("with HTTPS_PROXY set: {error}"))
}
