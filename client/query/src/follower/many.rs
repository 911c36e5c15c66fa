//! Reads the committed records of many topics with one request for each broker. A partition that cannot be read holds
//! back no other.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemark_client::{BatchEvent, BatchReader, Client, Cursor, FetchLimits, FetchedRecords, Isolation, Position};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::source::Read;

const FETCH_BYTES: i32 = 1 << 20;
const WAIT_MAX: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// Each request names all partitions, so a reader that has caught up pauses this long for each before the next.
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(200);

#[derive(Debug)]
struct Place {
    /// The position after the records that were returned.
    position: Position,
    /// The end of the log at the last fetch.
    end: Option<i64>,
    problem: Option<String>,
}

impl Place {
    fn is_behind(&self) -> bool {
        self.problem.is_none() && self.end.is_none_or(|end| self.position.offset < end)
    }
}

#[derive(Debug)]
pub(super) struct ManyTopics {
    reader: BatchReader,
    places: BTreeMap<Arc<str>, BTreeMap<i32, Place>>,
    /// The number of partitions, and of those that are behind.
    count: u32,
    behind: usize,
    /// The response that is being decoded.
    current: Option<(Arc<str>, i32, FetchedRecords)>,
    next_fetch: Instant,
    next_retry: Instant,
}

impl ManyTopics {
    pub fn new(client: Client, cursors: &[(String, Cursor)]) -> Self {
        let isolation = Isolation::ReadCommitted;
        let limits = FetchLimits { bytes_max: FETCH_BYTES, wait_max: WAIT_MAX, isolation, ..FetchLimits::default() };
        let mut reader = BatchReader::new(client, limits).interrupting_waits();
        let mut places = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (topic, cursor) in cursors {
            let own = places.entry(Arc::from(topic.as_str())).or_default();
            for (partition, position) in cursor.partitions().filter_map(|index| Some((index, cursor.position(index)?)))
            {
                reader.seek(topic, partition, position);
                own.insert(partition, Place { position, end: None, problem: None });
            }
        }
        let count = places.values().map(BTreeMap::len).sum();
        Self {
            reader,
            places,
            count: count as u32,
            behind: count,
            current: None,
            next_fetch: Instant::now(),
            next_retry: Instant::now(),
        }
    }

    pub async fn step(&mut self, deadline: Option<Instant>) -> Read {
        if self.current.is_some() {
            return self.decode();
        }
        let event = match self.reader.try_next() {
            Some(event) => event,
            None => {
                if Instant::now() >= self.next_retry {
                    self.retry();
                }
                let fetch = async {
                    if self.behind == 0 {
                        sleep_until(self.next_fetch).await;
                    }
                    self.reader.next().await
                };
                let Ok(event) = timeout_at(deadline.unwrap_or(Instant::now() + WAIT_MAX), fetch).await else {
                    return Read::Nothing;
                };
                self.next_fetch = Instant::now() + PAUSE_PER_PARTITION * self.count;
                event
            }
        };
        let Some(topic) = self.places.get_key_value(event.topic()).map(|(topic, _)| topic.clone()) else {
            return Read::Nothing;
        };
        let partition = event.partition();
        match event {
            BatchEvent::Batches(fetched) => {
                let end = Some(fetched.end(Isolation::ReadCommitted));
                self.change(&topic, partition, |place| *place = Place { end, problem: None, ..*place });
                self.current = Some((topic, partition, fetched.into_stream()));
            }
            BatchEvent::Missed(missed) => {
                self.pass_response(&topic, partition);
                return Read::Missed(missed);
            }
            BatchEvent::Failed { error, .. } => {
                self.change(&topic, partition, |place| place.problem = Some(error.to_string()));
                self.reader.set_paused(&topic, partition, true);
            }
            _ => {}
        }
        Read::Nothing
    }

    fn decode(&mut self) -> Read {
        let Some((topic, partition, records)) = &mut self.current else { return Read::Nothing };
        let topic = topic.clone();
        let partition = *partition;
        match records.next() {
            Some(Ok(record)) => {
                let after = |old: Position| Position { topic_id: old.topic_id, ..Position::at(record.offset + 1) };
                self.change(&topic, partition, |place| place.position = after(place.position));
                return Read::Record(topic, partition, record);
            }
            Some(Err(error)) => {
                self.change(&topic, partition, |place| place.problem = Some(error.to_string()));
                self.reader.set_paused(&topic, partition, true);
                self.reader.seek(&topic, partition, self.places[&topic][&partition].position);
            }
            None => self.pass_response(&topic, partition),
        }
        self.current = None;
        Read::Nothing
    }

    fn pass_response(&mut self, topic: &str, partition: i32) {
        if let Some(position) = self.reader.position(topic, partition) {
            self.change(topic, partition, |place| place.position = position);
        }
    }

    fn change(&mut self, topic: &str, partition: i32, change: impl FnOnce(&mut Place)) {
        if let Some(place) = self.places.get_mut(topic).and_then(|all| all.get_mut(&partition)) {
            self.behind -= usize::from(place.is_behind());
            change(place);
            self.behind += usize::from(place.is_behind());
        }
    }

    /// Tries the partitions again that have failed.
    fn retry(&mut self) {
        self.next_retry = Instant::now() + RETRY_PAUSE;
        for (topic, all) in &self.places {
            all.keys().for_each(|partition| self.reader.set_paused(topic, *partition, false));
        }
    }

    pub fn current_topic(&self) -> Option<&str> {
        self.current.as_ref().map(|(topic, ..)| &**topic)
    }

    pub fn has(&self, topic: &str) -> bool {
        self.places.contains_key(topic)
    }

    pub fn is_caught_up(&self) -> bool {
        self.behind == 0 && self.current.is_none()
    }

    pub fn cursors(&self) -> Vec<(Arc<str>, Cursor)> {
        let cursor =
            |all: &BTreeMap<i32, Place>| all.iter().map(|(partition, place)| (*partition, place.position)).collect();
        self.places.iter().map(|(topic, all)| (topic.clone(), cursor(all))).collect()
    }

    pub fn problem(&self) -> Option<&str> {
        self.places.values().flat_map(BTreeMap::values).find_map(|place| place.problem.as_deref())
    }
}
