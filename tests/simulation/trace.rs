//! Follows the brokers' logs. It hashes them, counts what a series must reach, and checks Raft's rules for votes.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::{Debug, Write},
    hash::{DefaultHasher, Hash, Hasher},
};

use tidemark_system::Mutex;
use tracing::{Event, Level, Metadata, Subscriber, field::Field, level_filters::LevelFilter};
use tracing_subscriber::{Layer, layer::Context, prelude::*};

use crate::threads;

/// Something that happens in a broker. Faults aim at these moments.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Moment {
    Start,
    Vote,
    Leadership,
    Truncation,
    Snapshot,
    TornTail,
    Replacement,
    Unload,
}

/// The beginning of the message with which a broker logs each moment.
pub const MOMENTS: &[(Moment, &str)] = &[
    (Moment::Start, "the Raft member has started"),
    (Moment::Vote, "the Raft member has voted"),
    (Moment::Leadership, "the Raft member has become the leader"),
    (Moment::Truncation, "the Raft member has truncated its log"),
    (Moment::Snapshot, "replaced the log with a snapshot"),
    (Moment::TornTail, "the journal has a torn tail; this replica"),
    (Moment::Replacement, "a replica is damaged; requesting"),
    (Moment::Unload, "the Raft member has unloaded"),
];

/// Parts of the messages that report damage. No crash and no failed call may cause any.
const DAMAGE: [&str; 7] = [
    "is damaged: ",
    "are damaged or lost",
    "cannot be served",
    "is unusable",
    "or corrupt: ",
    "has lost records",
    "found corruption",
];

#[derive(Default)]
struct Trace {
    hasher: Option<DefaultHasher>,
    counts: BTreeMap<Moment, u64>,
    /// The moments since the last step, with their brokers.
    recent: Vec<(Moment, i32)>,
    /// The leader of each partition and term.
    leaders: BTreeMap<(String, u64), String>,
    /// The candidate of each partition, member and term.
    votes: BTreeMap<(String, String), BTreeMap<u64, String>>,
    /// The brokers whose disks were corrupted.
    corrupted: BTreeSet<i32>,
    /// Several clusters have the same partitions, so terms and votes repeat.
    has_copied_clusters: bool,
    violation: Option<String>,
    damage: Option<String>,
}

static TRACE: Mutex<Option<Trace>> = Mutex::new(None);

fn with<T>(action: impl FnOnce(&mut Trace) -> T) -> T {
    action(TRACE.lock().get_or_insert_default())
}

struct Follower {
    prints: bool,
}

pub fn begin(prints: bool) {
    tracing_subscriber::registry().with(Follower { prints }).init();
}

/// Returns the moments since the last call. A disk without power fails reads, which its broker takes for damage.
///
/// # Panics
/// A broker has broken a rule.
pub fn take_moments(have_all_power: bool) -> Vec<(Moment, i32)> {
    let (violation, recent) = with(|trace| {
        let damage = trace.damage.take().filter(|_| have_all_power);
        (trace.violation.take().or(damage), std::mem::take(&mut trace.recent))
    });
    violation.map_or(recent, |violation| panic!("{violation}"))
}

/// Allows reports of damage from now on.
pub fn note_corruption(broker: i32) {
    with(|trace| trace.corrupted.insert(broker));
}

/// Ends the checks of terms and votes.
pub fn allow_copied_clusters() {
    with(|trace| trace.has_copied_clusters = true);
}

/// Returns the hash of all lines and the number of each moment.
pub fn summary() -> (u64, BTreeMap<Moment, u64>) {
    with(|trace| (trace.hasher.get_or_insert_default().finish(), trace.counts.clone()))
}

impl<S: Subscriber> Layer<S> for Follower {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        let is_ours = ["tidemark", "simulation"].iter().any(|start| metadata.target().starts_with(start));
        !metadata.is_span() && is_ours && *metadata.level() <= Level::DEBUG
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::DEBUG)
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = BTreeMap::new();
        event.record(&mut |field: &Field, value: &dyn Debug| _ = fields.insert(field.name(), format!("{value:?}")));
        let message = fields.remove("message").unwrap_or_default();
        let mut line = format!("{:8.3} {:5} {message}", threads::now().as_secs_f64(), event.metadata().level());
        fields.iter().for_each(|(name, value)| write!(line, " {name}={value}").unwrap());
        if self.prints {
            eprintln!("{line}");
        }
        with(|trace| {
            line.hash(trace.hasher.get_or_insert_default());
            if *event.metadata().level() == Level::ERROR && trace.is_unexpected_damage(&message, &line) {
                let rule = "a broker has found damage although nothing was corrupted";
                trace.damage.get_or_insert(format!("{rule}: {}", line.trim()));
            }
            if let Err(rule) = trace.check(&message, &fields) {
                trace.violation.get_or_insert(format!("{rule}: {}", line.trim()));
            }
        });
    }
}

impl Trace {
    fn is_unexpected_damage(&self, message: &str, line: &str) -> bool {
        // The threads of a crashed broker go on for a moment, with a disk that fails every call.
        let is_of_crash = line.contains("the simulated disk has no power");
        !is_of_crash && self.corrupted.is_empty() && DAMAGE.iter().any(|part| message.contains(part))
    }

    fn check(&mut self, message: &str, fields: &BTreeMap<&str, String>) -> Result<(), &'static str> {
        let Some((moment, _)) = MOMENTS.iter().find(|(_, start)| message.starts_with(start)) else { return Ok(()) };
        let field = |name| fields.get(name).cloned().unwrap_or_default();
        let (node, term) = (field("node"), field("term").parse().unwrap_or(0));
        let partition = format!("{}-{}", field("topic_id"), field("partition"));
        let broker = node.split('/').next().and_then(|broker| broker.parse().ok()).unwrap_or(0);
        *self.counts.entry(*moment).or_default() += 1;
        self.recent.push((*moment, broker));
        // Corruption of the last record can take a vote with it.
        let keeps_votes = !self.corrupted.contains(&broker);
        let votes = self.votes.entry((partition.clone(), node.clone())).or_default();
        match moment {
            _ if self.has_copied_clusters => Ok(()),
            Moment::Leadership if self.leaders.insert((partition, term), node).is_some() => Err("a term was won twice"),
            Moment::Vote if *votes.entry(term).or_insert(field("candidate")) != field("candidate") && keeps_votes => {
                Err("a member has voted twice in one term")
            }
            Moment::Start if votes.keys().any(|voted| *voted > term) && keeps_votes => {
                Err("a member has forgotten its vote")
            }
            _ => Ok(()),
        }
    }
}
