//! The two mirrors of an edge, which both run here in exact mode, and the rules that choose their topics.

use std::{
    fmt, io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::{
    ClientConfig, Connector,
    wire::{
        edge::{CORE_TOPIC, DOWN_PREFIX, GOES_UP, PRIORITY},
        own_topics::{OnLink, is_reserved, may_travel},
    },
};
use tidemark_mirror::{
    MirrorConfig, Recovery, Selection, Summary, Supervision, TopicRule, WorkReports, run_recovering,
};
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
};

use super::{Edge, identity::Membership};
use crate::{
    config::{CORE, name_at_edge},
    error::{Result, printable, temporary},
    message::{Health, Notice},
    site::{STEP_MAX, Site},
    tasks,
};

/// The core announces new topics, so the downward mirror only looks for them in case that has failed.
const DOWNWARD_REFRESH: Duration = Duration::from_secs(3600);
/// `mirror status` calls a copy silent after three minutes without a report.
const DOWNWARD_REPORT: Duration = Duration::from_secs(120);
/// The most problems in a report, which must stay below the size that the core accepts.
const PROBLEMS_MAX: usize = 6;
pub(super) const LINK_IS_DOWN: &str = "the link to the core is down";

/// The topics that go in one direction.
struct Direction {
    edge: Arc<Edge>,
    name: String,
    core_id: String,
    is_down: bool,
}

impl fmt::Debug for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Direction").field("is_down", &self.is_down).finish_non_exhaustive()
    }
}

impl Edge {
    /// Whether a setting keeps a topic at the site.
    pub fn withholds(&self, topic: &str) -> bool {
        let Site { host, config, .. } = &*self.site;
        let chosen = host.setting(Some(topic), GOES_UP).and_then(|value| value.parse().ok());
        let goes_up =
            chosen.unwrap_or_else(|| config.mirror.as_ref().is_none_or(|mirror| mirror.selection.contains(topic)));
        !goes_up || self.keeps_topic(topic)
    }
}

#[deny(clippy::missing_trait_methods)]
impl TopicRule for Direction {
    fn contains(&self, topic: &str) -> bool {
        if self.is_down {
            return name_at_edge(&self.name, topic).is_some();
        }
        let host = &self.edge.site.host;
        let source = host.topic(topic).and_then(|topic| topic.source);
        let came_down = source.is_some_and(|(cluster, name)| {
            // A copy names the former core until it has continued.
            (cluster == self.core_id && name.starts_with(DOWN_PREFIX)) || name_at_edge(&self.name, &name) == Some(topic)
        });
        let goes_down = topic.starts_with(DOWN_PREFIX) && host.topic(CORE_TOPIC).is_some();
        let is_selected = !self.is_withheld(topic) || host.commands().is_some_and(|ledger| ledger.has_responses(topic));
        may_travel(topic, OnLink::Up) && (is_reserved(topic) || (is_selected && !came_down && !goes_down))
    }

    fn is_withheld(&self, topic: &str) -> bool {
        !self.is_down && self.edge.withholds(topic)
    }

    /// The core deletes a tenant's commands before the edge hears of the purge. If a restore removes them, the core reports that.
    fn is_discarded(&self, topic: &str) -> bool {
        self.edge.site.host.commands().is_some_and(|ledger| match self.is_down {
            true => ledger.has_commands(&self.copy_of(topic)),
            false => ledger.is_purged(topic),
        })
    }

    /// A topic that comes down also has the priority that its copy was given.
    fn has_priority(&self, topic: &str) -> bool {
        self.is_down
            && self.edge.site.host.setting(name_at_edge(&self.name, topic), PRIORITY).is_some_and(|own| own == "high")
    }

    fn bytes_left(&self) -> Option<u64> {
        self.edge.bytes_left()
    }

    fn copy_of(&self, topic: &str) -> String {
        match self.is_down {
            true => name_at_edge(&self.name, topic).unwrap_or_default().to_owned(),
            false => format!("{}.{topic}", self.name),
        }
    }
}

