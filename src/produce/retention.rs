//! Warns about records older than the topic's retention time, which the broker accepts and then soon deletes.

use std::time::Duration;

use tidemark_client::{Client, RecordPosition};
use tokio::sync::OnceCell;

use crate::{failure::Failure, output, time};

const DAY_MS: i64 = 86_400_000;

/// Compares timestamps with the topic's retention time, and warns once.
pub(super) struct Retention {
    client: Client,
    topic: String,
    /// The start of the command. Only records with an explicit timestamp can be older.
    begun_ms: i64,
    /// The retention time, or `None` if it is unlimited or unknown.
    kept_ms: OnceCell<Option<i64>>,
    warned: bool,
}

impl Retention {
    pub(super) fn new(client: Client, topic: &str) -> Self {
        Self { client, topic: topic.to_owned(), begun_ms: time::now_ms(), kept_ms: OnceCell::new(), warned: false }
    }

    /// Warns if the oldest written record has already expired. The settings are fetched only if a record predates the
    /// command.
    pub(super) async fn check(&mut self, oldest: Option<RecordPosition>) {
        let Some(oldest) = oldest.filter(|oldest| !self.warned && oldest.timestamp_ms < self.begun_ms) else { return };
        // A user to whom the broker does not tell the retention gets no warning.
        let ask = || async { self.client.retention_ms(&self.topic, oldest.partition).await.ok()? };
        let (oldest_ms, Some(retention_ms)) = (oldest.timestamp_ms, *self.kept_ms.get_or_init(ask).await) else {
            return;
        };
        if oldest_ms >= time::now_ms().saturating_sub(retention_ms) {
            return;
        }
        self.warned = true;
        output::note(&warning(&self.topic, oldest_ms, retention_ms));
    }

    /// Fails if the records would leave the topic before a queue delivers them.
    pub(super) async fn check_delay(&self, delay: Duration) -> Result<(), Failure> {
        let topic = &self.topic;
        match self.client.retention_ms(topic, 0).await {
            Ok(Some(kept_ms)) if delay.as_millis() >= kept_ms as u128 => Err(Failure::new(format!(
                "the records are written, but topic {topic} deletes them before their delay ends"
            ))
            .next(format!("`tidemark topic config set {topic} retention.ms=-1` keeps them"))),
            _ => Ok(()),
        }
    }
}

fn warning(topic: &str, oldest_ms: i64, retention_ms: i64) -> String {
    let kept = match retention_ms / DAY_MS {
        0 => format!("{} s", retention_ms / 1000),
        1 => "1 day".to_owned(),
        days => format!("{days} days"),
    };
    format!(
        "warning: topic {topic} keeps records for {kept} (retention.ms={retention_ms}), and some of these are from {}: the broker \
         will delete them soon\n  next: `tidemark topic config set {topic} retention.ms=-1` keeps them",
        time::format(oldest_ms)
    )
}
