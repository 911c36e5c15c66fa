//! Tokens for OAUTHBEARER: fixed, from a file, or from an identity provider (client credentials, RFC 6749 section 4.4).

use std::{fmt, path::PathBuf, time::Duration};

use hyper::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tidemark_properties::{placeholders::read_file, shown_path};
use tokio::{sync::Mutex, time::Instant};

use super::{
    HttpEndpoint, Properties, SettingError,
    endpoint::{basic, tls_advice},
    tls::Tls,
};
use crate::{ClientError, retry::after, wire::Secret};

const URL: &str = "sasl.oauthbearer.token.endpoint.url";
const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
const URLENCODE: &str = "sasl.oauthbearer.header.urlencode";
const RESPONSE_BYTES_MAX: usize = 256 * 1024;

pub(crate) enum TokenSource {
    Fixed(Secret),
    /// The file is read for each login, so another program can refresh it.
    File(PathBuf),
    Endpoint(Box<Endpoint>),
}

impl fmt::Debug for TokenSource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fixed(token) => token.fmt(formatter),
            Self::File(path) => shown_path(path).fmt(formatter),
            Self::Endpoint(endpoint) => endpoint.fmt(formatter),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Endpoint {
    server: HttpEndpoint,
    form: String,
    /// The last token, and the time from which a new one is requested.
    cached: Mutex<Option<(Secret, Instant)>>,
}

impl TokenSource {
    /// `options` are those of `sasl.jaas.config`. As in Kafka, they hold the `ssl.*` settings for the endpoint.
    pub(super) fn read(properties: &Properties, options: &Properties) -> Result<Self, SettingError> {
        let invalid = || SettingError::new(URL, "set it to the https:// URL of the token endpoint, or to file:PATH");
        let url = properties.get(URL).ok_or_else(invalid)?;
        if let Some(path) = url.strip_prefix("file:") {
            return Ok(Self::File(path.strip_prefix("//").unwrap_or(path).into()));
        }
        let mut server = HttpEndpoint::parse(url, || Tls::for_endpoint(properties, options))?.ok_or_else(invalid)?;
        let find =
            |keys: &[&'static str], option| properties.first(keys).map(|(_, value)| value).or(options.get(option));
        let missing = |key| SettingError::new(key, "the token endpoint needs this setting");
        let id = find(&[CLIENT_ID, "sasl.oauthbearer.client.id"], "clientid").ok_or_else(|| missing(CLIENT_ID))?;
        let secret = find(&[CLIENT_SECRET, "sasl.oauthbearer.client.secret"], "clientsecret");
        let parts = [id, secret.ok_or_else(|| missing(CLIENT_SECRET))?];
        let account = match properties.get(URLENCODE).map_or(Ok(false), |text| text.trim().to_ascii_lowercase().parse())
        {
            Ok(true) => parts.map(|part| String::from_iter(form_urlencoded::byte_serialize(part.as_bytes()))).join(":"),
            Ok(false) => parts.join(":"),
            Err(_) => return Err(SettingError::new(URLENCODE, "the value must be true or false")),
        };
        let scope = find(&["sasl.oauthbearer.scope"], "scope")
            .map(|scope| format!("&scope={}", utf8_percent_encode(scope, NON_ALPHANUMERIC)));
        server.authorization = Some(basic(account.as_bytes()));
        Ok(Self::Endpoint(Box::new(Endpoint {
            server,
            form: format!("grant_type=client_credentials{}", scope.unwrap_or_default()),
            cached: Mutex::default(),
        })))
    }

    /// Returns the token for the next login.
    pub(crate) async fn token(&self) -> Result<Secret, ClientError> {
        match self {
            Self::Fixed(token) => Ok(token.clone()),
            Self::File(path) => match read_file(path) {
                Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').trim().into()),
                Err(cause) => Err(ClientError::Invalid(format!("{URL}: {cause}"))),
            },
            Self::Endpoint(endpoint) => Box::pin(endpoint.token()).await,
        }
    }
}

impl Endpoint {
    /// Reuses a token for half of its lifetime. Connections that log in at the same time share one request.
    async fn token(&self) -> Result<Secret, ClientError> {
        let mut cached = self.cached.lock().await;
        if let Some((token, _)) = cached.as_ref().filter(|(_, refresh_at)| Instant::now() < *refresh_at) {
            return Ok(token.clone());
        }
        let name = format!("the token endpoint {}", self.server.address());
        let response = self.server.post(self.form.clone(), RESPONSE_BYTES_MAX).await;
        let (status, body) = response.map_err(|cause| match tls_advice(&*cause) {
            Some(advice) => ClientError::Invalid(format!("{name}: {advice}")),
            None => ClientError::Connect { address: name.clone(), cause: cause.to_string() },
        })?;
        if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
            return Err(ClientError::Connect { address: name, cause: status.to_string() });
        }
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        let Some(token) = body["access_token"].as_str().filter(|_| status.is_success()) else {
            return Err(ClientError::Invalid(format!(
                "{name} returned {status} and no token; check the URL, the client id, the secret and the scope"
            )));
        };
        let lifetime = Duration::from_secs(body["expires_in"].as_u64().unwrap_or(0));
        *cached = Some((token.into(), after(lifetime / 2)));
        Ok(token.into())
    }
}
