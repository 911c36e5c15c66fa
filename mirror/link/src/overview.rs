//! What a broker knows about its edges and its core, for commands and for metrics.

use std::{collections::BTreeMap, fmt::Write};

use serde::{Deserialize, Serialize};

use crate::{
    host::Limits,
    message::{Health, Rule},
    settings::SiteSettings,
};

/// The answer to an operator.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Overview {
    /// Whether the broker accepts edges.
    pub is_core: bool,
    /// The broker's time in milliseconds since 1970. The other times are from the same clock.
    pub now_ms: i64,
    /// The edges, sorted by name.
    pub edges: Vec<EdgeDescription>,
    /// The rules by the names of their services.
    pub rules: Vec<(String, Rule)>,
    /// The services of the core itself.
    pub services: Vec<String>,
    /// The link to this site's own core, if it has one.
    pub uplink: Option<Uplink>,
    /// The token, after an invitation.
    pub token: Option<String>,
    /// The brokers that have not confirmed a change. They apply it when they can read it.
    pub unconfirmed: Vec<i32>,
    /// The keys that were refused lately, sorted by name.
    pub knocks: Vec<Knock>,
    /// The fingerprints of the keys of the edges, by name.
    pub fingerprints: BTreeMap<String, String>,
    /// The labels and the settings of the edges by name, and those of a regional site's edges by `REGION/NAME`.
    pub sites: BTreeMap<String, SiteSettings>,
}

/// The beginning of a warning about a loss.
pub(crate) const LOSS: &str = "loss ";

/// The beginning of the loss that a core records when an edge has new hardware.
#[doc(hidden)]
pub const REPLACED: &str = "a new machine has replaced it";

/// A key that was refused. Anybody who reaches the port can knock under any name.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Knock {
    /// The name that it has given.
    pub name: String,
    /// The fingerprint of the key.
    pub fingerprint: String,
    /// The address from which it has connected.
    pub address: String,
    /// When it last tried.
    pub at_ms: i64,
    /// Why it was refused.
    pub reason: String,
}

const OFFLINE: &str = "is offline; `tidemark edge status";
const NOT_CONNECTED: &str = "this site is not connected to its core";

/// Whether a sentence of [`Overview::concerns`] only says that a link is down, also that of a regional site's edge.
pub fn is_about_outage(concern: &str) -> bool {
    concern.contains(OFFLINE) || concern.starts_with(NOT_CONNECTED)
}

/// Where an edge stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EdgeState {
    /// Its token has not been used yet.
    Invited,
    /// Its token has expired unused.
    Expired,
    /// It is connected.
    Online,
    /// It has joined, and is not connected.
    Offline,
    /// It is locked out.
    Revoked,
}

/// One edge. What it has reported is as old as `last_seen_ms`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct EdgeDescription {
    /// The name.
    pub name: String,
    /// The state.
    pub state: EdgeState,
    /// When it was last known to be connected.
    pub last_seen_ms: Option<i64>,
    /// Its release.
    pub version: Option<String>,
    /// The address from which it has connected, which may be that of a proxy.
    pub address: Option<String>,
    /// The broker of the core that holds its link.
    pub broker: Option<i32>,
    /// How far its clock is ahead of the core's.
    pub clock_skew_ms: Option<i64>,
    /// The services that it offers.
    pub services: Vec<String>,
    /// What it may store.
    pub limits: Limits,
    /// When its current key was first used.
    pub key_since_ms: Option<i64>,
    /// Whether it has yet to replace its own key, or to learn the core's newest.
    pub renewal_pending: bool,
    /// Until when its unused token is valid.
    pub token_expires_ms: Option<i64>,
    /// Its last report.
    pub health: Option<Health>,
    /// What the core has noticed, in sentences.
    pub warnings: Vec<String>,
}

impl EdgeDescription {
    /// The lag grows while an edge is offline, so an old one would hide a backlog.
    fn current_health(&self) -> Option<&Health> {
        self.health.as_ref().filter(|_| self.state == EdgeState::Online)
    }

    /// Returns what either side has noticed.
    pub fn problems(&self) -> impl Iterator<Item = &String> {
        self.warnings.iter().chain(self.health.iter().flat_map(|health| &health.problems))
    }
}

/// The link of an edge, as the edge sees it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Uplink {
    /// The name of the edge.
    pub name: String,
    /// The address of the core to which it is connected.
    pub connected_to: Option<String>,
    /// Why it is not connected, or why its newest token was not accepted.
    pub error: Option<String>,
    /// Its state.
    pub health: Health,
    /// The fingerprint of its key.
    #[serde(default)]
    pub fingerprint: String,
    /// How it has applied the settings from its core, if it is managed.
    #[serde(default)]
    pub settings: Option<crate::settings::Applied>,
}

