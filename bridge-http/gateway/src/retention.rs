//! Warns the sender of a record that is so old that its topic's retention may delete it at once.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use tidemark_client::RecordPosition;
use tidemark_system::Mutex;
use tokio::{
    sync::OnceCell,
    time::{Instant, timeout},
};

use crate::Session;

/// A younger record causes no lookup, so that ordinary writes cost nothing.
const AGE_MS_MIN: i64 = 60_000;
/// How long the result of a lookup is used.
const CACHE_TIME: Duration = Duration::from_secs(5);
/// The record is stored by then, so the response goes without a warning rather than wait longer.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// `retention.ms`, or `None` if it is unlimited or unknown.
type Lookup = Arc<OnceCell<Option<i64>>>;

/// The retention of the topics to which a session has recently written old records.
#[derive(Default)]
struct Retentions(Mutex<BTreeMap<String, (Instant, Lookup)>>);

impl Retentions {
    fn lookup(&self, topic: &str) -> Lookup {
        let mut topics = self.0.lock();
        if let Some((_, lookup)) = topics.get(topic).filter(|(at, _)| at.elapsed() < CACHE_TIME) {
            return Arc::clone(lookup);
        }
        topics.retain(|_, (at, _)| at.elapsed() < CACHE_TIME);
        Arc::clone(&topics.entry(topic.to_owned()).or_insert((Instant::now(), Lookup::default())).1)
    }
}

/// The warning for a stored record.
#[derive(Debug, Clone, Copy)]
pub struct Expired {
    retention_ms: i64,
}

impl Expired {
    /// Checks the timestamp with which a record was stored.
    pub async fn of(session: &Session, topic: &str, position: RecordPosition) -> Option<Self> {
        let age_ms = session.now_ms().saturating_sub(position.timestamp_ms);
        if age_ms < AGE_MS_MIN || position.timestamp_ms < 0 {
            return None;
        }
        let ask = || async {
            let asked = timeout(LOOKUP_TIMEOUT, Box::pin(session.client.retention_ms(topic, position.partition)));
            asked.await.ok()?.ok()?
        };
        let lookup = session.states.get::<Retentions>().lookup(topic);
        let retention_ms = (*lookup.get_or_init(ask).await)?;
        (age_ms > retention_ms).then_some(Self { retention_ms })
    }
}

/// The text needs no escaping in JSON.
impl fmt::Display for Expired {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let retention_ms = self.retention_ms;
        write!(
            f,
            "the timestamp is older than the topic's retention.ms={retention_ms}, so the record may be deleted at once; check the sender's clock"
        )
    }
}
