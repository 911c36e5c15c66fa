//! The errors of `promote`, `reverse` and `resume`, and the retries that these commands share.

use std::time::Duration;

use tidemark_client::{Client, ClientError, ReadError, admin::MirroredTopic};
use tokio::time::{Instant, sleep};

use crate::{
    exact::{CopyError, PRODUCER_FENCED},
    lookup::{exact_copies, has_code},
    store::StoreError,
};

/// Long enough for a change of leader.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Why a copy was not promoted, reversed or resumed. Each of these commands can safely be run again.
#[derive(Debug, thiserror::Error)]
pub enum FailoverError {
    /// There is no such copy.
    #[error("topic {0} is not a copy made in exact mode, or the user may not describe it")]
    NoCopy(String),
    /// The command does not apply to the topic in its present state.
    #[error("{0}")]
    Refused(String),
    /// The copy has not caught up with its source.
    #[error("topic {topic} still lacks records of its source after {after:?}: {what}")]
    Behind {
        /// The copy.
        topic: String,
        /// How long the command waited.
        after: Duration,
        /// What is missing, as far as that is known.
        what: String,
    },
    /// A partition kept failing.
    #[error("partition {topic}-{partition}: {cause}; the topic stays read-only until the command is run again")]
    Unfinished {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The last error.
        cause: String,
    },
    /// A request failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Records could not be compared.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The mirror's state cannot be read or written.
    #[error(transparent)]
    Store(#[from] StoreError),
}

pub(super) async fn describe_copy(client: &Client, topic: &str) -> Result<MirroredTopic, FailoverError> {
    let found = exact_copies(&client.admin(), &[topic]).await?.and_then(|mut copies| copies.pop());
    found.ok_or_else(|| FailoverError::NoCopy(topic.to_owned()))
}

/// Repeats a step that reads a copy and then changes it, if a mirror has claimed the copy in between.
pub(super) async fn retry_if_fenced<T, F>(step: impl Fn() -> F) -> Result<T, FailoverError>
where
    F: Future<Output = Result<T, FailoverError>>,
{
    let started = Instant::now();
    loop {
        match step().await {
            Err(FailoverError::Client(error) | FailoverError::Store(StoreError::Client(error)))
                if has_code(&error, PRODUCER_FENCED) && started.elapsed() < RETRY_TIMEOUT => {}
            result => return result,
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Runs an idempotent step for each partition of a copy, with retries.
pub(super) async fn for_each_partition<T>(
    copy: &MirroredTopic,
    step: impl AsyncFn(i32) -> Result<T, CopyError>,
) -> Result<Vec<T>, FailoverError> {
    let mut results = Vec::new();
    for partition in 0..copy.partitions {
        let mut first_failure = None;
        results.push(loop {
            match step(partition).await {
                Ok(result) => break result,
                Err(_) if first_failure.get_or_insert_with(Instant::now).elapsed() < RETRY_TIMEOUT => {}
                Err(error) => {
                    let (topic, cause) = (copy.topic.clone(), error.to_string());
                    return Err(FailoverError::Unfinished { topic, partition, cause });
                }
            }
            sleep(RETRY_INTERVAL).await;
        });
    }
    Ok(results)
}
