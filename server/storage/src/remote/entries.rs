//! The entries of a cache with a fixed budget. Space is reserved before a download, readers share a download, and an
//! entry stays until its reader has had time to use it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use crate::os::cached::retry_after;

/// A reader that cannot take an empty answer waits this long for a download.
pub const DOWNLOAD_WAIT: Duration = Duration::from_secs(5);
/// Readers get the error of a download for this long, before the next one begins.
const FAILURE_KEPT: Duration = Duration::from_secs(1);
/// While others wait for space, an entry stays this long after its arrival at most.
const TURN: Duration = Duration::from_secs(5);
/// It goes earlier if its reader has begun with it and then pauses this long.
const PAUSE: Duration = Duration::from_millis(500);
/// An entry for which nobody has asked for this long has no reader.
const ABANDONED: Duration = Duration::from_secs(30);
/// The limit for all entries, including those that wait for space.
const ENTRIES_MAX: usize = 16_384;

/// The name of an object, and the number of a chunk in it.
pub(super) type Key = (Arc<str>, usize);

/// A download that has not ended. It goes on without its readers.
#[derive(Debug, Clone)]
pub struct Download {
    began: Instant,
    /// Its sender is dropped at the end.
    running: watch::Receiver<()>,
}

impl Download {
    /// Resolves when another read is worthwhile.
    pub async fn ended(mut self) {
        let _ = self.running.changed().await;
    }
}

/// Why records of the store cannot be served now.
#[derive(Debug, Clone)]
pub enum Unavailable {
    Loading(Download),
    Failed(Arc<str>),
}

impl Unavailable {
    pub fn failed(cause: impl std::fmt::Display) -> Self {
        Self::Failed(cause.to_string().into())
    }

    /// Returns the cause. Inside `when_cached`, it also makes the attempt wait for a download that has just begun.
    pub fn retry_or_explain(self) -> Arc<str> {
        match self {
            Self::Failed(cause) => cause,
            Self::Loading(download) => {
                let deadline = download.began + DOWNLOAD_WAIT;
                if Instant::now() < deadline {
                    retry_after(async move { _ = timeout_at(deadline, download.ended()).await });
                }
                "the records are in the store, and their download has not ended yet".into()
            }
        }
    }
}

/// How far the readers have come with an entry. Eviction takes the first kind first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Usage {
    Finished,
    Begun,
    /// A reader may want it next.
    Expected,
    /// A reader waits for it.
    Wanted,
}

/// A value in a cache.
pub(super) trait Cached: Send + Sync + 'static {
    /// Whether a response is being sent from it, so that its eviction would free nothing.
    fn is_being_sent(&self) -> bool {
        false
    }

    /// Frees what it has outside the memory, which blocks on the disk.
    fn discard(&self) {}
}

#[derive(Debug)]
struct Entry<T> {
    value: Result<Arc<T>, Unavailable>,
    /// The reserved space.
    bytes: u64,
    usage: Usage,
    arrived: Instant,
    asked: Instant,
}

impl<T: Cached> Entry<T> {
    fn has_reader(&self, now: Instant) -> bool {
        self.usage != Usage::Finished && now < self.asked + ABANDONED
    }

    fn may_go(&self, now: Instant) -> bool {
        let Ok(value) = &self.value else { return false };
        let has_had_turn = match self.usage {
            Usage::Finished => true,
            Usage::Begun if now >= self.asked + PAUSE => true,
            _ => now >= self.arrived + TURN,
        };
        // A client that has stopped in the middle of a response must not block all others.
        now >= self.asked + ABANDONED || has_had_turn && Arc::strong_count(value) == 1 && !value.is_being_sent()
    }
}

/// The limits of a cache. A single entry may exceed them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Budget {
    pub bytes: u64,
    pub count: usize,
}

/// The result of asking for space.
pub(super) enum Space<T> {
    /// The caller discards these evicted values before it uses the space.
    Reserved(Vec<Arc<T>>),
    NotYet,
    /// The entry is not worth a wait, and was removed.
    Refused,
}

#[derive(Debug)]
pub(super) struct Entries<T> {
    all: BTreeMap<Key, Entry<T>>,
    /// Whether a download waits for space.
    is_full: bool,
}

impl<T: Cached> Entries<T> {
    pub fn new() -> Self {
        Self { all: BTreeMap::new(), is_full: false }
    }

    /// Looks an entry up. If it is new, `download` gets a guard, which it drops after [`Self::finish`].
    pub fn ask(
        &mut self,
        key: &Key,
        usage: Usage,
        download: impl FnOnce(watch::Sender<()>),
    ) -> Result<Arc<T>, Unavailable> {
        let now = Instant::now();
        if let Some(entry) = self.all.get_mut(key)
            && !(matches!(entry.value, Err(Unavailable::Failed(_))) && now >= entry.arrived + FAILURE_KEPT)
        {
            entry.asked = now;
            if entry.value.is_err() {
                entry.usage = entry.usage.max(usage);
            }
            return entry.value.clone();
        }
        if self.all.len() >= ENTRIES_MAX || self.is_full && usage == Usage::Expected {
            return Err(Unavailable::failed("too many downloads wait for space in tidemark.remote.cache.bytes"));
        }
        let (guard, running) = watch::channel(());
        let value = Err(Unavailable::Loading(Download { began: now, running }));
        self.all.insert(key.clone(), Entry { value: value.clone(), bytes: 0, usage, arrived: now, asked: now });
        download(guard);
        value
    }

