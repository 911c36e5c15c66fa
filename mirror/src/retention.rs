//! Warns before the mirror copies records that the retention of their copy deletes at once.

use std::{collections::HashMap, time::Duration};

use tidemark_client::{Admin, wire::health::Loss};
use tokio::time::Instant;

use crate::settings::TopicSettings;

const SETTINGS: [&str; 3] = ["cleanup.policy", "retention.ms", "retention.bytes"];
const WARNING: &str = "the target will delete records of the copy as soon as they arrive";
/// How long a warning appears in the reports, and is not logged again.
const WARNING_AGE_MAX: Duration = Duration::from_secs(3600);

/// The limits at which a copy deletes records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Retention {
    pub ms: Option<i64>,
    bytes: Option<i64>,
}

impl Retention {
    pub fn of(settings: &TopicSettings) -> Self {
        let deletes = settings.value("cleanup.policy").is_some_and(|policy| policy.contains("delete"));
        let limit = |name| settings.number(name).filter(|limit| deletes && *limit >= 0);
        Self { ms: limit("retention.ms"), bytes: limit("retention.bytes") }
    }

    /// Returns the timestamp before which the copy deletes records, if it goes by time.
    pub fn oldest_kept_ms(self, now_ms: i64) -> Option<i64> {
        Some(now_ms.saturating_sub(self.ms?).max(0))
    }

    /// Reads the limits of a copy. Without a response there are none, because a warning must not hold up records.
    pub async fn read(target: &Admin, copy: &str) -> Self {
        Self::of(&TopicSettings::only(target, copy, &SETTINGS).await)
    }

    /// Explains why the copy will not keep a batch with this timestamp that has `backlog_bytes` after it.
    fn objection(&self, (timestamp_ms, now_ms): (i64, i64), backlog_bytes: i64) -> Option<(String, &'static str)> {
        let age_ms = if timestamp_ms >= 0 { now_ms - timestamp_ms } else { 0 };
        match (self.ms.filter(|ms| age_ms > *ms), self.bytes.filter(|bytes| backlog_bytes > *bytes)) {
            (Some(ms), _) => Some((format!("they are {age_ms} ms old, and its retention.ms is {ms}"), "retention.ms")),
            (_, Some(bytes)) => Some((
                format!("about {backlog_bytes} bytes of a partition wait, and its retention.bytes is {bytes}"),
                "retention.bytes",
            )),
            _ => None,
        }
    }
}

/// Returns a warning as a loss, if it is one of these. Each has other figures, which give the version.
pub(crate) fn retention_loss(copy: &str, warning: &str) -> Option<Loss> {
    let version = warning.strip_prefix(WARNING)?.split(' ').find_map(|word| word.parse().ok())?;
    Some(Loss { version, ..Loss::new(format!("retention/{copy}"), format!("{copy}: {warning}")) })
}

/// The recent warnings, by copy.
#[derive(Debug, Default)]
pub(crate) struct RetentionWarnings(HashMap<String, (Instant, String)>);

impl RetentionWarnings {
    /// Warns if the copy will not keep a batch, and returns whether that is so. `times_ms` are its timestamp and
    /// the present.
    pub fn check(&mut self, copy: &str, retention: Retention, times_ms: (i64, i64), backlog_bytes: i64) -> bool {
        let Some((cause, setting)) = retention.objection(times_ms, backlog_bytes) else { return false };
        if self.of(copy).is_none() {
            let warning = format!(
                "{WARNING}: {cause}; to keep them, run \
                 `tidemark topic config set {copy} {setting}=-1` at the target"
            );
            tracing::warn!(copy, "{warning}");
            self.0.retain(|_, (at, _)| at.elapsed() < WARNING_AGE_MAX);
            self.0.insert(copy.to_owned(), (Instant::now(), warning));
        }
        true
    }

    pub fn of(&self, copy: &str) -> Option<&str> {
        self.0.get(copy).filter(|(at, _)| at.elapsed() < WARNING_AGE_MAX).map(|(_, warning)| warning.as_str())
    }
}
