//! Explains an empty time range, so that users can distinguish a mistake in `--from` from an empty topic or a failure.

use std::ops;

use tidemark_client::{Admin, admin::OffsetSpec};

use super::range::Range;
use crate::{output, position::Position, time};

/// Prints the time of the newest record to stderr. `command` warns about offsets that do not exist.
pub(super) async fn explain(admin: &Admin, topic: &str, ranges: &[Range], span: ops::Range<Position>, now_ms: i64) {
    let at = |position| match position {
        Position::Time(moment) => Some(moment.resolve(now_ms)),
        _ => None,
    };
    let (from, to) = (at(span.start), at(span.end));
    if from.is_none() && to.is_none() {
        return;
    }
    let requested: Vec<_> = ranges.iter().map(|range| (topic, range.partition, OffsetSpec::MaxTimestamp)).collect();
    let responses = admin.list_offsets(&requested).await;
    let newest = responses.into_iter().filter_map(|(_, _, found)| found.ok()?.timestamp_ms).max();
    let bound = |word: &str, ms: Option<i64>| ms.map(|ms| format!(" {word} {}", time::format(ms))).unwrap_or_default();
    // Older brokers cannot report the newest timestamp.
    let newest = match newest {
        _ if ranges.iter().all(|range| range.earliest >= range.latest) => ": it is empty".to_owned(),
        Some(ms) => format!(": the newest is from {}", time::format(ms)),
        None => String::new(),
    };
    output::note(&format!("topic {topic} has no records{}{}{newest}", bound("from", from), bound("to", to)));
}
