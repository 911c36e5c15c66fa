//! Watches the copies that mirrors elsewhere feed, and records the losses that the parts of this broker report.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemark_client::{
    ClientError,
    wire::{
        broker::BrokerProblem,
        copy_history::{STATE_TOPIC, own_state_topics, state_partition},
        edge::{DOWN_PREFIX, EDGE_TOPIC},
        health::{HealthSource, Loss},
        own_topics::{RELAY_STATE, is_state},
    },
};
use tidemark_jobs::Audience;
use tidemark_mirror::Findings;
use tidemark_server::metadata::Image;
use tidemark_system::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::probe::Probe;

const INTERVAL: Duration = Duration::from_millis(500);
/// A mirror that falls silent changes nothing.
const AGE_MAX: Duration = Duration::from_secs(30);
/// Finding the state of mirrors, and reading it, each take at most one part in this many of the time.
const TIME_SHARE: u32 = 50;
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A broker that stops takes this long at most to record its last losses.
const STOP_WITHIN: Duration = Duration::from_secs(1);

/// A partition with the state of mirrors.
type Place = (String, i32);

/// The copies whose state is in a partition, with their epochs and states. A partition of relay mode lists none.
type Copies = Vec<(String, tidemark_server::metadata::TopicMirror)>;

struct Reading {
    copies: Copies,
    end: i64,
    at: Instant,
    findings: Findings,
}

#[derive(Default)]
struct Readings(Mutex<BTreeMap<Place, Reading>>);

#[deny(clippy::missing_trait_methods)]
impl HealthSource for Readings {
    fn problems(&self) -> Vec<BrokerProblem> {
        self.0.lock().values().flat_map(|reading| reading.findings.problems()).collect()
    }

    fn losses(&self) -> Vec<Loss> {
        self.0.lock().values().flat_map(|reading| reading.findings.losses()).collect()
    }
}

/// Runs until `stopped` turns true. On a single broker without a mirror, nothing runs before a topic holds state or a
/// subscriber has missed records, because nothing else can lose any.
pub(super) async fn run(probe: Arc<Probe>, has_mirror: bool, mut stopped: watch::Receiver<bool>) {
    let work = async {
        let (mut changes, mut seen) = (probe.state.changes(), Arc::<Image>::default());
        let is_needed = |_: &i64| {
            let old = std::mem::replace(&mut seen, probe.state.image());
            let has_state =
                || seen.topic_changes(&old).iter().any(|(_, new)| new.is_some_and(|topic| is_state(&topic.name)));
            has_mirror || seen.brokers().count() > 1 || has_state()
        };
        tokio::select! {
            biased;
            _ = changes.wait_for(is_needed) => {}
            () = probe.losses.added.notified() => {}
        }
        drop(seen);
        // The check shows these losses meanwhile.
        let job = probe.state.jobs().job("losses", "the losses cannot be recorded").telling(Audience::Log);
        let job = job.woken_by(&probe.losses.added).every(2 * INTERVAL);
        tokio::join!(watch_copies(&probe), job.run(|| record_losses(&probe)));
    };
    tokio::select! {
        () = work => {}
        _ = stopped.wait_for(|stopped| *stopped) => {}
    }
}

/// Runs after the protocols have stopped, which can lose messages in doing so.
pub(super) async fn record_last_losses(probe: Arc<Probe>) {
    if !matches!(timeout(STOP_WITHIN, record_losses(&probe)).await, Ok(Ok(()))) {
        for loss in probe.state.unrecorded_losses() {
            tracing::warn!("the broker stops before the controller has recorded this loss: {}", loss.message);
        }
    }
}

async fn record_losses(probe: &Probe) -> Result<(), ClientError> {
    let image = probe.state.image();
    let mut losses = probe.state.unrecorded_losses();
    losses.retain(|loss| image.records_losses() && image.losses().has_room_for(loss));
    if !losses.is_empty()
        && let Some(admin) = probe.admin().await
    {
        admin.record_losses(&losses).await?;
    }
    Ok(())
}

