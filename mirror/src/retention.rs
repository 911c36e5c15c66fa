//! Warns when the mirror copies records that the retention of their copy deletes at once.

use std::{collections::HashMap, time::Duration};

use tidemark_client::{Admin, wire::health::Loss};
use tidemark_record::BatchHeader;
use tokio::time::Instant;

use crate::settings::TopicSettings;

const SETTINGS: [&str; 3] = ["cleanup.policy", "retention.ms", "retention.bytes"];
const WARNING: &str = "the target will delete records of the copy as soon as they arrive";
const ADVICE: &str = "; to keep them, ";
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
        Self::try_read(target, copy).await.unwrap_or_default()
    }

    /// Reads the limits of a copy, unless the target does not respond.
    pub async fn try_read(target: &Admin, copy: &str) -> Option<Self> {
        let settings = TopicSettings::only(target, copy, &SETTINGS).await;
        (!settings.0.is_empty()).then(|| Self::of(&settings))
    }

    /// Explains why the copy will not keep a batch, if that is so.
    pub fn warning(self, copy: &str, Arrival { age_ms, backlog_bytes }: Arrival) -> Option<String> {
        let (cause, setting, limit) =
            match (self.ms.filter(|ms| age_ms > *ms), self.bytes.filter(|bytes| backlog_bytes > *bytes)) {
                (Some(ms), _) => (format!("they are {age_ms} ms old"), "retention.ms", ms),
                (_, Some(bytes)) => {
                    (format!("about {backlog_bytes} bytes of a partition wait"), "retention.bytes", bytes)
                }
                _ => return None,
            };
        Some(format!(
            "{WARNING}: {cause}, and its {setting} is {limit}{ADVICE}run \
             `tidemark topic config set {copy} {setting}=-1` at the target"
        ))
    }
}

/// The figures of a batch that decide whether its copy keeps it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Arrival {
    age_ms: i64,
    /// The bytes that follow it in its partition.
    backlog_bytes: i64,
}

impl Arrival {
    pub fn new(timestamp_ms: Option<i64>, now_ms: i64, backlog_bytes: i64) -> Self {
        Self { age_ms: timestamp_ms.map_or(0, |ms| now_ms - ms), backlog_bytes }
    }
}

/// Returns the largest timestamp of the batch that expires first. Timestamps need not increase.
pub(crate) fn oldest_timestamp<'a>(headers: impl Iterator<Item = &'a BatchHeader>) -> Option<i64> {
    headers.filter(|header| !header.is_control()).map(|header| header.max_timestamp).filter(|ms| *ms >= 0).min()
}

/// Returns a warning as a loss, if it is one of these. Each has other figures, which give the version.
pub(crate) fn retention_loss(copy: &str, warning: &str) -> Option<Loss> {
    let version = warning.strip_prefix(WARNING)?.split(' ').find_map(|word| word.parse().ok())?;
    // A stored loss outlasts the warning, so it must stay true after the limits have changed.
    let (_, advice) = warning.split_once(ADVICE)?;
    let message = format!(
        "{copy} may lack records, because its retention was too short when they arrived; unless you have raised it, \
         {advice}, where `tidemark topic describe {copy}` shows the remaining offsets"
    );
    Some(Loss { version, ..Loss::new(format!("retention/{copy}"), message) })
}

/// The recent warnings, by copy.
#[derive(Debug, Default)]
pub(crate) struct RetentionWarnings(HashMap<String, Warning>);

#[derive(Debug)]
struct Warning {
    at: Instant,
    arrival: Arrival,
    text: String,
}

impl RetentionWarnings {
    /// Warns if the copy will not keep a batch.
    pub fn check(&mut self, copy: &str, retention: Retention, arrival: Arrival) {
        if let Some(text) = retention.warning(copy, arrival).filter(|_| self.of(copy).is_none()) {
            tracing::warn!(copy, "{text}");
            self.0.retain(|_, warning| warning.at.elapsed() < WARNING_AGE_MAX);
            self.0.insert(copy.to_owned(), Warning { at: Instant::now(), arrival, text });
        }
    }

    /// Applies the copy's current limits to its warning, which ends if they keep the batch.
    pub fn revise(&mut self, copy: &str, retention: Retention) {
        let Some((copy, known)) = self.0.remove_entry(copy) else { return };
        self.0.extend(retention.warning(&copy, known.arrival).map(|text| (copy, Warning { text, ..known })));
    }

    pub fn of(&self, copy: &str) -> Option<&str> {
        self.0.get(copy).filter(|warning| warning.at.elapsed() < WARNING_AGE_MAX).map(|warning| warning.text.as_str())
    }
}
