//! MQTT's reason codes, and the one error type of this crate.

use std::{borrow::Cow, fmt};

use tidemark_client::{ClientError, KafkaError, ProduceError, ReadError};
use tidemark_devices::{Cause, DeviceError};
use tidemark_server_gateway::{AppendRefusal, LoginRefusal};

/// A reason code of MQTT 5 that reports a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Reason {
    Unspecified = 0x80,
    Malformed = 0x81,
    ProtocolError = 0x82,
    ImplementationSpecific = 0x83,
    UnsupportedVersion = 0x84,
    InvalidClientId = 0x85,
    BadLogin = 0x86,
    NotAuthorized = 0x87,
    Unavailable = 0x88,
    Busy = 0x89,
    ShuttingDown = 0x8B,
    BadAuthenticationMethod = 0x8C,
    KeepAliveTimeout = 0x8D,
    TakenOver = 0x8E,
    InvalidFilter = 0x8F,
    InvalidTopicName = 0x90,
    PacketIdNotFound = 0x92,
    ReceiveMaximumExceeded = 0x93,
    InvalidTopicAlias = 0x94,
    PacketTooLarge = 0x95,
    QuotaExceeded = 0x97,
    InvalidPayloadFormat = 0x99,
    RetainNotSupported = 0x9A,
    QosNotSupported = 0x9B,
    MaximumConnectTime = 0xA0,
}

/// Why a packet or a connection is refused. Clients of MQTT 5 get the text as the reason string.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub reason: Reason,
    pub text: Cow<'static, str>,
    /// The message itself is the cause, so that no repeat can succeed under the same settings and permissions.
    pub is_final: bool,
}

pub(crate) type Result<T = ()> = std::result::Result<T, Refusal>;

impl Reason {
    pub const fn because(self, text: &'static str) -> Refusal {
        Refusal { reason: self, text: Cow::Borrowed(text), is_final: false }
    }

    pub fn with(self, text: String) -> Refusal {
        Refusal { reason: self, text: text.into(), is_final: false }
    }

    /// Refuses unless a condition holds.
    pub fn unless(self, holds: bool, text: &'static str) -> Result {
        if holds { Ok(()) } else { Err(self.because(text)) }
    }
}

/// Kafka's codes MESSAGE_TOO_LARGE, RECORD_LIST_TOO_LARGE and INVALID_RECORD.
const FINAL_CODES: [i16; 3] = [KafkaError::MESSAGE_TOO_LARGE, 18, 87];

impl Refusal {
    pub fn into_final(self) -> Self {
        Self { is_final: true, ..self }
    }

    fn of_cluster(error: &dyn fmt::Display, cause: Option<&KafkaError>, is_temporary: bool) -> Self {
        let reason = match cause.map(|cause| cause.code) {
            Some(KafkaError::TOPIC_AUTHORIZATION_FAILED) => Reason::NotAuthorized,
            _ if is_temporary => Reason::Unavailable,
            _ => Reason::ImplementationSpecific,
        };
        Self {
            is_final: !is_temporary && cause.is_some_and(|cause| FINAL_CODES.contains(&cause.code)),
            ..reason.with(error.to_string())
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (0x{:02X})", self.text, self.reason as u8)
    }
}

impl From<ClientError> for Refusal {
    fn from(error: ClientError) -> Self {
        Self::of_cluster(&error, error.kafka_error(), error.retryable())
    }
}

impl From<ProduceError> for Refusal {
    fn from(error: ProduceError) -> Self {
        Self::of_cluster(&error, error.kafka_error(), error.retryable() || error.maybe_written())
    }
}

impl From<AppendRefusal> for Refusal {
    fn from(refusal: AppendRefusal) -> Self {
        let AppendRefusal::NotCreated { topic, cause } = refusal else {
            return Reason::NotAuthorized.with(format!("{refusal}, or on an MQTT filter")).into_final();
        };
        let reason = match cause.kafka_error().map(|error| error.code) {
            Some(KafkaError::TOPIC_AUTHORIZATION_FAILED) => Reason::NotAuthorized,
            Some(KafkaError::UNKNOWN_TOPIC_OR_PARTITION) => Reason::InvalidTopicName,
            _ => return cause.into(),
        };
        reason.with(format!(
            "the Kafka topic {topic} does not exist, and this client cannot create it; run `tidemark topic create {topic}`"
        ))
    }
}

impl From<LoginRefusal> for Refusal {
    fn from(refusal: LoginRefusal) -> Self {
        match refusal {
            LoginRefusal::Wrong => Reason::BadLogin.with(refusal.to_string()),
            LoginRefusal::Required => Reason::NotAuthorized.with(refusal.to_string()),
            LoginRefusal::Unavailable(error) => error.into(),
        }
    }
}

impl From<ReadError> for Refusal {
    fn from(error: ReadError) -> Self {
        Self::of_cluster(&error, None, true)
    }
}

impl From<DeviceError> for Refusal {
    fn from(error: DeviceError) -> Self {
        let reason = match error.cause {
            Cause::Unauthorized | Cause::Forbidden => Reason::NotAuthorized,
            Cause::Limited => Reason::QuotaExceeded,
            Cause::Unavailable | Cause::DiskFull => Reason::Unavailable,
            _ => Reason::Unspecified,
        };
        Self { is_final: matches!(error.cause, Cause::Invalid | Cause::TooLarge), ..reason.with(error.text) }
    }
}