/// Returns the partitions with the state of mirrors that a broker leads.
fn led_states(image: &Image, broker: i32) -> BTreeMap<Place, Copies> {
    // One reading covers all flows of relay mode.
    let relayed = image.topics_under(RELAY_STATE.name).find(|topic| RELAY_STATE.includes(&topic.name));
    let mut states = BTreeMap::from_iter(relayed.map(|topic| ((topic.name.clone(), 0), Copies::new())));
    for (name, mirror) in image.topics().filter_map(|topic| Some((&topic.name, topic.mirror.as_ref()?))) {
        if mirror.is_read_only() && !(mirror.source_topic.starts_with(DOWN_PREFIX) && image.topic(EDGE_TOPIC).is_some())
        {
            let own = own_state_topics(name).find(|own| image.topic(own).is_some());
            let place = own
                .map_or_else(|| (STATE_TOPIC.to_owned(), state_partition(&mirror.source_cluster_id)), |own| (own, 0));
            states.entry(place).or_default().push((name.clone(), mirror.clone()));
        }
    }
    states.retain(|(name, index), _| {
        image.topic(name).and_then(|topic| image.leader_of(topic.partition(*index)?)) == Some(broker)
    });
    states
}

/// Reads one partition at a time: the one that has waited longest since it changed.
async fn watch_copies(probe: &Probe) {
    let (readings, mut changes, mut states) = (Arc::new(Readings::default()), probe.state.changes(), BTreeMap::new());
    probe.state.add_health_source(Arc::downgrade(&readings) as _);
    changes.mark_changed();
    let mut searched = Duration::ZERO;
    loop {
        sleep((searched * TIME_SHARE).clamp(INTERVAL, PAUSE_MAX)).await;
        let has_changed =
            (states.is_empty() || changes.has_changed().unwrap_or(false)) && changes.changed().await.is_ok();
        let began = Instant::now();
        if has_changed {
            states = led_states(&probe.state.image(), probe.state.id());
            readings.0.lock().retain(|place, _| states.contains_key(place));
        }
        let image = probe.state.image();
        let due = states.iter().filter_map(|(place, copies)| {
            let end = probe.state.replica(image.topic(&place.0)?.id, place.1)?.high_watermark();
            // An edge reports its problems itself. Only one of release 0.1.1 leaves out its gaps.
            let is_of_edge = image.namespace_of(&place.0).is_some_and(|(_, own)| !own.is_of_tenant);
            let readings = readings.0.lock();
            let is_current = |last: &Reading| {
                (&last.copies, last.end) == (copies, end) && (is_of_edge || last.at.elapsed() < AGE_MAX)
            };
            let last = readings.get(place);
            (!last.is_some_and(is_current)).then(|| ((is_of_edge, last.map(|last| last.at)), place, copies, end))
        });
        let next = due.min_by_key(|(rank, ..)| *rank);
        searched = began.elapsed();
        let Some(((is_of_edge, _), place, copies, end)) = next else { continue };
        let (Some(client), at) = (probe.client().await, Instant::now()) else { continue };
        let names: Vec<&str> = copies.iter().map(|(name, _)| name.as_str()).collect();
        let (mut findings, end) = match tidemark_mirror::findings(client, &names).await {
            Ok(findings) => (findings, end),
            Err(error) => (
                Findings { problems: vec![format!("the copies cannot be checked: {error}")], ..Findings::default() },
                -1,
            ),
        };
        if is_of_edge {
            findings.problems.clear();
            findings
                .losses
                .iter_mut()
                .for_each(|loss| loss.site = place.0.split('.').next().unwrap_or_default().to_owned());
        }
        readings.0.lock().insert(place.clone(), Reading { copies: copies.clone(), end, at, findings });
        sleep((at.elapsed() * TIME_SHARE).min(PAUSE_MAX)).await;
    }
}
