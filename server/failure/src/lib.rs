//! The only mapping from errors to messages on stderr and to exit codes.

use std::{
    fmt,
    io::{self, Write},
    path::Path,
    process::ExitCode,
};

use tidemark_client::{ClientError, ConsumeError, KafkaError, ProduceError, ReadError};
use tidemark_link::{ErrorKind, LinkError};
use tidemark_mirror::{FailoverError, StoreError};
use tidemark_operations::OperationError;
use tidemark_query::{FollowError, QueryError, SchemaError};
use tidemark_table::ExportError;

/// Invalid arguments or settings, or a failed request.
const EXIT_FAILURE: u8 = 1;
/// A write or a sync failed while the broker ran (EX_IOERR of sysexits).
#[doc(hidden)]
pub const EXIT_DISK: u8 = 74;

/// The error of a command. Its text names the cause and, if it is known, the next step.
#[derive(Debug)]
pub struct Failure {
    code: u8,
    message: String,
    next: Option<String>,
    quiet: bool,
    /// Whether the same work may succeed later.
    is_temporary: bool,
}

#[doc(hidden)]
impl Failure {
    /// Creates a failure with exit code 1. The message should name the subject and the cause.
    pub fn new(message: impl fmt::Display) -> Self {
        Self { code: EXIT_FAILURE, message: message.to_string(), next: None, quiet: false, is_temporary: false }
    }

    /// Adds the next step for the user.
    #[must_use]
    pub fn next(mut self, next: impl Into<String>) -> Self {
        self.next = Some(next.into());
        self
    }

    /// Sets the exit code.
    #[must_use]
    pub fn code(mut self, code: u8) -> Self {
        self.code = code;
        self
    }

    /// Creates a silent failure with exit code 1, for errors that were already printed.
    pub fn already_reported() -> Self {
        Self { quiet: true, ..Self::new("") }
    }

    /// Whether a broker, a topic, a registry or a store was away, so that the same work may succeed later.
    pub fn is_temporary(&self) -> bool {
        self.is_temporary
    }

    /// Drops advice that names a command, for a reader whose commands go to another cluster.
    pub fn without_commands(mut self) -> Self {
        self.next.take_if(|next| next.contains("`tidemark "));
        self
    }

    /// Returns the message without the next step.
    pub fn cause(&self) -> &str {
        &self.message
    }

    /// Returns the cause and the next step, for a report to another site.
    pub fn in_one_line(&self) -> String {
        let message = self.message.lines().next().unwrap_or_default();
        self.next.as_ref().map_or(message.to_owned(), |next| format!("{}; {next}", message.trim_end_matches('.')))
    }

    /// Prints the failure to stderr and returns its exit code.
    pub fn report(&self) -> ExitCode {
        self.print();
        ExitCode::from(self.code)
    }

    /// Prints the failure of one part of a command that goes on with its other parts.
    pub fn print(&self) {
        if !self.quiet {
            let _ = writeln!(io::stderr(), "{self}");
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "tidemark: {}", self.message)?;
        self.next.as_ref().map_or(Ok(()), |next| write!(f, "\n  next: {next}"))
    }
}

impl std::error::Error for Failure {}

