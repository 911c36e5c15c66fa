//! Requests to the services that hand out keys, and the token files with which a pod proves its identity to them.
#![allow(clippy::disallowed_methods, reason = "this is the real store, which a simulation replaces as a whole")]

use std::{fs::File, io::Read, sync::Arc, time::Duration};

use hyper::{Method, Request, header::CONTENT_TYPE, http::request::Builder};
use object_store::client::HttpClient;
use serde_json::Value;
use tidemark_system::machine_ms;

use super::{connector::Connector, keys::Lease, refusal::explain_keys, settings::given};
use crate::{StoreError, threads::panicked};

const FILE_BYTES_MAX: u64 = 1 << 20;

/// One URL of such a service.
#[derive(Clone)]
pub(super) struct KeyService {
    client: HttpClient,
    url: String,
}

fn encode(pairs: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

impl KeyService {
    pub fn new(connector: &Connector, url: String) -> Self {
        Self { client: connector.client(), url }
    }

    /// Sends a request without a body, and returns the body of the answer.
    pub async fn ask(
        &self,
        method: Method,
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
    ) -> Result<String, StoreError> {
        let url = if query.is_empty() { self.url.clone() } else { format!("{}?{}", self.url, encode(query)) };
        let mut request = Request::builder().method(method).uri(url);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        self.send(request, String::new()).await
    }

    pub async fn post_form(&self, fields: &[(&str, &str)]) -> Result<String, StoreError> {
        let request = Request::post(&self.url).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        self.send(request, encode(fields)).await
    }

    async fn send(&self, request: Builder, body: String) -> Result<String, StoreError> {
        let invalid = |error| StoreError::refused(format!("its request is invalid ({error}); check its variables"));
        let request = request.body(body.into()).map_err(invalid)?;
        let response = self.client.execute(request).await.map_err(|error| explain_keys(&error))?;
        let body = response.into_body().bytes().await.map_err(|error| explain_keys(&error))?;
        Ok(String::from_utf8_lossy(&body).into_owned())
    }
}

/// Reads a file without the byte order mark and the white space that editors put around its text.
pub(super) fn read_text(path: &str) -> Result<String, StoreError> {
    let failed = |cause: &str| StoreError::refused(format!("cannot read {path}: {cause}; check that file"));
    let mut text = String::new();
    let file = File::open(path).map_err(|error| failed(&error.to_string()))?;
    file.take(FILE_BYTES_MAX).read_to_string(&mut text).map_err(|error| failed(&error.to_string()))?;
    given(Some(&text)).ok_or_else(|| failed("it is empty"))
}

/// Reads a token, which may be wrapped into lines. Kubernetes replaces the file, so each renewal reads it again.
pub(super) async fn read_token(path: String) -> Result<String, StoreError> {
    let read = move || for_header(&format!("the token in {path}"), &read_text(&path)?.replace(['\r', '\n'], ""));
    tokio::task::spawn_blocking(read).await.map_err(|_| panicked())?
}

/// Accepts a text that a header can carry. `object_store` panics at any other.
pub(super) fn for_header(what: &str, text: &str) -> Result<String, StoreError> {
    if text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic()) {
        Ok(text.to_owned())
    } else {
        Err(StoreError::refused(format!("{what} has a special character; it must be plain ASCII text")))
    }
}

/// Checks a field of an answer.
pub(super) fn field(name: &str, value: Option<&str>) -> Result<String, StoreError> {
    let value = given(value).ok_or_else(|| lacks(name))?;
    for_header(&format!("the {name} in its answer"), &value)
}

pub(super) fn lacks(name: &str) -> StoreError {
    StoreError::refused(format!("its answer has no valid {name}; check the address of that service"))
}

/// Returns the time until a moment in seconds since 1970.
pub(super) fn time_until(second: i64) -> Duration {
    Duration::from_secs(second.saturating_sub(machine_ms() / 1000).try_into().unwrap_or(0))
}

/// Reads an answer of OAuth 2. Azure's managed identities write numbers as text, and some name only the end.
pub(super) fn bearer_lease<T>(answer: &str, wrap: fn(String) -> T) -> Result<Lease<T>, StoreError> {
    let answer: Value = serde_json::from_str(answer).unwrap_or_default();
    let token = field("access_token", answer["access_token"].as_str())?;
    let number = |name: &str| answer[name].as_u64().or_else(|| answer[name].as_str()?.parse().ok());
    let until_end = number("expires_on").map(|second| time_until(second as i64));
    let lifetime = until_end.or(number("expires_in").map(Duration::from_secs)).ok_or_else(|| lacks("expires_in"))?;
    Ok(Lease { keys: Arc::new(wrap(token)), lifetime })
}
