//! The requests of a [`BatchReader`]: fetches, lookups of leaders, and the pauses before retries.

use std::{collections::BTreeMap, future::poll_fn, sync::Arc, task::Poll, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use tokio::time::{Instant, sleep};

use super::{
    outcome::{self, Outcome},
    reader::{BatchEvent, BatchReader, Key, Ready, is_temporary},
    task::spawned,
};
use crate::{
    FetchLimits,
    cluster::{Creation, TopicMetadata},
    reader::{FetchPosition, SharedReads, shared::WaitKey},
};

/// How a fetch relates to others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::reader) enum FetchKind {
    /// It begins only if the broker has no other such fetch of this reader.
    Exclusive,
    /// It is the same, but it neither waits for an exclusive fetch nor delays one.
    Beside,
    /// It waits for new records beside other fetches, and readers at the same positions share it.
    SharedWait,
}

/// A request in flight, or a pause.
pub(super) struct Request {
    id: u64,
    /// The leader of a fetch.
    fetch: Option<(i32, FetchKind)>,
    begun: Instant,
    keys: Vec<Key>,
    /// One for each key.
    outcomes: BoxFuture<'static, Vec<Outcome>>,
}

impl std::fmt::Debug for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Request").field("fetch", &self.fetch).field("keys", &self.keys).finish_non_exhaustive()
    }
}