/// Formats a path so that it can be pasted into a shell.
#[doc(hidden)]
pub fn shell_word(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = text.chars().all(|next| next.is_alphanumeric() || "/._-:@".contains(next));
    if is_plain { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

/// Returns the next step for an error code of the broker.
fn advice(error: &KafkaError) -> Option<&'static str> {
    Some(match error.code {
        _ if error.message.contains(tidemark_client::wire::edge::DENIED_OVER_LINK) => return None,
        KafkaError::UNKNOWN_TOPIC_OR_PARTITION => "`tidemark topic list` shows the topics",
        KafkaError::LEADER_NOT_AVAILABLE => {
            "an election takes a few seconds; if the error stays, `tidemark cluster status` shows the cause"
        }
        KafkaError::NOT_CONTROLLER => {
            "a controller needs a majority of the voters; `tidemark cluster status` shows the missing brokers"
        }
        KafkaError::MESSAGE_TOO_LARGE => {
            "raise the topic's limit: `tidemark topic config set TOPIC max.message.bytes=N`"
        }
        KafkaError::GROUP_ID_NOT_FOUND => "`tidemark group list` shows the consumer groups",
        KafkaError::INVALID_REPLICATION_FACTOR => {
            "use at most as many replicas as there are brokers (`--replication-factor 1`), or start more brokers; `tidemark cluster status` shows the running ones"
        }
        KafkaError::NON_EMPTY_GROUP => "stop its consumers first; `tidemark group describe GROUP` shows them",
        KafkaError::SASL_AUTHENTICATION_FAILED if error.message.contains(tidemark_client::wire::KEYS_UNAVAILABLE) => {
            "try again later; the broker's log says why it cannot load the keys"
        }
        KafkaError::SASL_AUTHENTICATION_FAILED => {
            "check the credentials in the client's settings; the broker's log has the details"
        }
        KafkaError::TOPIC_AUTHORIZATION_FAILED => {
            "an administrator can allow it: `tidemark acl allow USER OPERATION TOPIC`"
        }
        KafkaError::GROUP_AUTHORIZATION_FAILED => {
            "an administrator can allow it: `tidemark acl allow USER OPERATION --group GROUP`"
        }
        KafkaError::TRANSACTIONAL_ID_AUTHORIZATION_FAILED => {
            "an administrator can allow it: `tidemark acl allow USER produce --transactional-id ID`"
        }
        KafkaError::CLUSTER_AUTHORIZATION_FAILED => {
            "use an administrator's --client-config, or get an ACL; the broker's log names the denied operation"
        }
        KafkaError::SECURITY_DISABLED => {
            "start the brokers with authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
        }
        _ => return None,
    })
}

impl From<OperationError> for Failure {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Request(error) => error.into(),
            OperationError::Refused { cause, next } => Self::new(cause).next(next),
        }
    }
}

impl From<LinkError> for Failure {
    fn from(error: LinkError) -> Self {
        Self { is_temporary: error.kind == ErrorKind::Temporary, ..Self::new(error) }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let is_gone = error.kafka_error().is_some_and(|error| error.code == KafkaError::UNKNOWN_TOPIC_OR_PARTITION);
        let failure = Self { is_temporary: error.retryable() || is_gone, ..Self::new(&error) };
        match &error {
            ClientError::Connect { .. } => failure
                .next("is a broker running there? `tidemark server` starts one; --bootstrap HOST:PORT names another"),
            ClientError::Invalid(cause) | ClientError::Malformed { cause, .. } if cause.contains("security.protocol") => {
                failure.next("put the client's settings into a file and pass it with --client-config FILE")
            }
            ClientError::Malformed { .. } => failure.next(
                "name the Kafka port: `tidemark server` prints it after `listening kafka=`, and it is 9092 unless changed",
            ),
            ClientError::UnsupportedVersion { .. } => {
                failure.next("that broker is too old or is not Tidemark; `tidemark cluster upgrade --dry-run` shows the releases")
            }
            ClientError::Disconnected { .. } => {
                failure.next("repeat the command; if it changes something, check first whether the broker has done that")
            }
            ClientError::Timeout { .. } => failure.next(
                "check the network, and whether the broker is frozen; a broker also answers only once more than half of its cluster's voters are up, and its log says what it waits for; if their disks are lost: `tidemark cluster recover`",
            ),
            _ => match error.kafka_error().and_then(advice) {
                Some(next) => failure.next(next),
                None => failure,
            },
        }
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Client(error) => error.into(),
            ReadError::Damaged { .. } => {
                Self::new(error).next("stop the broker and look at its files: `tidemark log verify DIR`")
            }
            ReadError::OffsetOutOfRange { .. } => {
                Self::new(error).next("records were deleted meanwhile: start again with --from earliest")
            }
        }
    }
}