/// A metric's name, its help, and its value for an edge.
type Gauge = (&'static str, &'static str, fn(&EdgeDescription) -> Option<i64>);

const GAUGES: [Gauge; 8] = [
    ("month_bytes", "bytes that the link has carried in this month", |edge| {
        edge.health.as_ref()?.bytes_this_month?.try_into().ok()
    }),
    ("online", "1 while the edge is connected", |edge| Some((edge.state == EdgeState::Online).into())),
    ("last_seen_timestamp_seconds", "when the edge was last connected", |edge| Some(edge.last_seen_ms? / 1000)),
    ("lag_up_records", "offsets that wait at the edge", |edge| Some(edge.current_health()?.lag_up)),
    ("lag_down_records", "offsets that wait in the core", |edge| Some(edge.current_health()?.lag_down)),
    ("disk_usable_bytes", "free bytes at the edge", |edge| edge.health.as_ref()?.free_bytes?.try_into().ok()),
    ("clock_skew_seconds", "how far the edge's clock is ahead", |edge| Some(edge.clock_skew_ms? / 1000)),
    ("problems", "the problems that `edge status` shows", |edge| Some(edge.problems().count() as i64)),
];

impl Overview {
    /// Returns what needs attention, in sentences.
    pub fn concerns(&self) -> Vec<String> {
        let mut all = Vec::new();
        if let Some(Uplink { connected_to, error, health, .. }) = &self.uplink {
            let cause = error.as_deref().unwrap_or("it is connecting");
            all.extend(connected_to.is_none().then(|| format!("{NOT_CONNECTED}, and keeps its records: {cause}")));
            all.extend(
                health.problems.iter().filter(|_| connected_to.is_some()).map(|problem| format!("the link: {problem}")),
            );
        }
        for edge @ EdgeDescription { name, state, .. } in &self.edges {
            match state {
                EdgeState::Offline => all.push(format!("the edge {name} {OFFLINE} {name}` shows its last report")),
                // The brokers list the losses.
                EdgeState::Online => all.extend(
                    edge.problems()
                        .filter(|problem| !problem.starts_with(LOSS))
                        .map(|problem| format!("the edge {name}: {problem}")),
                ),
                _ => {}
            }
        }
        let is_settled = |name: &str| {
            self.edges
                .iter()
                .any(|edge| edge.name == name && matches!(edge.state, EdgeState::Online | EdgeState::Revoked))
        };
        if let Some(Knock { name, .. }) = self.knocks.iter().find(|knock| !is_settled(&knock.name)) {
            // A revocation would end the key or the token of the edge that has this name.
            let otherwise = match self.edges.iter().any(|edge| edge.name == *name) {
                true => format!("this report ends when the machine that you have chosen for {name} is online"),
                false => format!("`tidemark edge revoke {name}` keeps it out"),
            };
            all.push(format!(
                "an edge that calls itself {name} is refused; `tidemark edge list` shows how to admit it, and {otherwise}"
            ));
        }
        all
    }

    /// Returns the metrics as Prometheus text. The names of edges need no escaping.
    pub(crate) fn metrics(&self) -> String {
        let mut page = String::new();
        let joined = self.edges.iter().filter(|edge| matches!(edge.state, EdgeState::Online | EdgeState::Offline));
        for (name, help, value) in GAUGES.iter().filter(|_| self.is_core) {
            let _ = writeln!(page, "# HELP tidemark_edge_{name} {help}\n# TYPE tidemark_edge_{name} gauge");
            for (edge, value) in joined.clone().filter_map(|edge| Some((&edge.name, value(edge)?))) {
                let _ = writeln!(page, "tidemark_edge_{name}{{edge=\"{edge}\"}} {value}");
            }
        }
        if self.is_core {
            let (name, value) = ("tidemark_edges_refused", self.knocks.len());
            let _ = writeln!(
                page,
                "# HELP {name} keys that this broker has refused lately\n# TYPE {name} gauge\n{name} {value}"
            );
        }
        if let Some(uplink) = &self.uplink {
            let (name, value) = ("tidemark_link_up", u8::from(uplink.connected_to.is_some()));
            let _ = writeln!(
                page,
                "# HELP {name} 1 while this broker is connected to the core\n# TYPE {name} gauge\n{name} {value}"
            );
        }
        page
    }
}