impl BatchReader {
    /// Fetches the wanted partitions that await nothing, in this order. One that is not marked as required only joins
    /// the fetch of an earlier one.
    pub(in crate::reader) fn start<'a>(&mut self, wanted: impl Iterator<Item = (&'a str, i32, bool)>, kind: FetchKind) {
        let mut by_leader = BTreeMap::<i32, Vec<(usize, Arc<TopicMetadata>)>>::new();
        let (mut cached, mut unknown) = (BTreeMap::new(), BTreeMap::<&str, Vec<usize>>::new());
        let mut paused = Vec::new();
        for (name, partition, is_required) in wanted {
            let Some(at) = self.find(name, partition).ok().filter(|at| self.slots[*at].request.is_none()) else {
                continue;
            };
            if std::mem::take(&mut self.slots[at].must_pause) {
                paused.push(at);
                continue;
            }
            let topic = cached.entry(name).or_insert_with(|| self.client.cluster().cached(name)).as_ref();
            let topic = topic.filter(|topic| !outcome::is_other_topic(topic, self.slots[at].position));
            match topic.and_then(|topic| Some((topic.partition(partition)?.leader?, topic))) {
                Some((leader, topic)) if is_required || by_leader.contains_key(&leader) => {
                    by_leader.entry(leader).or_default().push((at, Arc::clone(topic)));
                }
                None if is_required => unknown.entry(name).or_default().push(at),
                _ => {}
            }
        }
        for (leader, slots) in by_leader {
            if !self.requests.iter().any(|request| request.fetch == Some((leader, kind))) {
                self.start_fetch(leader, kind, slots);
            } else if kind == FetchKind::SharedWait {
                // The running wait lacks these partitions. A second one would occupy another connection for ever.
                let running = self.requests.extract_if(.., |request| request.fetch == Some((leader, kind))).next();
                let joined = running.iter().flat_map(|running| self.awaiting_all(running)).filter_map(|at| {
                    Some((at, slots.iter().find(|(_, topic)| *topic.name == *self.slots[at].key.0)?.1.clone()))
                });
                let mut all: Vec<_> = joined.chain(slots.iter().cloned()).collect();
                all.sort_by_key(|(at, _)| *at);
                self.start_fetch(leader, kind, all);
            } else if self.interrupts_waits {
                let ended = self
                    .requests
                    .extract_if(.., |request| request.fetch == Some((leader, kind)))
                    .next()
                    .map(|request| request.id);
                self.slots.iter_mut().filter(|slot| slot.request == ended).for_each(|slot| slot.request = None);
            }
        }
        for (name, slots) in unknown {
            let places = slots.iter().map(|at| (self.slots[*at].key.1, self.slots[*at].position)).collect();
            self.push(None, slots, spawned(outcome::find_leaders(self.client.clone(), name.to_owned(), places)));
        }
        self.pause(paused, self.client.cluster().retry().pause_max);
    }

    fn start_fetch(&mut self, leader: i32, kind: FetchKind, slots: Vec<(usize, Arc<TopicMetadata>)>) {
        let place = |(at, topic): &(usize, Arc<TopicMetadata>)| {
            let (partition, position) = (self.slots[*at].key.1, self.slots[*at].position);
            // The other readers of a shared fetch may want other records.
            let wanted = self.wanted.clone().filter(|_| kind != FetchKind::SharedWait);
            FetchPosition {
                topic: Arc::clone(topic),
                wanted,
                partition,
                offset: position.offset,
                epoch: position.leader_epoch,
            }
        };
        // A retry does not wait for records, or a failure at the end of the wait would count as the same outage.
        let is_retry = slots.iter().any(|(at, _)| self.slots[*at].failures.is_some());
        let wait_max = if is_retry { Duration::ZERO } else { self.limits.wait_max };
        let fetch = || {
            let (places, limits) = (slots.iter().map(place).collect(), FetchLimits { wait_max, ..self.limits.clone() });
            spawned(outcome::fetch(self.client.clone(), leader, places, limits, self.partition_bytes_max))
        };
        let outcomes = match kind {
            FetchKind::Exclusive | FetchKind::Beside => fetch(),
            FetchKind::SharedWait => {
                let slots = slots.iter().map(|(at, _)| &self.slots[*at]);
                let positions = slots.map(|slot| (Arc::clone(&slot.key.0), slot.key.1, slot.position)).collect();
                let isolation = self.limits.isolation;
                self.client.shared::<SharedReads>().join(WaitKey { leader, positions, isolation, wait_max }, fetch)
            }
        };
        self.push(Some((leader, kind)), slots.into_iter().map(|(at, _)| at), outcomes);
    }

    /// Refreshes the client's metadata of a topic. The fetches report any failure.
    pub(in crate::reader) fn start_refresh(&mut self, topic: &str) {
        let (client, topic) = (self.client.clone(), topic.to_owned());
        let refresh = async move { drop(client.cluster().fetch_topic(&topic, Creation::Never).await) };
        self.push(None, [], spawned(refresh.map(|()| Vec::new())));
    }

    fn push(
        &mut self,
        fetch: Option<(i32, FetchKind)>,
        slots: impl IntoIterator<Item = usize>,
        outcomes: BoxFuture<'static, Vec<Outcome>>,
    ) {
        self.counter += 1;
        let (id, mut keys) = (self.counter, Vec::new());
        for at in slots {
            self.slots[at].request = Some(id);
            keys.push(self.slots[at].key.clone());
        }
        self.requests.push(Request { id, fetch, begun: Instant::now(), keys, outcomes });
    }

    /// Whether a fetch of this kind is in flight.
    pub(in crate::reader) fn is_fetching(&self, kind: FetchKind) -> bool {
        self.requests.iter().any(|request| request.fetch.is_some_and(|(_, other)| other == kind))
    }

    /// Waits until a request or a pause has ended, which need not give an event. The future is cancel-safe.
    pub(in crate::reader) async fn receive(&mut self) {
        poll_fn(|context| {
            let (mut at, mut result) = (0, Poll::Pending);
            while let Some(request) = self.requests.get_mut(at) {
                match request.outcomes.poll_unpin(context) {
                    Poll::Ready(outcomes) => {
                        let request = self.requests.remove(at);
                        self.settle(&request, outcomes);
                        result = Poll::Ready(());
                    }
                    Poll::Pending => at += 1,
                }
            }
            result
        })
        .await;
    }

    /// Queues the events of a request, and pauses the partitions that failed.
    fn settle(&mut self, request: &Request, outcomes: Vec<Outcome>) {
        if request.fetch.is_some() {
            self.last_fetch_time = request.begun.elapsed();
        }
        let (retry, mut paused, mut pause) = (*self.client.cluster().retry(), Vec::new(), Duration::MAX);
        for (key, outcome) in request.keys.iter().zip(outcomes) {
            let Some(at) = self.awaiting(key, request.id) else { continue };
            let slot = &mut self.slots[at];
            let events = match outcome {
                Ok(events) => {
                    slot.failures = slot.failures.filter(|_| events.is_empty());
                    events
                }
                Err(error) => {
                    let (failures, since) = slot.failures.unwrap_or((0, Instant::now()));
                    let is_reported = !error.retryable() || since.elapsed() >= retry.timeout;
                    if is_temporary(&error) {
                        self.client.cluster().invalidate(&key.0);
                    }
                    slot.failures = (!is_reported).then_some((failures + 1, since));
                    if !is_reported {
                        tracing::debug!(%error, failures, "a fetch failed; retrying");
                        if let Some(observer) = self.client.cluster().retry_observer.get() {
                            observer(&error, since.elapsed());
                        }
                        pause = pause.min(self.client.cluster().pause(failures + 1));
                        paused.push(at);
                        continue;
                    }
                    slot.must_pause = is_temporary(&error);
                    let failed = BatchEvent::Failed { topic: key.0.to_string(), partition: key.1, error };
                    vec![(Some(failed), slot.position)]
                }
            };
            slot.request = slot.request.filter(|_| !events.is_empty());
            let count = events.len();
            self.ready.extend((1..).zip(events).map(|(number, (event, position))| Ready {
                key: key.clone(),
                request: request.id,
                event,
                position,
                is_last: number == count,
            }));
        }
        self.pause(paused, pause);
    }

    fn pause(&mut self, slots: Vec<usize>, pause: Duration) {
        if let count @ 1.. = slots.len() {
            self.push(None, slots, sleep(pause).map(move |()| vec![Ok(Vec::new()); count]).boxed());
        }
    }

    fn awaiting_all(&self, request: &Request) -> impl Iterator<Item = usize> {
        request.keys.iter().filter_map(|key| self.awaiting(key, request.id))
    }
}
