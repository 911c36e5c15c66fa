//! Reads the error in a server's answer, and tells whether it will pass. `target` explains those of a bucket.

use std::error::Error;

use bytes::Bytes;
use hyper::{Response, StatusCode};
use serde_json::Value;

use crate::StoreError;

/// These codes ask for a retry whatever their status is, and so does every code that speaks of throttling.
const TEMPORARY: [&str; 10] = [
    "BadDigest",
    "IDPCommunicationError",
    "IncompleteBody",
    "PriorRequestNotComplete",
    "RequestLimitExceeded",
    "RequestTimeout",
    "SlowDown",
    "TooManyRequestsException",
    "XAmzContentSHA256Mismatch",
    "temporarily_unavailable",
];
/// Servers answer with these codes when temporary keys have expired.
const ABOUT_KEYS: [&str; 5] =
    ["AuthenticationFailed", "ExpiredToken", "InvalidAccessKeyId", "InvalidToken", "TokenRefreshRequired"];

/// A response with the status of an error. Its whole body is not kept, because it can repeat a session token.
#[derive(Debug, thiserror::Error)]
#[error("{} {}", status.as_u16(), code.as_deref().or(status.canonical_reason()).unwrap_or_default())]
pub(super) struct Refusal {
    pub status: StatusCode,
    code: Option<String>,
    pub message: Option<String>,
    pub region: Option<String>,
    pub date: Option<String>,
}

/// Returns the text of the first XML element with this name.
pub(super) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}

/// Returns the beginning of the first line.
fn printable(text: &str) -> String {
    text.trim().chars().take_while(|one| !one.is_control()).take(200).collect()
}

impl Refusal {
    pub fn of(response: &Response<Bytes>) -> Self {
        let body = String::from_utf8_lossy(response.body());
        let header = |name| response.headers().get(name)?.to_str().ok();
        // Most services for keys answer in JSON.
        let json: Value = serde_json::from_str(&body).unwrap_or_default();
        let json_code = ["error", "code", "Code", "__type"].iter().find_map(|name| json[name].as_str());
        Self {
            status: response.status(),
            code: element(&body, "Code").or(header("x-ms-error-code")).or(json_code).map(printable),
            message: element(&body, "Message").map(printable),
            region: header("x-amz-bucket-region").or(element(&body, "Region")).map(printable),
            date: header("date").map(printable),
        }
    }

    pub fn code(&self) -> &str {
        self.code.as_deref().unwrap_or_default()
    }

    pub fn is_temporary(&self) -> bool {
        matches!(self.status.as_u16(), 408 | 429 | 500 | 502..)
            || TEMPORARY.contains(&self.code())
            || self.code().contains("Throttl")
    }

    /// Whether newer keys may be accepted.
    pub fn rejects_keys(&self) -> bool {
        self.status == StatusCode::UNAUTHORIZED || ABOUT_KEYS.contains(&self.code())
    }
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |error| (*error).source())
}

pub(super) fn find<'a, T: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a T> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

pub(super) fn first_cause(error: &(dyn Error + 'static)) -> String {
    causes(error).last().map(ToString::to_string).unwrap_or_default()
}

/// Explains why a source of keys has given none.
pub(super) fn explain_keys(error: &(dyn Error + 'static)) -> StoreError {
    // Azure's metadata service answers 410 while it is being updated.
    let will_pass = |refusal: &Refusal| refusal.is_temporary() || matches!(refusal.status.as_u16(), 409 | 410);
    match find::<StoreError>(error) {
        Some(error) => error.clone(),
        None if find(error).is_some_and(will_pass) => StoreError::unavailable(first_cause(error) + "; try again later"),
        None => StoreError::refused(first_cause(error) + "; check the role and its token"),
    }
}
