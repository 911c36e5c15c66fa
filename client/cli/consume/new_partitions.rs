//! Detects partitions that are added to a topic during `--follow`.

use std::{ops::Range, time::Duration};

use futures_util::{Stream, stream};
use tidemark_client::Client;
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Polls the partition count of a topic.
pub(super) struct NewPartitions {
    client: Client,
    topic: String,
    known: i32,
    enabled: bool,
}

impl NewPartitions {
    /// `known` is the initial partition count. Unless `enabled` is set, no partition is ever reported.
    pub(super) fn new(client: Client, topic: &str, known: i32, enabled: bool) -> Self {
        Self { client, topic: topic.to_owned(), known, enabled }
    }

    /// Yields the ranges of new partition numbers.
    pub(super) fn into_stream(self) -> impl Stream<Item = Range<i32>> {
        stream::unfold(self, async |mut new_partitions| Some((new_partitions.next().await, new_partitions)))
    }

    async fn next(&mut self) -> Range<i32> {
        if !self.enabled {
            std::future::pending::<()>().await;
        }
        loop {
            sleep(POLL_INTERVAL).await;
            // Errors are ignored here, because the readers report an unreachable cluster.
            let described =
                self.client.admin().describe_topics(&[&self.topic]).await.ok().and_then(|mut topics| topics.pop());
            let Some((_, Ok(topic))) = described else { continue };
            let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
            if count > self.known {
                return std::mem::replace(&mut self.known, count)..count;
            }
        }
    }
}