/// One mirror, which stops when this is dropped.
struct Running {
    changes: watch::Sender<()>,
    summary: watch::Receiver<Summary>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Running {
    fn start(edge: &Arc<Edge>, (name, core_id): (String, String), is_down: bool, stops: Arc<AtomicBool>) -> Self {
        let work = is_down.then(|| WorkReports { prefix: format!("{name}."), commands: edge.site.host.commands() });
        let own = edge.site.host.client_config();
        let core = core_config(edge, &own);
        let selection = Selection::custom(Arc::new(Direction { edge: edge.clone(), name, core_id, is_down }));
        let config = MirrorConfig { metrics: edge.metrics.clone(), ..MirrorConfig::new(selection) };
        let bandwidth = edge.site.config.mirror.as_ref().and_then(|mirror| mirror.bandwidth.get());
        config.bandwidth.set(bandwidth.filter(|_| !is_down));
        let (source, target, config) = match is_down {
            true => (core, own, MirrorConfig { refresh: DOWNWARD_REFRESH, report: DOWNWARD_REPORT, ..config }),
            false => (own, core, config),
        };
        let (changes, (summaries, summary), (stop, stopped)) =
            (watch::Sender::new(()), watch::channel(Summary::default()), oneshot::channel());
        let supervision = Supervision { changes: changes.subscribe(), summary: summaries, is_source_remote: is_down };
        let mirroring =
            run_recovering(source, target, config, supervision, Recovery { stops, work }, stopped.map(drop).boxed());
        let task = tasks::spawn(async move {
            if let Err(error) = mirroring.await {
                tracing::error!(%error, "a mirror of the link has stopped");
            }
        });
        Self { changes, summary, stop, task }
    }

    fn summary(&self) -> Summary {
        let mut summary = self.summary.borrow().clone();
        // The link has its own state, and the first report after an outage would still have these.
        summary.problems.retain(|problem| !problem.ends_with(LINK_IS_DOWN));
        if self.task.is_finished() {
            summary.problems =
                vec!["a mirror has failed; the edge's log has the cause, and a restart continues it".to_owned()];
        }
        summary
    }
}

/// Returns the settings of a client that reaches the brokers of the core over whichever connection is current.
fn core_config(edge: &Arc<Edge>, own: &ClientConfig) -> ClientConfig {
    let edge = edge.clone();
    let connector = Connector::new(move |address| {
        let (edge, address) = (edge.clone(), if address == CORE { String::new() } else { address });
        async move { edge.open_broker(address).await.map_err(io::Error::other) }
    })
    .through_own_broker()
    .for_own_requests();
    ClientConfig { client_id: own.client_id.clone(), connector, connect_timeout: STEP_MAX, ..ClientConfig::new([CORE]) }
        .with_environment(own.environment().clone())
}

pub(super) struct Mirrors {
    /// The name of the edge, and the cluster id of the core.
    between: (String, String),
    up: Running,
    /// It starts with the first topic that the core has for this edge.
    down: Option<Running>,
    /// Whether either side makes copies stop at a break.
    stops: Arc<AtomicBool>,
}

fn stops_copies(edge: &Edge, notice: &Notice) -> bool {
    notice.stops_copies || !edge.site.host.continues_copies()
}

fn between(membership: &Membership) -> (String, String) {
    (membership.name.clone(), membership.ancestors.first().cloned().unwrap_or_default())
}

impl Mirrors {
    pub fn start(edge: &Arc<Edge>, membership: &Membership, notice: &Notice) -> Self {
        let stops = Arc::new(AtomicBool::new(stops_copies(edge, notice)));
        Self {
            between: between(membership),
            up: Running::start(edge, between(membership), false, stops.clone()),
            down: None,
            stops,
        }
    }

    /// Resolves when the site has taken over which of the core's commands are finished.
    pub fn knows_finished_commands(&self) -> BoxFuture<'static, Result<()>> {
        let summary = self.down.as_ref().map(|down| down.summary.clone());
        Box::pin(async move {
            let Some(mut summary) = summary else { return Ok(()) };
            summary
                .wait_for(|summary| summary.knows_finished_commands)
                .await
                .map(drop)
                .map_err(|_| temporary(LINK_IS_DOWN))
        })
    }

    /// Whether finished work remains to be taken over from the core, if that is known.
    pub fn lack_work(&self) -> Option<bool> {
        let summary = self.down.as_ref().map(|down| down.summary.borrow());
        summary.filter(|summary| !summary.has_taken_over).map_or(Some(false), |summary| summary.lacked_work)
    }

    pub fn are_for(&self, membership: &Membership) -> bool {
        self.between == between(membership)
    }

    /// Wakes the mirrors whose topics have changed in the core. The first notice of a connection wakes both. A core
    /// that begins to record losses has raised its level, so stopped copies can continue.
    pub fn follow(&mut self, edge: &Arc<Edge>, last: Option<&Notice>, notice: &Notice) {
        self.stops.store(stops_copies(edge, notice), Ordering::Relaxed);
        if last.is_none_or(|last| last.up != notice.up || last.losses.is_some() != notice.losses.is_some()) {
            self.up.changes.send_replace(());
        }
        match &self.down {
            Some(down) if last.is_none_or(|last| last.down != notice.down) => down.changes.send_replace(()),
            // The core may have deleted its last topic for this edge while that was stopped.
            None if notice.down != 0 || (last.is_none() && !edge.copies_from_above().is_empty()) => {
                self.down = Some(Running::start(edge, self.between.clone(), true, self.stops.clone()))
            }
            _ => {}
        }
    }

    /// A topic that stood in the way of a downward copy may be gone, or an operator may have resumed one.
    pub fn wake_for_own_topics(&self, has_changed_copy: bool) {
        let down = self.down.iter().filter(|down| has_changed_copy || !down.summary.borrow().problems.is_empty());
        down.chain([&self.up]).for_each(|mirror| mirror.changes.send_replace(()));
    }

    pub fn health(&self) -> Health {
        let (up, down) = (self.up.summary(), self.down.as_ref().map(Running::summary).unwrap_or_default());
        let of_down = |problem: &String| match problem.contains("mirror resume") {
            true => problem.replacen(
                "` with --overwrite",
                &format!(" --edge {}` in the core with --overwrite", self.between.0),
                1,
            ),
            false => problem.clone(),
        };
        let all = up.problems.iter().cloned().chain(down.problems.iter().map(of_down));
        let mut problems: Vec<String> = all.clone().take(PROBLEMS_MAX).map(|problem| printable(&problem)).collect();
        if let more @ 1.. = all.count() - problems.len() {
            problems.push(format!("{more} more topics have problems, which the edge's log names"));
        }
        let (topics_up, topics_down) = (up.topics as u64, down.topics as u64);
        Health {
            topics_up,
            topics_down,
            lag_up: up.lag_records,
            lag_down: down.lag_records,
            problems,
            ..Health::default()
        }
    }

    /// Waits until both have stored that they exit.
    pub async fn stop(self) {
        for Running { stop, task, .. } in [self.up].into_iter().chain(self.down) {
            drop(stop);
            let _ = task.await;
        }
    }
}
