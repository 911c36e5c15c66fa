//! Maps errors to HTTP responses of the type `application/problem+json` (RFC 9457).
//!
//! `type` is a stable relative URI, `/problems/NAME`. It determines `title`, `status` and `retryable`, which says
//! whether the same request may succeed later. `kafka_error` is the broker's error code, if there is one. With a 5xx
//! status, the underlying message is logged and not sent to the client.

use axum::{
    http::{
        HeaderMap, HeaderValue, StatusCode,
        header::{ALLOW, CACHE_CONTROL, CONNECTION, CONTENT_TYPE, RETRY_AFTER},
    },
    response::{IntoResponse, Response},
};
use serde_json::{Map, Value};
use tidemark_client::{ClientError, KafkaError, ProduceError, ReadError, error::Subject};
use tidemark_gateway::{OutOfMemory, ReadingError, SequenceError};
use tidemark_query::{QueryError, SchemaError};

use super::{
    guard::Refusal,
    headers::{PRODUCER_EPOCH, PRODUCER_EXPECTED_SEQ},
};

/// Kinds of problems.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    MalformedRequest,
    InvalidPath,
    InvalidTopic,
    InvalidParameter,
    InvalidHeader,
    InvalidBody,
    InvalidOption,
    InvalidReceipt,
    Unauthorized,
    Forbidden,
    StaleEpoch,
    UnknownPath,
    UnknownTopic,
    UnknownPartition,
    UnknownProducer,
    NoCommittedOffset,
    MethodNotAllowed,
    NotAcceptable,
    SlowRequest,
    StreamConflict,
    StreamGone,
    InProgress,
    OutOfSequence,
    GroupActive,
    StaleReceipt,
    GroupConflict,
    Refused,
    NotFound,
    OffsetGone,
    LengthRequired,
    OffsetChanged,
    TooLarge,
    TargetTooLong,
    UnsupportedMediaType,
    UnsupportedEncoding,
    OffsetBeyondTail,
    Unprocessable,
    RecordRefused,
    IdentityReused,
    Throttled,
    HeadersTooLarge,
    RecordDamaged,
    Internal,
    QueuesUnsupported,
    BrokerUnavailable,
    RegistryUnavailable,
    Overloaded,
    HttpVersion,
    StorageUnavailable,
}

