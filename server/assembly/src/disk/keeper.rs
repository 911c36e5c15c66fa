//! The job that frees space. It sleeps while nothing is written.

use std::{
    ops::Range,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::FutureExt;
use tidemark_client::wire::health::Loss;
use tidemark_devices::TopicTemplate;
use tidemark_jobs::Next;
use tidemark_link::Link;
use tidemark_mqtt::{Awaited, SharedHistory};
use tidemark_server::{
    metrics::LogLimit,
    partition::{Named, Partitions, Thinning},
};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    history::{Expendable, History},
    readers::{Reader, Readers},
};
use crate::probe::Probe;

/// The limits of the time between two looks. A fast writer must not use up the margin in between.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The shortest time if the disk is far from full, or if nothing can be written or freed.
const CALM_PAUSE: Duration = Duration::from_secs(1);
/// The looks at a disk take at most one part in this many of the time, unless they free space.
const TIME_SHARE: u32 = 50;
/// With more free space, no writer reaches the margin within a calm pause.
const AMPLE_BYTES: u64 = 8 << 30;
/// If what is left of the history has kept its own writers out for this long, half of it may go again.
const PATIENCE: Duration = Duration::from_secs(86_400);

pub(crate) struct DiskKeeper {
    pub(super) probe: Arc<Probe>,
    pub(super) partitions: Arc<Partitions>,
    pub(super) link: Arc<OnceLock<Arc<Link>>>,
    pub(super) mqtt: Option<SharedHistory>,
    pub(super) device_topics: TopicTemplate,
    log_limit: LogLimit,
}

/// Keeps something else that fills the disk from taking all history.
#[derive(Default)]
struct Floor {
    /// The most history that there has been, and the most that all partitions have taken. They may shrink by half of the first.
    peak_bytes: [u64; 2],
    /// Since when only the reserve has been free.
    full_since: Option<Instant>,
}

impl Floor {
    /// Returns how much may go, given the size of the history and that of all partitions.
    fn spare_bytes(&mut self, bytes: [u64; 2], is_full: bool) -> u64 {
        self.full_since = is_full.then(|| self.full_since.unwrap_or_else(Instant::now));
        let starts_again = self.full_since.take_if(|since| since.elapsed() >= PATIENCE).is_some();
        self.peak_bytes =
            if starts_again { bytes } else { [0, 1].map(|index| self.peak_bytes[index].max(bytes[index])) };
        let [history, all] = self.peak_bytes;
        (history / 2).saturating_sub(all - bytes[1])
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// The records that the core has, and that nobody waits for.
    Copied,
    /// Records of which this may be the only copy.
    Expendable { may_remove_awaited: bool },
}

/// A partition with those who need its records.
struct Candidate<'a> {
    history: &'a History,
    readers: Vec<Reader>,
    sessions: Option<Arc<Awaited>>,
}

impl DiskKeeper {
    pub fn new(
        probe: Arc<Probe>,
        link: Arc<OnceLock<Arc<Link>>>,
        mqtt: Option<SharedHistory>,
        device_topics: TopicTemplate,
    ) -> Self {
        Self { partitions: probe.state.partitions(), probe, link, mqtt, device_topics, log_limit: LogLimit::default() }
    }

    /// Runs until `stopped` turns true.
    pub async fn run(self, mut stopped: watch::Receiver<bool>) {
        let job = self.probe.state.jobs().job("disk-space", "the broker cannot free space on its disk");
        let job = job.woken_by(&self.partitions.free_space().changed).retrying(CALM_PAUSE, PAUSE_MAX);
        tokio::select! {
            () = job.run_with(Floor::default, |floor, _| self.look(floor).boxed()) => {}
            _ = stopped.wait_for(|stopped| *stopped) => {}
        }
    }

