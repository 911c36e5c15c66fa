//! The settings of a consumer instance, from the body of the request that creates it.

use std::{str::FromStr, time::Duration};

use serde_json::{Map, Value};
use tidemark_client::{ConsumerConfig, Isolation, OffsetReset};

use crate::{
    config::Dialect,
    http::schema::{boolean, object, one_of, string, unsigned},
    rest::{
        call::parse,
        embedded_format::EmbeddedFormat,
        error::{RestError, code},
    },
};

/// After a node has died, its instances keep their partitions for this long. Kafka's default would be 45 s.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Between two polls, an instance holds up to two fetches of this size from each broker.
const FETCH_BYTES: i32 = 256 * 1024;
const NAME_BYTES_MAX: usize = 255;

#[derive(Debug, Clone)]
pub(super) struct InstanceSettings {
    pub(super) name: Option<String>,
    pub(super) format: EmbeddedFormat,
    /// How long a poll without `timeout` waits for records.
    pub(super) poll_wait: Duration,
    pub(super) consumer: ConsumerConfig,
}

impl InstanceSettings {
    pub(super) fn schema() -> Value {
        object(&[
            ("name?", string()),
            ("format?", one_of(&["binary", "json", "text"])),
            ("auto.offset.reset?", one_of(&["earliest", "latest", "none"])),
            ("enable.auto.commit?", boolean()),
            ("auto.commit.enable?", one_of(&["true", "false"])),
            ("fetch.min.bytes?", unsigned()),
            ("consumer.request.timeout.ms?", unsigned()),
            ("isolation.level?", one_of(&["read_uncommitted", "read_committed"])),
        ])
    }

    pub(super) fn parse(group: &str, body: &[u8], dialect: Dialect) -> Result<Self, RestError> {
        let (offset_reset, poll_wait) = match dialect {
            Dialect::Strimzi => (OffsetReset::Earliest, Duration::from_millis(100)),
            Dialect::Confluent => (OffsetReset::Latest, Duration::from_secs(1)),
        };
        let mut consumer = ConsumerConfig {
            offset_reset,
            session_timeout: SESSION_TIMEOUT,
            heartbeat_interval: HEARTBEAT_INTERVAL,
            ..ConsumerConfig::new(group)
        };
        consumer.limits.bytes_max = FETCH_BYTES;
        consumer.limits.inflated_bytes_max = tidemark_client::STREAMED_BATCH_BYTES_MAX;
        let mut settings = Self { name: None, format: EmbeddedFormat::Binary, poll_wait, consumer };
        let members: Map<String, Value> = parse(body)?;
        for (key, value) in members.iter().filter(|(_, value)| !value.is_null()) {
            settings.apply(&Setting { key, value, dialect })?;
        }
        Ok(settings)
    }

    fn apply(&mut self, setting: &Setting<'_>) -> Result<(), RestError> {
        match (setting.key, setting.dialect) {
            ("name", _) | ("id", Dialect::Confluent) => {
                let name = setting.text()?;
                if !is_path_segment(name) {
                    return Err(setting.invalid("1 to 255 bytes without slashes, percent signs and control characters"));
                }
                self.name = Some(name.to_owned());
            }
            ("format", _) => self.format = EmbeddedFormat::from_name(setting.text()?, code::INVALID_CONSUMER_CONFIG)?,
            ("auto.offset.reset", _) => {
                self.consumer.offset_reset = match setting.text()?.to_ascii_lowercase().as_str() {
                    "earliest" => OffsetReset::Earliest,
                    "latest" => OffsetReset::Latest,
                    "none" => OffsetReset::None,
                    _ => return Err(setting.invalid("earliest, latest or none")),
                };
            }
            ("isolation.level", _) => {
                self.consumer.limits.isolation = match setting.text()?.to_ascii_lowercase().as_str() {
                    "read_uncommitted" => Isolation::ReadUncommitted,
                    "read_committed" => Isolation::ReadCommitted,
                    _ => return Err(setting.invalid("read_uncommitted or read_committed")),
                };
            }
            ("enable.auto.commit", Dialect::Strimzi) | ("auto.commit.enable", Dialect::Confluent) => {
                if !setting.scalar::<bool>("true or false")? {
                    self.consumer.commit_interval = None;
                }
            }
            // A client of the other dialect would commit offsets that are off by one.
            (key @ ("enable.auto.commit" | "auto.commit.enable"), dialect) => {
                let message = format!(
                    "{key} does not belong to the {dialect:?} dialect; tidemark.http.rest.dialect selects the dialect"
                );
                return Err(RestError::new(code::BAD_REQUEST, message));
            }
            ("fetch.min.bytes", _) => {
                self.consumer.limits.bytes_min = setting.scalar::<i32>("an integer")?.clamp(1, FETCH_BYTES)
            }
            ("consumer.request.timeout.ms", dialect) => {
                let wait = Duration::from_millis(setting.scalar("a number of milliseconds")?);
                // Strimzi means the timeout of requests to brokers, which the instances of this bridge share.
                if dialect == Dialect::Confluent {
                    self.poll_wait = wait;
                }
            }
            (key, _) => return Err(RestError::new(code::BAD_REQUEST, format!("the setting {key:?} is unknown"))),
        }
        Ok(())
    }
}

/// Whether a later request can have `name` in its path.
fn is_path_segment(name: &str) -> bool {
    let is_forbidden = |character: char| character.is_control() || "/\\%".contains(character);
    name.len() <= NAME_BYTES_MAX && !["", ".", ".."].contains(&name) && !name.contains(is_forbidden)
}

struct Setting<'a> {
    key: &'a str,
    value: &'a Value,
    dialect: Dialect,
}

impl Setting<'_> {
    fn text(&self) -> Result<&str, RestError> {
        self.value.as_str().ok_or_else(|| self.error(code::BAD_REQUEST, "a string"))
    }

    /// Parses a number or a boolean. Confluent's clients send them as strings.
    fn scalar<T: FromStr>(&self, expected: &str) -> Result<T, RestError> {
        match self.value {
            Value::String(text) if self.dialect == Dialect::Confluent => {
                text.to_ascii_lowercase().parse().map_err(|_| self.invalid(expected))
            }
            value => value.to_string().parse().map_err(|_| self.error(code::BAD_REQUEST, expected)),
        }
    }

    fn invalid(&self, expected: &str) -> RestError {
        self.error(code::INVALID_CONSUMER_CONFIG, expected)
    }

    fn error(&self, code: u16, expected: &str) -> RestError {
        RestError::new(code, format!("{} is {}, but must be {expected}", self.key, self.value))
    }
}
