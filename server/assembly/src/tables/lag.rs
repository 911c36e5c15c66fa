//! Measures how far a table is behind. This needs no store, so it also works while the table cannot be written.

use std::time::Duration;

use tidemark_client::{Isolation, admin::OffsetSpec};
use tidemark_jobs::Next;
use tidemark_query::time::format_span;
use tidemark_server::metadata::Image;
use tokio::time::{Instant, timeout};

use super::{
    running::{Running, Tables},
    status::Lag,
};
use crate::probe::ANSWER_WITHIN;

const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A table is late if records have waited for this many intervals, and for at least this long.
const LATE_INTERVALS: u32 = 3;
const LATE_MIN: Duration = Duration::from_secs(60);
/// If unread records have used this much of their retention, the table is written at once, or has a problem.
const HURRY_SHARE: f64 = 0.2;
const PROBLEM_SHARE: f64 = 0.5;

/// A partition with records that the table lacks.
struct Behind {
    topic: String,
    partition: i32,
    offsets: i64,
    waited: Duration,
}

pub(super) async fn watch(tables: &Tables, table: &Running) -> Next {
    measure(tables, table).await;
    Next::Within((table.definition.interval / 2).min(PAUSE_MAX))
}

/// Updates the lag in the status.
pub(super) async fn measure(tables: &Tables, table: &Running) {
    let image = tables.probe.state.image();
    let sources = tables.probe.state.sources_of_table(&image, &table.definition);
    let Some(admin) = tables.probe.admin().await else { return };
    let topics = sources.topics.iter();
    let wanted: Vec<_> = topics
        .flat_map(|(name, topic)| (0..topic.partitions).map(move |index| (name.as_str(), index, OffsetSpec::Latest)))
        .collect();
    // A partition without a leader would delay the answer for all.
    let has_leader = |(name, index, _): &&(&str, i32, _)| {
        image.topic(name).and_then(|topic| image.leader_of(topic.partition(*index)?)).is_some()
    };
    let led: Vec<_> = wanted.iter().filter(has_leader).copied().collect();
    let listed =
        timeout(ANSWER_WITHIN, admin.list_offsets_for(&led, Isolation::ReadCommitted)).await.unwrap_or_default();
    let ends: Vec<_> =
        listed.into_iter().filter_map(|(topic, index, end)| Some(((topic, index), end.ok()?.offset?))).collect();
    let is_known = ends.len() == wanted.len();
    let mut status = table.status.lock();
    let Some(positions) = status.positions.clone() else { return };
    let position =
        |(topic, index): &(String, i32)| Some(positions.offset(topic, sources.topics.get(topic)?.id, *index));
    status.waiting.retain(|place, (end, _)| position(place).is_some_and(|position| position < *end));
    let mut behind = Vec::new();
    for (place, end) in ends {
        if let offsets @ 1.. = end - position(&place).unwrap_or(end) {
            let waited = status.waiting.entry(place.clone()).or_insert((end, Instant::now())).1.elapsed();
            behind.push(Behind { topic: place.0, partition: place.1, offsets, waited });
        }
    }
    let offsets: i64 = behind.iter().map(|one| one.offsets).sum();
    let waited = behind.iter().map(|one| one.waited).max().unwrap_or_default();
    let most_urgent = behind.iter().filter_map(|one| danger(tables, &image, one)).max_by(|a, b| a.0.total_cmp(&b.0));
    // A table can report a deletion only if it knows of the topic, or while the cluster remembers that.
    let has_new_topic = sources.topics.iter().any(|(name, topic)| !positions.knows(name, topic.id));
    let seen_ms = status.totals.as_ref().map_or(i64::MAX, |totals| totals.deletions_seen_ms);
    let has_deletion = table.definition.deleted_topics(&image).any(|one| one.at_ms > seen_ms)
        || positions.has_gone_topic(&table.definition.source, &sources);
    if has_new_topic || has_deletion || most_urgent.as_ref().is_some_and(|(share, _)| *share >= HURRY_SHARE) {
        table.hurry.notify_one();
    }
    let is_late = waited >= (table.definition.interval * LATE_INTERVALS).max(LATE_MIN);
    let cause = most_urgent.filter(|(share, _)| *share >= PROBLEM_SHARE).map(|(_, cause)| cause);
    let cause = cause.or_else(|| is_late.then(|| format!("records have waited for {}", span(waited))));
    let problem = cause.map(|cause| format!("is behind, with a lag of {offsets}: {cause}"));
    status.lag = Some(Lag { offsets: is_known.then_some(offsets), ms: waited.as_millis() as i64, problem });
}

fn span(time: Duration) -> String {
    format_span(time.as_secs().max(1) as i64 * 1000)
}

/// Returns how much of its retention the unread records of a partition have used, with a sentence about it.
fn danger(tables: &Tables, image: &Image, behind: &Behind) -> Option<(f64, String)> {
    let state = &tables.probe.state;
    let name = &behind.topic;
    let topic = image.topic(name)?;
    let settings = Some(state.topic_settings(image, topic)).filter(|settings| settings.deletes)?;
    let by_time = (settings.retention_ms > 0).then(|| {
        let limit = format_span(settings.retention_ms);
        let cause =
            format!("records have waited for {} in topic {name}, which keeps them for {limit}", span(behind.waited));
        (behind.waited.as_millis() as f64 / settings.retention_ms as f64, cause)
    });
    let replica = state.replica(topic.id, behind.partition).filter(|_| settings.retention_bytes > 0);
    let by_size = replica.map(|replica| {
        let stored = (replica.high_watermark() - replica.local_start_offset()).max(1);
        let bytes = replica.size_bytes() as f64 * behind.offsets as f64 / stored as f64;
        let limit = settings.retention_bytes;
        let cause = format!("about {bytes:.0} bytes are unread in a partition of topic {name}, which keeps {limit}");
        (bytes / limit as f64, cause)
    });
    by_time.into_iter().chain(by_size).max_by(|one, other| one.0.total_cmp(&other.0))
}