impl Kind {
    /// Returns the problem type's name, its HTTP status and its title.
    fn row(self) -> (&'static str, u16, &'static str) {
        match self {
            Self::MalformedRequest => ("malformed-request", 400, "the request is not valid HTTP"),
            Self::InvalidPath => ("invalid-path", 400, "the path is not valid"),
            Self::InvalidTopic => ("invalid-topic", 400, "the topic's name is not valid"),
            Self::InvalidParameter => ("invalid-parameter", 400, "a query parameter is not valid"),
            Self::InvalidHeader => ("invalid-header", 400, "a header is not valid"),
            Self::InvalidBody => ("invalid-body", 400, "the body does not match its headers"),
            Self::InvalidOption => ("invalid-option", 400, "a member of the body is missing or not valid"),
            Self::InvalidReceipt => ("invalid-receipt", 400, "a receipt was not issued by this queue"),
            Self::Unauthorized => ("unauthorized", 401, "the request has no valid credentials"),
            Self::Forbidden => ("forbidden", 403, "this is not allowed"),
            Self::StaleEpoch => ("stale-epoch", 403, "the producer's epoch is outdated"),
            Self::UnknownPath => ("unknown-path", 404, "there is nothing at this path"),
            Self::UnknownTopic => ("unknown-topic", 404, "there is no such topic"),
            Self::UnknownPartition => ("unknown-partition", 404, "the topic has no such partition"),
            Self::UnknownProducer => ("unknown-producer", 404, "there is no such producer"),
            Self::NoCommittedOffset => ("no-committed-offset", 404, "the group has no committed offset"),
            Self::MethodNotAllowed => ("method-not-allowed", 405, "this path does not support the method"),
            Self::NotAcceptable => ("not-acceptable", 406, "none of the accepted formats is available"),
            Self::SlowRequest => ("slow-request", 408, "the request timed out"),
            Self::StreamConflict => ("stream-conflict", 409, "the request conflicts with the state of the stream"),
            Self::StreamGone => ("stream-gone", 410, "the stream was deleted"),
            Self::InProgress => ("in-progress", 409, "an earlier attempt is still running"),
            Self::OutOfSequence => ("out-of-sequence", 409, "the sequence number is not the next one"),
            Self::GroupActive => ("group-active", 409, "the group has members"),
            Self::StaleReceipt => ("stale-receipt", 409, "a receipt no longer holds its record"),
            Self::GroupConflict => ("group-conflict", 409, "the group's type or settings do not allow this"),
            Self::Refused => ("refused", 409, "the cluster does not allow this change"),
            Self::NotFound => ("not-found", 404, "there is no such group or link"),
            Self::OffsetGone => ("offset-gone", 410, "the offset has been deleted"),
            Self::LengthRequired => ("length-required", 411, "the request does not say how long its body is"),
            Self::OffsetChanged => ("offset-changed", 412, "the precondition does not hold"),
            Self::TooLarge => ("too-large", 413, "the body is too large"),
            Self::TargetTooLong => ("target-too-long", 414, "the request target is too long"),
            Self::UnsupportedMediaType => ("unsupported-media-type", 415, "the content type is not understood"),
            Self::UnsupportedEncoding => ("unsupported-encoding", 415, "the content encoding is not understood"),
            Self::OffsetBeyondTail => ("offset-beyond-tail", 416, "the offset is beyond the end of the partition"),
            Self::Unprocessable => ("unprocessable", 422, "a value cannot be decoded"),
            Self::RecordRefused => ("record-refused", 422, "the record breaks a rule of the topic"),
            Self::IdentityReused => ("identity-reused", 422, "the retry differs from the first request"),
            Self::Throttled => ("throttled", 429, "a quota is used up"),
            Self::HeadersTooLarge => ("headers-too-large", 431, "the headers are too many or too large"),
            Self::RecordDamaged => ("record-damaged", 500, "a stored record is damaged"),
            Self::Internal => ("internal", 500, "the request failed"),
            Self::QueuesUnsupported => ("queues-unsupported", 501, "the cluster does not serve queues over HTTP"),
            Self::BrokerUnavailable => ("broker-unavailable", 503, "a broker is unavailable"),
            Self::RegistryUnavailable => ("registry-unavailable", 503, "the schemas cannot be read"),
            Self::Overloaded => ("overloaded", 503, "the bridge is overloaded"),
            Self::HttpVersion => ("http-version", 505, "the HTTP version is not supported"),
            Self::StorageUnavailable => ("storage-unavailable", 507, "the broker's storage is full or has failed"),
        }
    }

    fn retryable(self) -> bool {
        self.retry_after_s().is_some() || self == Self::SlowRequest
    }

    fn retry_after_s(self) -> Option<u16> {
        match self {
            Self::Overloaded | Self::Throttled | Self::InProgress | Self::BrokerUnavailable => Some(1),
            Self::StorageUnavailable | Self::RegistryUnavailable => Some(10),
            _ => None,
        }
    }
}

/// An error response.
#[derive(Debug, Clone)]
pub(crate) struct Problem(Box<Parts>);

#[derive(Debug, Clone)]
struct Parts {
    kind: Kind,
    detail: String,
    kafka_error: Option<i16>,
    members: Vec<(&'static str, Value)>,
    headers: HeaderMap,
    is_timeout: bool,
}

impl Problem {
    pub(crate) fn new(kind: Kind, detail: impl Into<String>) -> Self {
        let (members, headers) = (Vec::new(), HeaderMap::new());
        Self(Box::new(Parts { kind, detail: detail.into(), kafka_error: None, members, headers, is_timeout: false }))
    }

    pub(crate) fn kind(&self) -> Kind {
        self.0.kind
    }

    pub(crate) fn status(&self) -> u16 {
        self.0.kind.row().1
    }

    /// Whether a broker has not responded in time, as opposed to having failed.
    pub(crate) fn is_timeout(&self) -> bool {
        self.0.is_timeout || self.0.kafka_error == Some(KafkaError::REQUEST_TIMED_OUT)
    }

    fn timeout(mut self, is_timeout: bool) -> Self {
        self.0.is_timeout = is_timeout;
        self
    }

    /// Closes the connection after the response.
    pub(crate) fn closing(self) -> Self {
        self.header(CONNECTION, HeaderValue::from_static("close"))
    }

    /// Adds a member to the body.
    pub(crate) fn member(mut self, name: &'static str, value: impl Into<Value>) -> Self {
        self.0.members.push((name, value.into()));
        self
    }

    /// Adds a header.
    pub(crate) fn header(mut self, name: axum::http::HeaderName, value: HeaderValue) -> Self {
        self.0.headers.insert(name, value);
        self
    }