    async fn look(&self, floor: &mut Floor) -> Result<Next, String> {
        let space = self.partitions.free_space();
        self.partitions.apply_size_limits().await;
        let (mut began, has_changed) = (Instant::now(), self.partitions.measure_room());
        floor.spare_bytes(self.survey().bytes(), space.free_bytes() <= space.reserve_bytes);
        if space.lacking_bytes(0) == 0 {
            space.keep_margin(false);
        } else if space.is_short() {
            self.partitions.free_spare_space().await;
            began = Instant::now();
            while space.is_short() && self.give_way(floor).await? {
                self.partitions.await_removals().await;
                self.partitions.measure_room();
                began = Instant::now();
            }
            if !space.is_short() {
                return Ok(Next::Now);
            }
        }
        let is_calm = !has_changed || space.free_bytes() > AMPLE_BYTES;
        sleep((began.elapsed() * TIME_SHARE).clamp(if is_calm { CALM_PAUSE } else { PAUSE_MIN }, PAUSE_MAX)).await;
        Ok(Next::Woken)
    }

    /// Takes the first step of the order that does anything. Returns false if there is none.
    async fn give_way(&self, floor: &mut Floor) -> Result<bool, String> {
        let (space, survey) = (self.partitions.free_space(), self.survey());
        let bytes @ [history_bytes, all_bytes] = survey.bytes();
        let spare_bytes = floor.spare_bytes(bytes, space.free_bytes() <= space.reserve_bytes);
        let spare_above = |bytes| spare_bytes.min(history_bytes.saturating_sub(bytes));
        let (lacking_bytes, margin_bytes) = (space.lacking_bytes(0), space.sizes().margin_bytes());
        // The partitions that give way need some room to go on, so their last records make room only for their new ones.
        let is_last = spare_above(margin_bytes) < lacking_bytes;
        space.keep_margin(is_last && survey.histories.iter().any(|one| one.partition.gives_way()));
        let wanted = lacking_bytes.min(spare_above(margin_bytes / 2));
        if wanted == 0 {
            return Ok(false);
        }
        let admin = self.probe.admin().await.ok_or("the broker cannot reach itself")?;
        let readers = Readers::query(&admin, !self.probe.state.image().tables().is_empty())
            .await
            .map_err(|error| format!("the positions of readers are unknown: {error}"))?;
        let mut candidates = Vec::new();
        for history in &survey.histories {
            candidates.push(self.candidate(history, &readers).await?);
        }
        let mut failure = None;
        for step in [Step::Copied, Step::Expendable { may_remove_awaited: history_bytes > all_bytes / 2 }] {
            for one in &candidates {
                // The next round chooses again, so that partitions of the same size share the loss.
                match self.delete(one, step, wanted.min(one.history.bytes / 4).max(1)).await {
                    Ok(true) => return Ok(true),
                    Ok(false) => {}
                    Err(error) => failure = Some(error),
                }
            }
        }
        failure.map_or(Ok(false), Err)
    }