    pub fn set_usage(&mut self, key: &Key, usage: Usage) {
        self.all.get_mut(key).into_iter().for_each(|entry| entry.usage = usage);
    }

    /// Reserves space for a download. Entries that are only expected get none once readers use half of the budget.
    pub fn reserve(&mut self, key: &Key, bytes: u64, budget: Budget) -> Space<T> {
        let now = Instant::now();
        let fits = |(used, count): (u64, usize), share: usize| {
            count == 0 || used + bytes <= budget.bytes / share as u64 && count < budget.count / share
        };
        let (mut used, mut evicted) = (self.sum(|_| true), Vec::new());
        let mut order: Vec<_> = self.all.iter().filter(|(_, entry)| entry.may_go(now)).collect();
        order.sort_by_key(|(_, entry)| (entry.has_reader(now).then_some(entry.usage), entry.asked));
        for (key, entry) in order {
            if !fits(used, 1) {
                used = (used.0 - entry.bytes, used.1 - 1);
                evicted.push(key.clone());
            }
        }
        let has_spare = fits(used, 1) && fits(self.sum(|entry| entry.has_reader(now)), 2);
        self.is_full = false;
        match self.all.get_mut(key).filter(|own| own.has_reader(now) && (own.usage == Usage::Wanted || has_spare)) {
            None => {
                self.all.remove(key);
                Space::Refused
            }
            Some(own) if fits(used, 1) => {
                own.bytes = bytes.max(1);
                Space::Reserved(evicted.iter().filter_map(|key| self.all.remove(key)?.value.ok()).collect())
            }
            Some(_) => {
                self.is_full = true;
                Space::NotYet
            }
        }
    }

    /// Records the end of a download.
    pub fn finish(&mut self, key: &Key, value: Result<T, Unavailable>) {
        if let Some(entry) = self.all.get_mut(key) {
            entry.bytes = if value.is_ok() { entry.bytes } else { 0 };
            (entry.value, entry.arrived) = (value.map(Arc::new), Instant::now());
        }
    }

    /// Removes old failures, and the values that `is_unwanted` picks by the time since their last use.
    pub fn remove(&mut self, is_unwanted: impl Fn(&T, Duration) -> bool) -> Vec<Arc<T>> {
        let removed = self.all.extract_if(.., |_, entry| match &entry.value {
            Ok(value) => is_unwanted(value, entry.asked.elapsed()),
            Err(Unavailable::Failed(_)) => entry.arrived.elapsed() >= FAILURE_KEPT,
            Err(Unavailable::Loading(_)) => false,
        });
        removed.filter_map(|(_, entry)| entry.value.ok()).collect()
    }

    /// Returns the reserved space.
    pub fn bytes(&self) -> u64 {
        self.sum(|_| true).0
    }

    fn sum(&self, counts: impl Fn(&Entry<T>) -> bool) -> (u64, usize) {
        let counted = self.all.values().filter(|entry| entry.bytes > 0 && counts(entry));
        counted.fold((0, 0), |(bytes, count), entry| (bytes + entry.bytes, count + 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Cached for usize {}

    /// Returns the evicted values, or `None` if there is no space.
    fn load(entries: &mut Entries<usize>, number: usize, usage: Usage) -> Option<Vec<usize>> {
        let key = ("a".into(), number);
        entries.ask(&key, usage, drop).unwrap_err();
        let Space::Reserved(evicted) = entries.reserve(&key, 10, Budget { bytes: 20, count: 9 }) else { return None };
        entries.finish(&key, Ok(number));
        Some(evicted.iter().map(|value| **value).collect())
    }

    #[tokio::test(start_paused = true)]
    async fn an_entry_stays_until_its_reader_has_had_it() {
        let entries = &mut Entries::new();
        assert_eq!(load(entries, 0, Usage::Wanted), Some(vec![]));
        assert_eq!(load(entries, 1, Usage::Expected), None, "half of the budget is kept for readers that wait");
        assert_eq!([1, 2].map(|number| load(entries, number, Usage::Wanted)), [Some(vec![]), None]);
        entries.set_usage(&("a".into(), 1), Usage::Finished);
        assert_eq!([2, 3].map(|number| load(entries, number, Usage::Wanted)), [Some(vec![1]), None]);
        tokio::time::advance(TURN).await;
        assert_eq!((load(entries, 3, Usage::Wanted), entries.bytes()), (Some(vec![0]), 20));
    }
}