    pub(crate) fn kafka(mut self, code: i16) -> Self {
        self.0.kafka_error = Some(code);
        self
    }

    /// Converts a broker's error. `partition` is set if the request was about one partition.
    fn from_kafka(error: &KafkaError, partition: Option<i32>) -> Self {
        let kind = match error.code {
            KafkaError::UNKNOWN_TOPIC_OR_PARTITION if partition.is_some() => Kind::UnknownPartition,
            KafkaError::UNKNOWN_TOPIC_OR_PARTITION => Kind::UnknownTopic,
            17 => Kind::InvalidTopic,
            10 | 18 => Kind::TooLarge,
            24 => Kind::InvalidPath,
            29 | 30 | 31 | 53 => Kind::Forbidden,
            58 => return crate::http::credential::unauthorized(),
            KafkaError::GROUP_ID_NOT_FOUND => {
                let detail = "no consumer group has this name; if a queue has it, choose another for the group";
                return Self::new(Kind::GroupConflict, detail).kafka(error.code);
            }
            32 | 42 | 44 | 76 | 87 => Kind::RecordRefused,
            56 => Kind::StorageUnavailable,
            89 => Kind::Throttled,
            _ if error.retryable => Kind::BrokerUnavailable,
            _ => Kind::Internal,
        };
        let detail = if kind.row().1 < 500 {
            error.message.to_string()
        } else {
            tracing::warn!(%error, "a broker failed a request");
            error.name.to_string()
        };
        Self::new(kind, detail).kafka(error.code)
    }
}

impl From<&ClientError> for Problem {
    fn from(error: &ClientError) -> Self {
        match error {
            ClientError::Kafka { subject: subject @ Subject::Partition(..), error }
                if error.code == KafkaError::LEADER_NOT_AVAILABLE =>
            {
                let detail = format!(
                    "{subject} has no leader; `tidemark cluster status` lists all such partitions and the missing brokers"
                );
                tracing::warn!("{detail}");
                Self::new(Kind::BrokerUnavailable, detail).kafka(error.code)
            }
            ClientError::Kafka { subject, error } => {
                let partition = if let Subject::Partition(_, partition) = subject { Some(*partition) } else { None };
                Self::from_kafka(error, partition)
            }
            ClientError::Connect { .. } | ClientError::Disconnected { .. } | ClientError::Timeout { .. } => {
                tracing::warn!(%error, "no broker answered");
                Self::new(Kind::BrokerUnavailable, "no broker answered")
                    .timeout(matches!(error, ClientError::Timeout { .. }))
            }
            ClientError::Malformed { .. } | ClientError::UnsupportedVersion { .. } | ClientError::Invalid(_) => {
                tracing::error!(%error, "a request to a broker failed");
                Self::new(Kind::Internal, "a request to a broker failed")
            }
        }
    }
}

impl From<ClientError> for Problem {
    fn from(error: ClientError) -> Self {
        Self::from(&error)
    }
}

impl From<ProduceError> for Problem {
    fn from(error: ProduceError) -> Self {
        let problem = match &error {
            ProduceError::Refused { error, .. } => Self::from_kafka(error, None),
            ProduceError::Timeout { after, partition, .. } => {
                tracing::warn!(%error, "a record was not acknowledged");
                let detail = format!("the record was not acknowledged in {after:?} by partition {partition}");
                Self::new(Kind::BrokerUnavailable, detail).timeout(true)
            }
            ProduceError::RecordTooLarge { bytes, bytes_max, .. } => {
                Self::new(Kind::TooLarge, format!("the record has {bytes} bytes, at most {bytes_max} are allowed"))
            }
            ProduceError::NoSuchPartition { partition, partitions, .. } => {
                let detail = format!("there is no partition {partition}: the topic has {partitions}");
                Self::new(Kind::UnknownPartition, detail).kafka(KafkaError::UNKNOWN_TOPIC_OR_PARTITION)
            }
            ProduceError::Client(error) => Self::from(error),
            ProduceError::Closed => Self::new(Kind::BrokerUnavailable, "the bridge is stopping"),
        };
        // The client must know that a retry could store the record twice.
        if error.maybe_written() { problem.member("maybe_written", true) } else { problem }
    }
}

impl From<ReadError> for Problem {
    fn from(error: ReadError) -> Self {
        match &error {
            ReadError::OffsetOutOfRange { offset, earliest, latest, .. } => {
                let problem = if offset < earliest {
                    Self::new(
                        Kind::OffsetGone,
                        format!("offset {offset} was deleted; the earliest offset is {earliest}"),
                    )
                } else {
                    let detail = format!("offset {offset} is beyond the end: the next record gets {latest}");
                    Self::new(Kind::OffsetBeyondTail, detail)
                };
                let problem = problem.member("earliest", *earliest).member("latest", *latest);
                let problem = problem.header(crate::http::headers::LOG_START_OFFSET, HeaderValue::from(*earliest));
                let problem = problem.header(crate::http::headers::HIGH_WATERMARK, HeaderValue::from(*latest));
                problem.kafka(KafkaError::OFFSET_OUT_OF_RANGE)
            }
            ReadError::Damaged { offset, .. } => {
                tracing::error!(%error, "a stored batch is damaged");
                Self::new(Kind::RecordDamaged, format!("the batch at offset {offset} cannot be read"))
                    .member("offset", *offset)
            }
            ReadError::Client(error) => Self::from(error),
        }
    }
}

impl From<SchemaError> for Problem {
    fn from(error: SchemaError) -> Self {
        match error {
            SchemaError::Topic(error) => Self::from(error).member("parameter", "schemas_topic"),
            SchemaError::Registry(cause) => {
                tracing::warn!(cause, "the schemas of Avro records cannot be read");
                Self::new(
                    Kind::RegistryUnavailable,
                    "the schemas of Avro records cannot be read; the bridge's log has the cause",
                )
            }
        }
    }
}

impl From<QueryError> for Problem {
    fn from(error: QueryError) -> Self {
        let problem = Self::new(Kind::InvalidParameter, error.summary()).member("parameter", error.clause);
        problem.member("position", error.position).member("excerpt", error.excerpt.to_vec())
    }
}

impl From<OutOfMemory> for Problem {
    fn from(error: OutOfMemory) -> Self {
        Self::new(Kind::Overloaded, error.to_string())
    }
}

/// Names the partition. If a client can get past the error only by changing its cursor, it gets the plain form.
impl From<ReadingError> for Problem {
    fn from(error: ReadingError) -> Self {
        let (error, cursor) = match error {
            ReadingError::OutOfMemory(error) => return error.into(),
            ReadingError::Read { error, cursor } => (error, cursor),
        };
        match error {
            ReadError::OffsetOutOfRange { partition, .. } | ReadError::Damaged { partition, .. } => {
                Self::from(error).member("partition", partition).member("positions", cursor.to_plain())
            }
            ReadError::Client(ClientError::Kafka { subject: Subject::Partition(_, partition), .. }) => {
                Self::from(error).member("partition", partition)
            }
            ReadError::Client(_) => error.into(),
        }
    }
}

impl From<SequenceError> for Problem {
    fn from(error: SequenceError) -> Self {
        match error {
            SequenceError::StaleEpoch(current) => stale_epoch(current),
            SequenceError::Gap { expected, number } => {
                Self::new(Kind::OutOfSequence, format!("the next sequence number is {expected}, not {number}"))
                    .member("expected_seq", expected)
                    .header(PRODUCER_EXPECTED_SEQ, expected.into())
            }
        }
    }
}

pub(crate) fn stale_epoch(current: i64) -> Problem {
    Problem::new(Kind::StaleEpoch, format!("the producer has already written with epoch {current}"))
        .member("epoch", current)
        .header(PRODUCER_EPOCH, current.into())
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        let problem = match refusal {
            Refusal::Malformed(cause) => Self::new(Kind::MalformedRequest, cause),
            Refusal::Method => Self::new(Kind::MethodNotAllowed, "the bridge does not support this method")
                .header(ALLOW, HeaderValue::from_static("GET, HEAD, POST, PUT, DELETE")),
            Refusal::Slow => Self::new(Kind::SlowRequest, "the request headers did not arrive in time"),
            Refusal::TargetTooLong => Self::new(Kind::TargetTooLong, "shorten the path or the query"),
            Refusal::HeadersTooLarge => Self::new(Kind::HeadersTooLarge, "send fewer or shorter headers"),
            Refusal::Version => Self::new(Kind::HttpVersion, "use HTTP/1.1 or HTTP/1.0"),
        };
        problem.closing()
    }
}

