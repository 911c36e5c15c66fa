//! Sends single requests to an HTTP server, such as an identity provider or a schema registry.

use std::{error::Error, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use futures_util::FutureExt;

use hyper::{Method, Request, StatusCode, Uri, header};

use percent_encoding::percent_decode_str;

use super::{SettingError, advice::explain, tls::Tls};
use crate::wire::Secret;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

type Failure = Box<dyn Error + Send + Sync>;

/// An HTTP or HTTPS server. Each request has its own connection and 20 s, and redirects are not followed. HTTPS uses
/// `HTTPS_PROXY`.
#[derive(Debug)]
pub struct HttpEndpoint {
    /// The scheme and the host as the URL has them, without a user.
    origin: String,
    /// The `host:port` of the URL.
    address: String,
    /// The path and the query of the URL.
    target: String,
    tls: Option<Tls>,
    pub(super) authorization: Option<Secret>,
}

impl HttpEndpoint {
    /// Parses a URL, which may have `USER:PASSWORD@` before the host. `ca_file` has the PEM certificates to trust instead
    /// of those of the operating system.
    ///
    /// # Errors
    /// The URL is invalid, or the file cannot be used. The text never contains the URL.
    pub fn new(url: &str, ca_file: Option<&str>) -> Result<Self, String> {
        let tls = || Tls::trusting(ca_file);
        let endpoint = Self::parse(url.trim(), tls).map_err(|error| error.problem)?;
        let endpoint = endpoint.filter(|endpoint| !endpoint.target.contains('?'));
        endpoint
            .ok_or_else(|| "the URL must have the form http://HOST:PORT or https://USER:PASSWORD@HOST/PATH".to_owned())
    }

    /// Returns `None` if the text is not a URL of HTTP or HTTPS.
    pub(super) fn parse(
        url: &str,
        tls: impl FnOnce() -> Result<Tls, SettingError>,
    ) -> Result<Option<Self>, SettingError> {
        let Ok(url) = url.parse::<Uri>() else { return Ok(None) };
        let (Some(authority), Some(scheme @ ("http" | "https"))) = (url.authority(), url.scheme_str()) else {
            return Ok(None);
        };
        let tls = (scheme == "https").then(tls).transpose()?;
        let (account, host) = authority.as_str().rsplit_once('@').unzip();
        let port = url.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });
        Ok(Some(Self {
            origin: format!("{scheme}://{}", host.unwrap_or(authority.as_str())),
            address: format!("{}:{port}", authority.host()),
            target: url.path_and_query().map_or("/", |target| target.as_str()).to_owned(),
            tls,
            authorization: account.map(|account| basic(&percent_decode_str(account).collect::<Vec<u8>>())),
        }))
    }

    /// Returns `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Gets a path below the URL, and returns the status and the body.
    ///
    /// # Errors
    /// No complete response of at most `bytes_max` arrived.
    pub async fn get(&self, path: &str, bytes_max: usize) -> Result<(u16, Bytes), String> {
        let target = format!("{}{path}", self.target.trim_end_matches('/'));
        let response = self.send(Method::GET, &target, String::new(), bytes_max).await;
        let (status, body) = response.map_err(|cause| tls_advice(&*cause).unwrap_or_else(|| cause.to_string()))?;
        Ok((status.as_u16(), body))
    }

    /// Posts a form to the URL.
    pub(super) async fn post(&self, form: String, bytes_max: usize) -> Result<(StatusCode, Bytes), Failure> {
        self.send(Method::POST, &self.target, form, bytes_max).await
    }

    async fn send(
        &self,
        method: Method,
        target: &str,
        form: String,
        bytes_max: usize,
    ) -> Result<(StatusCode, Bytes), Failure> {
        let mut request = Request::builder()
            .method(method)
            .uri([&self.origin, target].concat())
            .header(header::ACCEPT, "application/json");
        if let Some(authorization) = &self.authorization {
            request = request.header(header::AUTHORIZATION, authorization.expose());
        }
        if !form.is_empty() {
            request = request.header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        }
        let limits = tidemark_web::Limits { bytes: bytes_max, time: REQUEST_TIMEOUT };
        // Without the box, the types of callers' futures would exceed the compiler's limit on depth.
        Ok(tidemark_web::send(request.body(form)?, self.tls.as_ref().map(Tls::config), limits).boxed().await?)
    }
}

/// Returns the value of `Authorization` for `user:password`.
pub(super) fn basic(account: &[u8]) -> Secret {
    format!("Basic {}", BASE64_STANDARD.encode(account)).into()
}

/// Finds a failure of TLS among the causes of an error.
pub(super) fn tls_advice(error: &(dyn Error + 'static)) -> Option<String> {
    error.downcast_ref().and_then(explain).or_else(|| tls_advice(error.source()?))
}
