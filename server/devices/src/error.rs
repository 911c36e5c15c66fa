//! The one error type of this crate.

use std::fmt;

use tidemark_client::{ClientError, KafkaError, ProduceError, ReadError};
use tidemark_server_gateway::AppendRefusal;

/// The kinds of failure. Hono uses the statuses of HTTP in all its protocols.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u16)]
pub enum Cause {
    /// The request is malformed.
    Invalid = 400,
    /// The credential is missing or wrong.
    Unauthorized = 401,
    /// The caller may not do this.
    Forbidden = 403,
    /// The thing does not exist, or the device is disabled.
    NotFound = 404,
    /// A name is in use.
    Conflict = 409,
    /// The thing has another version than `If-Match` names.
    Changed = 412,
    /// The body is too large.
    TooLarge = 413,
    /// The tenant has reached a limit.
    Limited = 429,
    /// A later attempt may succeed.
    Unavailable = 503,
    /// The device has not responded in time.
    NoResponse = 504,
    /// The disk is full.
    DiskFull = 507,
}

/// A refusal, with a sentence for the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeviceError {
    /// The kind.
    pub cause: Cause,
    /// The sentence.
    pub text: String,
}

pub(crate) type Result<T = ()> = std::result::Result<T, DeviceError>;

impl Cause {
    /// Creates an error.
    pub fn because(self, text: impl Into<String>) -> DeviceError {
        DeviceError { cause: self, text: text.into() }
    }

    /// Checks a condition.
    ///
    /// # Errors
    /// It does not hold.
    pub fn unless(self, holds: bool, text: &str) -> Result {
        if holds { Ok(()) } else { Err(self.because(text)) }
    }
}

impl DeviceError {
    /// Returns the payload with which a device is told about an error.
    pub fn to_message(&self, correlation_id: &str, now_ms: i64) -> String {
        let [text, id, time] =
            [&self.text, correlation_id, &tidemark_query::time::format(now_ms)].map(serde_json::Value::from);
        format!(r#"{{"code":{},"message":{text},"timestamp":{time},"correlation-id":{id}}}"#, self.cause as u16)
    }

    /// Returns the body of a response or of a failure notification.
    pub fn to_json(&self) -> String {
        format!(r#"{{"error":{}}}"#, serde_json::Value::from(&*self.text))
    }
}

impl fmt::Display for DeviceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for DeviceError {}

impl From<ClientError> for DeviceError {
    fn from(error: ClientError) -> Self {
        if error.retryable() { Cause::Unavailable } else { Cause::Conflict }.because(error.to_string())
    }
}

impl From<AppendRefusal> for DeviceError {
    fn from(refusal: AppendRefusal) -> Self {
        let is_denied = matches!(refusal, AppendRefusal::Denied { .. });
        if is_denied { Cause::Forbidden } else { Cause::Unavailable }.because(refusal.to_string())
    }
}

impl From<ReadError> for DeviceError {
    fn from(error: ReadError) -> Self {
        Cause::Unavailable.because(error.to_string())
    }
}

impl From<ProduceError> for DeviceError {
    fn from(error: ProduceError) -> Self {
        let cause = match error.kafka_error().map(|error| error.code) {
            Some(KafkaError::MESSAGE_TOO_LARGE) => Cause::TooLarge,
            Some(KafkaError::KAFKA_STORAGE_ERROR) => Cause::DiskFull,
            _ => Cause::Unavailable,
        };
        cause.because(error.to_string())
    }
}