impl Problem {
    /// Returns the response body.
    pub(crate) fn to_json(&self) -> Value {
        let Parts { kind, detail, kafka_error, members, .. } = self.0.as_ref();
        let (name, status, title) = kind.row();
        let mut body = Map::new();
        body.insert("type".to_owned(), format!("/problems/{name}").into());
        body.insert("title".to_owned(), title.into());
        body.insert("status".to_owned(), status.into());
        body.insert("detail".to_owned(), detail.as_str().into());
        body.insert("retryable".to_owned(), kind.retryable().into());
        body.insert("kafka_error".to_owned(), (*kafka_error).into());
        for (member, value) in members {
            body.insert((*member).to_owned(), value.clone());
        }
        Value::Object(body)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let body = self.to_json().to_string();
        let Parts { kind, mut headers, .. } = *self.0;
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if let Some(seconds) = kind.retry_after_s() {
            headers.entry(RETRY_AFTER).or_insert(HeaderValue::from(seconds));
        }
        let status = StatusCode::from_u16(kind.row().1).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        (status, headers, body).into_response()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    async fn answered(problem: Problem) -> (u16, HeaderMap, Value) {
        let response = problem.into_response();
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        let body = axum::body::to_bytes(response.into_body(), 10_000).await.unwrap();
        (status, headers, serde_json::from_slice(&body).unwrap())
    }

    fn refused(code: i16) -> ProduceError {
        let error = KafkaError::new(code).with_message(Some("cannot write /var/lib/secret"));
        ProduceError::Refused { topic: "t".to_owned(), partition: 0, error, maybe_written: false }
    }

    #[tokio::test]
    async fn broker_errors_map_to_http_statuses() {
        let rows = [
            (3, 404, "unknown-topic", None),
            (5, 503, "broker-unavailable", Some("1")),
            (6, 503, "broker-unavailable", Some("1")),
            (10, 413, "too-large", None),
            (17, 400, "invalid-topic", None),
            (19, 503, "broker-unavailable", Some("1")),
            (29, 403, "forbidden", None),
            (32, 422, "record-refused", None),
            (56, 507, "storage-unavailable", Some("10")),
            (87, 422, "record-refused", None),
            (89, 429, "throttled", Some("1")),
            (47, 500, "internal", None),
            (-1, 500, "internal", None),
        ];
        for (code, status, name, retry_after) in rows {
            let (answered, headers, body) = answered(refused(code).into()).await;
            assert_eq!(
                (answered, body["type"].as_str()),
                (status, Some(format!("/problems/{name}").as_str())),
                "{code}"
            );
            assert_eq!(body["kafka_error"], code);
            assert_eq!(body["retryable"], retry_after.is_some());
            assert_eq!(headers.get(RETRY_AFTER).map(|value| value.to_str().unwrap()), retry_after, "{code}");
            // A 5xx response reveals nothing about the server.
            assert_eq!(body["detail"].as_str().unwrap().contains("secret"), status < 500, "{code}");
        }
    }

    #[tokio::test]
    async fn an_unknown_write_outcome_is_reported_as_unknown() {
        let (topic, cause) = ("t".to_owned(), "10.0.0.1:9092 is silent".to_owned());
        let after = Duration::from_secs(15);
        let error = ProduceError::Timeout { topic, partition: 0, after, cause, maybe_written: true };
        let (status, _, body) = answered(error.into()).await;
        assert_eq!((status, &body["maybe_written"], &body["retryable"]), (503, &true.into(), &true.into()));
        assert!(!body.to_string().contains("10.0.0.1"), "{body}");
        let (status, _, body) = answered(ProduceError::Closed.into()).await;
        assert_eq!((status, &body["maybe_written"]), (503, &true.into()));
        let error = ProduceError::NoSuchPartition { topic: "t".to_owned(), partition: 7, partitions: 2 };
        assert_eq!(answered(error.into()).await.0, 404);
    }

    #[tokio::test]
    async fn an_offset_out_of_range_reports_the_valid_range() {
        for (offset, status) in [(4, 410), (11, 416)] {
            let (topic, partition) = ("t".to_owned(), 0);
            let error = ReadError::OffsetOutOfRange { topic, partition, offset, earliest: 5, latest: 10 };
            let (answered, headers, body) = answered(error.into()).await;
            assert_eq!((answered, &body["earliest"], &body["latest"]), (status, &5.into(), &10.into()));
            assert_eq!(
                (headers["log-start-offset"].as_bytes(), headers["high-watermark"].as_bytes()),
                (&b"5"[..], &b"10"[..])
            );
        }
    }
}
