//! What the former settings of a bridge have left at the other broker.

use serde_json::{Value, json};

use crate::{
    mosquitto::BridgeConfig,
    refusal::Result,
    session::{BRIDGE_PAST_ROWS, SessionStore},
};

const FILTERS_MAX: usize = 100;

pub(super) struct Past {
    /// The subscriptions that its session there may still have.
    pub filters: Vec<String>,
    /// Whether messages get other names there now, so that the retained ones must be sent again.
    pub has_moved: bool,
    row: Value,
}

impl Past {
    pub fn of(sessions: &SessionStore, config: &BridgeConfig) -> Self {
        let row = sessions.table.rows().get(&[BRIDGE_PAST_ROWS, &config.name].concat()).cloned();
        let (former, current): (Value, _) =
            (serde_json::from_slice(&row.unwrap_or_default()).unwrap_or_default(), config.remote_subscriptions());
        let mut filters: Vec<String> = serde_json::from_value(former["in"].clone()).unwrap_or_default();
        filters.retain(|filter| !current.contains_key(&**filter));
        filters.truncate(FILTERS_MAX);
        let prefixes: std::collections::BTreeSet<_> =
            config.topics.iter().filter(|topic| topic.goes_out).map(|topic| &topic.prefixes).collect();
        let row = json!({"in": Vec::from_iter(current.into_keys().chain(filters.iter().map(String::as_str))), "out": prefixes});
        Self { has_moved: former["out"] != row["out"], filters, row }
    }

    /// Stores a bridge's row, or deletes it.
    pub async fn store(sessions: &SessionStore, name: &str, past: Option<&Self>) -> Result {
        Ok(sessions
            .table
            .put([BRIDGE_PAST_ROWS, name].concat(), past.map(|past| past.row.to_string().into()))
            .await?
            .await
            .map(drop)?)
    }
}
