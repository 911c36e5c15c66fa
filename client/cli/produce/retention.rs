//! Warns about records older than the topic's retention time, which the broker accepts and then soon deletes.

use std::collections::HashMap;

use tidemark_client::{Client, admin::ConfigResource};
use tokio::sync::OnceCell;

use crate::{output, time};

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
    pub(super) async fn check(&mut self, oldest_ms: Option<i64>) {
        let Some(oldest_ms) = oldest_ms.filter(|oldest_ms| !self.warned && *oldest_ms < self.begun_ms) else { return };
        let Some(retention_ms) = *self.kept_ms.get_or_init(|| self.ask()).await else { return };
        if oldest_ms >= time::now_ms().saturating_sub(retention_ms) {
            return;
        }
        self.warned = true;
        output::note(&warning(&self.topic, oldest_ms, retention_ms));
    }

    /// Fetches the retention time. A user who may not read the settings gets no warning.
    async fn ask(&self) -> Option<i64> {
        let resource = ConfigResource::Topic(self.topic.clone());
        let (_, entries) = self.client.admin().describe_configs(&[resource]).await.ok()?.pop()?;
        let settings: HashMap<_, _> = entries.ok()?.into_iter().map(|entry| (entry.name, entry.value)).collect();
        let value = |name| settings.get(name).and_then(Option::as_deref);
        let deletes = value("cleanup.policy").is_none_or(|policy| policy.contains("delete"));
        value("retention.ms")?.parse().ok().filter(|retention_ms| deletes && *retention_ms >= 0)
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
