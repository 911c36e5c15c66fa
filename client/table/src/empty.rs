//! Explains a table without rows, because its question may have been meant otherwise.

use tidemark_client::{Bound, Client, Order, TopicReaderConfig};
use tidemark_query::{RecordFilter, json, time};

use crate::TableRange;

/// Returns a sentence about a range in which no record has matched.
#[doc(hidden)]
pub async fn explain_empty(
    client: &Client,
    filter: &RecordFilter,
    topics: &[String],
    bounds: &TopicReaderConfig,
) -> Option<String> {
    let query = filter.query();
    let named = |word: &str, bound: &Bound| match bound {
        Bound::Timestamp(ms) => format!(" {word} {}", time::format(*ms.max(&0))),
        Bound::Offset(offset) => format!(" {word} offset {offset}"),
        Bound::Latest if word == "from" => " from the end of the log".to_owned(),
        _ => String::new(),
    };
    let range = named("from", &bounds.from) + &named("to", &bounds.to);
    let has_condition = query.texts()[0].is_some();
    if matches!(bounds.from, Bound::Cursor(_)) || range.is_empty() && !has_condition {
        return None;
    }
    let finding = format!("no record{range} {}", if has_condition { "matches the condition" } else { "exists" });
    let newest = TopicReaderConfig {
        partitions: bounds.partitions.clone(),
        isolation: bounds.isolation,
        order: Order::NewestFirst,
        fetch_bytes: 64 << 10,
        memory_bytes: 4 << 20,
        ..TopicReaderConfig::default()
    };
    let topic = topics.first()?;
    let Ok(Some((ms, record))) = filter.first_record(client, topic, newest).await else { return Some(finding) };
    let key = record.key.as_deref().filter(|_| query.wanted_keys().is_some()).map(json::readable);
    let key = key.map(|key| format!(", the key {key:.100?}")).unwrap_or_default();
    Some(format!(
        "{finding}; the last record of {topic} has the offset {}{key} and the time {}",
        record.offset,
        time::format(ms)
    ))
}

impl TableRange {
    pub(crate) async fn explain_empty(&self, client: &Client, filter: &RecordFilter) -> Option<String> {
        Box::pin(explain_empty(client, filter, &self.topics(), &self.bounds)).await
    }
}
