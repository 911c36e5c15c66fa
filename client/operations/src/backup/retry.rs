//! Outlasts an election or a restart, and works on several things at once.

use std::time::Duration;

use futures_util::{StreamExt, stream::FuturesUnordered};
use tidemark_client::KafkaError;
use tokio::time::{Instant, sleep};

use super::AT_ONCE;
use crate::{OperationError, error::Result};

const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(200);

/// Repeats a step while its error is temporary.
pub(super) async fn patiently<T, F: Future<Output = Result<T>>>(step: impl Fn() -> F) -> Result<T> {
    let began = Instant::now();
    loop {
        match step().await {
            Err(OperationError::Request(error))
                if (error.retryable() || error.kafka_error().as_ref().is_some_and(KafkaError::metadata_stale))
                    && began.elapsed() < PATIENCE =>
            {
                sleep(PAUSE).await
            }
            result => return result,
        }
    }
}

/// Runs jobs until all have ended or one has failed.
pub(super) async fn run_all(jobs: Vec<impl Future<Output = Result>>) -> Result {
    let mut waiting = jobs.into_iter();
    let mut running: FuturesUnordered<_> = waiting.by_ref().take(AT_ONCE).collect();
    while running.next().await.transpose()?.is_some() {
        running.extend(waiting.next());
    }
    Ok(())
}