    async fn candidate<'a>(&self, history: &'a History, readers: &Readers) -> Result<Candidate<'a>, String> {
        let (topic, partition) = (&history.topic.name, history.partition.key());
        let readers = readers.of(topic, partition.1);
        let queues = Vec::from_iter(readers.iter().map(|one| (one.name.as_str(), one.offset)));
        let sessions = match self.mqtt.as_ref().filter(|_| history.has_messages) {
            Some(mqtt) => Some(Arc::new(mqtt.awaited(topic, partition, &queues).await?)),
            None => None,
        };
        Ok(Candidate { history, readers, sessions })
    }

    /// Deletes about so many bytes of a partition. Returns whether anything has changed.
    async fn delete(&self, one: &Candidate<'_>, step: Step, bytes: u64) -> Result<bool, String> {
        let Candidate { history, readers, sessions } = one;
        let (end, may_remove_awaited, reason) = match (step, history.copied_end) {
            (Step::Copied, Some(end)) => {
                (readers.iter().map(|one| one.offset).fold(end, i64::min), false, ", which the core has")
            }
            (Step::Expendable { may_remove_awaited }, _) if history.expendable != Expendable::Nothing => {
                (i64::MAX, may_remove_awaited, "")
            }
            _ => return Ok(false),
        };
        let Some(sessions) = sessions.clone().filter(|_| history.expendable == Expendable::Messages) else {
            let awaited = sessions.as_ref().filter(|_| step == Step::Copied).map_or(end, |own| own.first_offset());
            let Some(offsets) = history.partition.delete_early(bytes, end.min(awaited)).await else { return Ok(false) };
            self.report(history, offsets.end - offsets.start, &offsets, reason, &one.who_needs(offsets.end));
            return Ok(true);
        };
        let namer = tidemark_server::partition::namer(move |record, offset| {
            sessions.judge(record, offset).filter(|_| offset < end).map(|(name, is_awaited)| Named { name, is_awaited })
        });
        let (thinned, result) =
            self.partitions.thin(&history.partition, Thinning { namer, bytes, may_remove_awaited }, end).await;
        if thinned.records > 0 {
            let mut needed_by = one.who_needs(thinned.offsets.end);
            needed_by.extend((thinned.awaited > 0).then(|| format!("MQTT sessions ({} messages)", thinned.awaited)));
            let which = format!(", those of noisy MQTT topics such as {:.200}{reason}", thinned.noisiest);
            self.report(history, thinned.records as i64, &thinned.offsets, &which, &needed_by);
        }
        result.map_err(|error| format!("{} cannot be thinned: {error}", history.name()))?;
        Ok(thinned.has_advanced)
    }

    /// Counts and logs a deletion, and makes it a loss if somebody has needed the records.
    fn report(&self, history: &History, records: i64, offsets: &Range<i64>, which: &str, needed_by: &[String]) {
        self.partitions.note_deleted_early(records as u64);
        let (broker, name, Range { start, end }) = (self.probe.state.id(), history.name(), offsets);
        let message = format!(
            "the disk of broker {broker} is nearly full, so it has deleted {records} records of {name} between the offsets \
             {start} and {}{which}",
            end - 1
        );
        if let Some(left_out) = self.log_limit.allow() {
            tracing::warn!(left_out, "{message}");
        }
        if !needed_by.is_empty() {
            let message = format!("{message}, although they had not reached {}", needed_by.join(", "));
            let (topic_id, index) = history.partition.key();
            self.probe.losses.add_more(Loss::counted(format!("disk/{}/{index}", topic_id.simple()), records, message));
        }
    }
}

impl Candidate<'_> {
    /// Names those who have not read up to an offset, apart from MQTT's sessions.
    fn who_needs(&self, end: i64) -> Vec<String> {
        const NAMED_MAX: usize = 3;
        let core = self.history.copied_end.filter(|copied| *copied < end).map(|_| "the core".to_owned());
        let is_session = |one: &Reader| self.sessions.is_some() && one.name.contains("$share/");
        let behind = self.readers.iter().filter(|one| one.offset < end && !is_session(one));
        core.into_iter().chain(behind.take(NAMED_MAX).map(|one| format!("the {} {}", one.kind, one.name))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn half_of_the_history_stays_until_its_writers_have_been_kept_out_for_a_day() {
        let mut floor = Floor::default();
        assert_eq!([floor.spare_bytes([1000; 2], false), floor.spare_bytes([600; 2], true)], [500, 100]);
        sleep(PATIENCE / 2).await;
        assert_eq!([floor.spare_bytes([500; 2], false), floor.spare_bytes([500; 2], true)], [0, 0]);
        sleep(PATIENCE / 2).await;
        assert_eq!(floor.spare_bytes([500; 2], true), 0);
        sleep(PATIENCE / 2).await;
        assert_eq!(floor.spare_bytes([500; 2], true), 250);
    }

    #[test]
    fn all_history_gives_way_to_other_partitions() {
        let mut floor = Floor::default();
        assert_eq!(
            [[1000, 1000], [400, 1000], [100, 900]].map(|bytes| floor.spare_bytes(bytes, false)),
            [500, 500, 400]
        );
    }
}