impl From<ConsumeError> for Failure {
    fn from(error: ConsumeError) -> Self {
        match error {
            ConsumeError::Read(error) => error.into(),
            ConsumeError::NoOffset { .. } => Self::new(error).next("choose where a new group starts: --from earliest"),
        }
    }
}

impl From<QueryError> for Failure {
    fn from(error: QueryError) -> Self {
        Self::new(format!("--{error}"))
    }
}

impl From<SchemaError> for Failure {
    fn from(error: SchemaError) -> Self {
        match error {
            SchemaError::Topic(error) => error.into(),
            error => Self { is_temporary: true, ..Self::new(error) },
        }
    }
}

impl From<ExportError> for Failure {
    fn from(error: ExportError) -> Self {
        let next = match error {
            ExportError::Read(error) => return error.into(),
            ExportError::Schema(error) => return error.into(),
            ExportError::Parquet(_) => return Self::new(error),
            ExportError::Reversed => "swap --from and --to",
            ExportError::NoTopic(_) => "`tidemark topic list` shows the topics",
            ExportError::Missed(_) => "if that is acceptable, add --allow-missed",
            ExportError::Undecoded(_) => {
                "run the export again once the schema is there, or add --allow-missed to go on without it"
            }
            ExportError::Misfit(_) => {
                "leave out --strict, or exclude the record with --where; if a column has the wrong type, use --sample all or CAST"
            }
            ExportError::TooManyKeys(..) => "export all records, and choose the latest with the column _offset",
        };
        Self::new(error).next(next)
    }
}

impl From<FollowError> for Failure {
    fn from(error: FollowError) -> Self {
        match error {
            FollowError::Read(error) => error.into(),
            FollowError::Schema(error) => error.into(),
            other => Self::new(other),
        }
    }
}

impl From<FailoverError> for Failure {
    fn from(error: FailoverError) -> Self {
        match error {
            FailoverError::Behind { .. } => Self::new(error)
                .next("stop the source's producers and check that its mirror runs, or give up the rest with --now"),
            FailoverError::NoCopy(_) => Self::new(error)
                .next("`tidemark mirror status` lists the copies; one in relay mode is writable already"),
            error => Self::new(error),
        }
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Client(error) => error.into(),
            error => Self::new(error),
        }
    }
}

impl From<tidemark_store::StoreError> for Failure {
    fn from(error: tidemark_store::StoreError) -> Self {
        Self { is_temporary: error.kind == tidemark_store::ErrorKind::Unavailable, ..Self::new(error) }
    }
}

impl From<ProduceError> for Failure {
    fn from(error: ProduceError) -> Self {
        match error {
            // Brokers deny a producer id with this code if the principal may not write any topic.
            ProduceError::Client(error)
                if error.kafka_error().is_some_and(|error| error.code == KafkaError::CLUSTER_AUTHORIZATION_FAILED) =>
            {
                Self::new("this user may not write to any topic (CLUSTER_AUTHORIZATION_FAILED)")
                    .next("an administrator can allow it: `tidemark acl allow USER produce TOPIC`")
            }
            ProduceError::Client(error) => error.into(),
            other => {
                let failure = Self::new(&other);
                match other.kafka_error().and_then(advice) {
                    Some(next) => failure.next(next),
                    None => failure,
                }
            }
        }
    }
}

impl From<io::Error> for Failure {
    /// Converts an error of stdout. A closed pipe, as with `head`, is not a failure.
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Self::already_reported().code(0);
        }
        Self::new(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_names_what_to_do() {
        let refused = ClientError::Connect { address: "127.0.0.1:1".into(), cause: "connection refused".into() };
        let message = Failure::from(refused).to_string();
        assert!(
            message.starts_with("tidemark: cannot connect to 127.0.0.1:1") && message.contains("`tidemark server`"),
            "{message}"
        );
    }

    #[test]
    fn a_closed_pipe_is_not_a_failure() {
        let failure = Failure::from(io::Error::from(io::ErrorKind::BrokenPipe));
        assert!(failure.quiet && failure.code == 0);
    }
}
