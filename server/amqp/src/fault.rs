//! Why something is refused, and how a delivery ends.

use std::{borrow::Cow, fmt};

use tidemark_client::{ClientError, KafkaError, ProduceError, ReadError};
use tidemark_devices::{Cause, DeviceError};
use tidemark_server_gateway::{AppendRefusal, LoginRefusal, OutOfMemory};

use crate::value::{Field, Value, code};

/// The name of an error in AMQP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Condition(&'static str);

pub(crate) const MALFORMED: Condition = Condition("amqp:decode-error");
pub(crate) const FRAMING: Condition = Condition("amqp:connection:framing-error");
pub(crate) const INVALID: Condition = Condition("amqp:invalid-field");
pub(crate) const ILLEGAL: Condition = Condition("amqp:illegal-state");
pub(crate) const DENIED: Condition = Condition("amqp:unauthorized-access");
pub(crate) const NOT_FOUND: Condition = Condition("amqp:not-found");
pub(crate) const NOT_ALLOWED: Condition = Condition("amqp:not-allowed");
pub(crate) const UNSUPPORTED: Condition = Condition("amqp:not-implemented");
pub(crate) const LIMIT: Condition = Condition("amqp:resource-limit-exceeded");
pub(crate) const LOCKED: Condition = Condition("amqp:resource-locked");
pub(crate) const TOO_LARGE: Condition = Condition("amqp:link:message-size-exceeded");
/// Qpid JMS tells its application that a commit is in doubt if the error is `amqp:transaction:rollback`.
pub(crate) const ROLLED_BACK: Condition = Condition("amqp:precondition-failed");
pub(crate) const INTERNAL: Condition = Condition("amqp:internal-error");
pub(crate) const NO_TRANSACTION: Condition = Condition("amqp:transaction:unknown-id");
pub(crate) const BAD_REQUEST: Condition = Condition("hono:bad-request");
/// The result is unknown, or a later attempt may succeed. This ends the connection, so that the client tries again.
pub(crate) const UNAVAILABLE: Condition = Condition("amqp:connection:forced");

/// A text may quote a client, and must fit into the smallest frame.
const TEXT_BYTES_MAX: usize = 400;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fault {
    pub condition: Cow<'static, str>,
    pub text: String,
}

pub(crate) type Result<T = ()> = std::result::Result<T, Fault>;

/// What a receiver has done with a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    Accepted,
    Rejected(Fault),
    /// Nobody has processed it.
    Released,
    /// An attempt has failed, or its result is unknown.
    Failed,
}

impl Condition {
    pub fn because(self, text: impl fmt::Display) -> Fault {
        let text = text.to_string();
        Fault {
            condition: self.0.into(),
            text: text[..text.floor_char_boundary(TEXT_BYTES_MAX)].replace(char::is_control, " "),
        }
    }

    pub fn unless(self, holds: bool, text: &str) -> Result {
        if holds { Ok(()) } else { Err(self.because(text)) }
    }
}

impl Fault {
    pub fn is(&self, condition: Condition) -> bool {
        self.condition == condition.0
    }

    pub fn encode(&self) -> Vec<u8> {
        Field::Composite(code::ERROR, &[Field::Symbol(&self.condition), Field::String(&self.text)]).to_vec()
    }

    fn of_cluster(error: &dyn fmt::Display, cause: Option<&KafkaError>, is_temporary: bool) -> Self {
        match cause.map(|cause| cause.code) {
            _ if is_temporary => UNAVAILABLE,
            Some(KafkaError::MESSAGE_TOO_LARGE) => {
                return TOO_LARGE.because(format!(
                    "{error}; raise the topic's max.message.bytes, in which a map or a list counts twice"
                ));
            }
            _ => NOT_ALLOWED,
        }
        .because(error)
    }
}

