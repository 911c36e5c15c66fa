//! Decides what the offsets without records in a response mean, and turns its batches into events.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use super::{
    BatchEvent,
    outcome::{Answer, Events, Outcome},
};
use crate::{
    Client, FetchLimits, Fetched, MissCause, ReadError,
    reader::{FetchPosition, SharedReads, fetch::fetch_data, history::History},
};

/// Returns one outcome for each answer. `is_bare` says that the whole response had no batch.
pub(super) async fn resolve(
    client: &Client,
    leader: i32,
    places: &[FetchPosition],
    answers: Vec<Answer>,
    limits: &FetchLimits,
    is_bare: bool,
) -> Vec<Outcome> {
    // A broker sends at least one batch if it can, so the log may have none up to its end.
    let is_stalled = |fetched: &Fetched| is_bare && fetched.offset < fetched.end(limits.isolation);
    let mut doubts = BTreeMap::<&str, (&FetchPosition, Vec<_>, Vec<_>)>::new();
    for (place, answer) in places.iter().zip(&answers) {
        let Answer::Batches(fetched) = answer else { continue };
        let (_, needed, seen) = doubts.entry(&place.topic.name).or_insert((place, Vec::new(), Vec::new()));
        let stalled_until = is_stalled(fetched).then(|| fetched.end(limits.isolation));
        needed.extend(stalled_until.or(fetched.unused.last().map(|last| last.end)).map(|end| (place.partition, end)));
        seen.push((place.partition, fetched.high_watermark));
    }
    let mut histories = BTreeMap::new();
    for (name, (place, needed, seen)) in doubts.into_iter().filter(|(_, (_, needed, _))| !needed.is_empty()) {
        histories.insert(
            name,
            client.shared::<SharedReads>().histories.covering(client, (leader, &place.topic), &needed, seen).await,
        );
    }
    let mut outcomes = Vec::with_capacity(answers.len());
    for (place, answer) in places.iter().zip(answers) {
        let history = || histories.get(place.topic.name.as_str()).cloned().unwrap_or(Ok(None));
        outcomes.push(match answer {
            Answer::Settled(outcome) => outcome,
            Answer::OutOfRange => Ok(Vec::new()),
            Answer::Batches(fetched) if is_stalled(&fetched) => {
                pass_unused_end(client, leader, place, fetched, limits, history()).await
            }
            Answer::Batches(fetched) if fetched.unused.is_empty() => Ok(split(place, fetched, &None)),
            Answer::Batches(fetched) => history().map(|history| split(place, fetched, &history)),
        });
    }
    outcomes
}

/// Moves past offsets at the end of the readable log that compaction or a gap has left without a batch. Other brokers
/// also return nothing while they fetch from remote storage, so only a Tidemark is believed.
async fn pass_unused_end(
    client: &Client,
    leader: i32,
    place: &FetchPosition,
    mut fetched: Fetched,
    limits: &FetchLimits,
    history: Result<History, ReadError>,
) -> Outcome {
    let (history, end) = (history?, fetched.end(limits.isolation));
    if history.is_some() {
        // A read also stops before damaged offsets, so the last offset must be unused too.
        let last = [FetchPosition { offset: end - 1, epoch: None, ..place.clone() }];
        let limits = FetchLimits { wait_max: Duration::ZERO, ..limits.clone() };
        let data = fetch_data(client.cluster(), leader, &last, &limits, (1, true)).await?.pop().flatten();
        if data.is_some_and(|data| data.error_code == 0 && data.records.unwrap_or_default().is_empty()) {
            fetched.unused.push(fetched.offset..end);
            (fetched.next_offset, fetched.leader_epoch) = (end, None);
            return Ok(split(place, fetched, &history));
        }
    }
    Err(ReadError::not_served(&place.topic.name, place.partition, place.offset..end))
}

/// Splits the batches at the declared gaps. A gap counts only where it has no records, because the mirror joins old
/// gaps, and copies a batch whole even if the source has deleted its beginning.
fn split(place: &FetchPosition, mut fetched: Fetched, history: &History) -> Events {
    let declared = history.iter().flat_map(|history| &history.gaps).filter(|gap| gap.partition == place.partition);
    let mut gaps: Vec<Range<i64>> = Vec::new();
    for unused in std::mem::take(&mut fetched.unused) {
        let parts = declared.clone().map(|gap| gap.first_offset.max(unused.start)..gap.next_offset.min(unused.end));
        for part in parts.filter(|part| !part.is_empty()) {
            match gaps.last_mut().filter(|last| last.end >= part.start) {
                Some(last) => last.end = last.end.max(part.end),
                None => gaps.push(part),
            }
        }
    }
    let mut events = Vec::with_capacity(1);
    for gap in gaps {
        let before = fetched.split_around(&gap);
        if !before.is_empty() {
            events.push((Some(BatchEvent::Batches(before)), place.position(gap.start, None)));
        }
        events.extend(place.missed(gap.clone(), MissCause::Gap, place.position(gap.end, None)));
    }
    let position = place.position(fetched.next_offset, fetched.leader_epoch);
    events.push((Some(BatchEvent::Batches(fetched)), position));
    events
}