impl Outcome {
    /// Returns `None` for a state that is not an outcome.
    pub fn decode(state: Value<'_>) -> Option<Self> {
        let (kind, [first, second]) = state.composite()?;
        Some(match kind {
            code::ACCEPTED => Self::Accepted,
            code::REJECTED => {
                let [condition, text] = first.composite().unwrap_or_default().1.map(Value::text);
                let fault = NOT_ALLOWED.because(text.unwrap_or("the receiver has rejected the message"));
                Self::Rejected(Fault {
                    condition: condition.map_or(fault.condition, |name| format!("{name:.64}").into()),
                    ..fault
                })
            }
            code::MODIFIED if second.is_true() => {
                Self::Rejected(NOT_ALLOWED.because("the receiver cannot take the message"))
            }
            code::MODIFIED if first.is_true() => Self::Failed,
            code::MODIFIED | code::RELEASED => Self::Released,
            _ => return None,
        })
    }

    pub fn encode(&self) -> Cow<'static, [u8]> {
        match self {
            Self::Accepted => Cow::Borrowed(&[0, 0x53, code::ACCEPTED as u8, 0x45]),
            Self::Released => Field::Composite(code::RELEASED, &[]).to_vec().into(),
            Self::Failed => Field::Composite(code::MODIFIED, &[Field::Bool(true)]).to_vec().into(),
            Self::Rejected(fault) => Field::Composite(code::REJECTED, &[Field::Raw(&fault.encode())]).to_vec().into(),
        }
    }

    /// Returns the error for a sender whose protocol has no other outcomes.
    pub fn into_result(self) -> Result {
        match self {
            Self::Accepted => Ok(()),
            Self::Rejected(fault) => Err(fault),
            Self::Released => Err(NOT_FOUND.because("no receiver has taken the message")),
            Self::Failed => {
                Err(NOT_FOUND.because("a receiver has failed or is too slow, and may or may not have the message"))
            }
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.text)
    }
}

impl From<ClientError> for Fault {
    fn from(error: ClientError) -> Self {
        Self::of_cluster(&error, error.kafka_error(), error.retryable())
    }
}

impl From<ProduceError> for Fault {
    fn from(error: ProduceError) -> Self {
        Self::of_cluster(&error, error.kafka_error(), error.retryable() || error.maybe_written())
    }
}

impl From<ReadError> for Fault {
    fn from(error: ReadError) -> Self {
        UNAVAILABLE.because(error)
    }
}

impl From<OutOfMemory> for Fault {
    fn from(_: OutOfMemory) -> Self {
        LIMIT.because("the broker holds too many messages in memory; try again")
    }
}

impl From<LoginRefusal> for Fault {
    fn from(refusal: LoginRefusal) -> Self {
        if let LoginRefusal::Unavailable(_) = refusal { UNAVAILABLE } else { DENIED }.because(refusal)
    }
}

impl From<AppendRefusal> for Fault {
    fn from(refusal: AppendRefusal) -> Self {
        let AppendRefusal::NotCreated { topic, cause } = refusal else { return DENIED.because(refusal) };
        match cause.kafka_error().map(|error| error.code) {
            Some(KafkaError::TOPIC_AUTHORIZATION_FAILED | KafkaError::UNKNOWN_TOPIC_OR_PARTITION) => NOT_FOUND.because(format!(
                "the topic {topic} does not exist, and this client cannot create it; run `tidemark topic create {topic}`"
            )),
            _ => cause.into(),
        }
    }
}

impl From<DeviceError> for Fault {
    fn from(error: DeviceError) -> Self {
        match error.cause {
            Cause::Unauthorized | Cause::Forbidden => DENIED,
            Cause::NotFound => NOT_FOUND,
            Cause::TooLarge => TOO_LARGE,
            Cause::Limited => LIMIT,
            Cause::Invalid | Cause::Conflict | Cause::Changed => BAD_REQUEST,
            Cause::Unavailable | Cause::NoResponse | Cause::DiskFull => UNAVAILABLE,
        }
        .because(error.text)
    }
}
