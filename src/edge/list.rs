//! `tidemark edge list` and `tidemark edge status`.

use std::io::Write;

use clap::Args;
use indicatif::DecimalBytes;
use serde_json::json;
use tidemark_link::{EdgeDescription, EdgeState, Health, Knock, Overview, Uplink};

use super::{
    change::shown_limits,
    command::{AnyEdge, Shared},
};
use crate::{failure::Failure, output, time};

pub(super) const LIST_EXAMPLES: &str = "\
Examples:
  tidemark edge list
  tidemark edge list --refused

An edge is invited, expired, online, offline or revoked. The lag counts the records that wait to go up or down. The \
figures of an edge that is not online are those of its last report, in brackets. Problems follow the table.

With --json, a line per edge; values are null before its first report:
  {\"name\":\"plant-7\",\"state\":\"online\",\"last_seen_ms\":1790000000000,\"version\":\"0.1.1\",\"address\":\"192.0.2.7\",\
\"broker\":1,\"clock_skew_ms\":-3,\"services\":[\"hmi\"],\"limits\":{\"partitions\":100,\"disk_bytes\":100000000000},\
\"key_since_ms\":1789000000000,\"renewal_pending\":false,\"token_expires_ms\":null,\"health\":{\"brokers\":1,\"brokers_up\":1,\
\"free_bytes\":9000000000,\"topics_up\":5,\"topics_down\":2,\"lag_up\":0,\"lag_down\":0,\"problems\":[]},\"warnings\":[]}

With --refused and --json, a line per key:
  {\"name\":\"plant-8\",\"fingerprint\":\"…\",\"address\":\"192.0.2.8\",\"at_ms\":1790000000000,\"reason\":\"…\"}";

pub(super) const STATUS_EXAMPLES: &str = "\
Examples:
  tidemark edge status plant-7     in the core
  tidemark edge status             at an edge

With --json, one object as in `tidemark edge list`, with the `fingerprint` of the key. At an edge, it is:
  {\"name\":\"plant-7\",\"connected_to\":\"core.example:7443\",\"error\":null,\"fingerprint\":\"…\",\"health\":{\"brokers\":1,\"brokers_up\":1,\
\"free_bytes\":9000000000,\"topics_up\":5,\"topics_down\":2,\"lag_up\":0,\"lag_down\":0,\"problems\":[]}}";

fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".to_owned())
}

fn state(edge: &EdgeDescription) -> String {
    format!("{:?}", edge.state).to_lowercase()
}

fn last_seen(edge: &EdgeDescription) -> Option<String> {
    edge.last_seen_ms.map(|ms| if edge.state == EdgeState::Online { "now".to_owned() } else { time::format(ms) })
}

fn skew(edge: &EdgeDescription) -> Option<String> {
    edge.clock_skew_ms.map(|ms| format!("{:+.1} s", (ms / 100) as f64 / 10.0))
}

fn free_disk(health: &Health) -> Option<String> {
    health.free_bytes.map(|bytes| DecimalBytes(bytes).to_string())
}

#[derive(Debug, Args)]
pub(crate) struct List {
    /// List the keys that were refused in the last 25 minutes instead
    #[arg(long)]
    refused: bool,
    #[command(flatten)]
    shared: Shared,
}

/// Describes a refused key, and the command that admits it.
fn refusal(Knock { name, fingerprint, address, reason, .. }: &Knock, edges: &[EdgeDescription]) -> String {
    let has_joined =
        edges.iter().any(|edge| edge.name == *name && matches!(edge.state, EdgeState::Online | EdgeState::Offline));
    let replace = if has_joined { " --replace" } else { "" };
    format!(
        "a key from {address} is refused: {reason}; if it is yours, `tidemark edge admit {name} {fingerprint}{replace}` admits it"
    )
}

pub(super) async fn list(List { refused, shared }: List) -> Result<(), Failure> {
    let Overview { edges, knocks, .. } = shared.core().await?;
    if refused {
        let rows = knocks
            .into_iter()
            .map(|one| (json!(one), [one.name, one.fingerprint, one.address, time::format(one.at_ms), one.reason]));
        return Ok(output::list(shared.json, ["EDGE", "FINGERPRINT", "ADDRESS", "LAST ATTEMPT", "REASON"], rows)?);
    }
    let item = |edge: &EdgeDescription| {
        let dated = |text: Option<String>| {
            or_dash(text.map(|text| if edge.state == EdgeState::Online { text } else { format!("({text})") }))
        };
        let health = edge.health.as_ref();
        let (up, down) = health.map(|health| (health.lag_up.to_string(), health.lag_down.to_string())).unzip();
        let [up, down, free, skew] = [up, down, health.and_then(free_disk), skew(edge)].map(dated);
        (
            json!(edge),
            [
                edge.name.clone(),
                state(edge),
                or_dash(last_seen(edge)),
                or_dash(edge.version.clone()),
                up,
                down,
                free,
                skew,
            ],
        )
    };
    let columns = ["EDGE", "STATE", "LAST SEEN", "VERSION", "LAG UP", "LAG DOWN", "FREE DISK", "CLOCK SKEW"];
    output::list(shared.json, columns, edges.iter().map(item))?;
    if edges.is_empty() && !shared.json {
        output::note("no edges; `tidemark edge invite NAME` prints a token for one");
    }
    for edge in edges.iter().filter(|_| !shared.json) {
        edge.problems().try_for_each(|problem| output::print_line(&format!("{}: {problem}", edge.name)))?;
    }
    for knock in knocks.iter().filter(|_| !shared.json) {
        output::print_line(&format!("{}: {}", knock.name, refusal(knock, &edges)))?;
    }
    Ok(())
}

type Facts = Vec<(&'static str, Option<String>)>;

pub(super) async fn status(AnyEdge { name, shared }: AnyEdge) -> Result<(), Failure> {
    let overview = shared.operator().await?.describe(name.clone()).await?;
    let (object, facts) = match (name.and(overview.edges.first()), &overview.uplink) {
        (Some(edge), _) => {
            let (mut object, fingerprint) = (json!(edge), overview.fingerprints.get(&edge.name).cloned());
            object["fingerprint"] = json!(fingerprint);
            let refused = overview.knocks.iter().map(|knock| ("problem", Some(refusal(knock, &overview.edges))));
            (object, facts_of_edge(edge, fingerprint).into_iter().chain(refused).collect())
        }
        (None, Some(uplink)) => (json!(uplink), facts_of_uplink(uplink)),
        (None, None) => {
            return Err(Failure::new("this site has not joined a core")
                .next("name one of its edges; `tidemark edge list` shows them"));
        }
    };
    if shared.json {
        return Ok(output::print_line(&object.to_string())?);
    }
    let rows: Vec<_> = facts.into_iter().filter_map(|(label, value)| Some(vec![label.to_owned(), value?])).collect();
    let mut out = output::stdout();
    output::table(&mut out, &rows)?;
    Ok(out.flush()?)
}

fn facts_of_edge(edge: &EdgeDescription, fingerprint: Option<String>) -> Facts {
    let renewal = if edge.renewal_pending { ", and a renewal is pending" } else { "" };
    let mut facts = vec![
        ("edge", Some(edge.name.clone())),
        ("state", Some(state(edge))),
        ("last seen", last_seen(edge)),
        ("address", edge.address.clone()),
        ("core's broker", edge.broker.map(|id| id.to_string())),
        ("version", edge.version.clone()),
        ("clock skew", skew(edge)),
        ("services", Some(edge.services.join(", ")).filter(|names| !names.is_empty())),
        ("limits", Some(shown_limits(edge.limits))),
        ("key", edge.key_since_ms.map(|ms| format!("in use since {}{renewal}", time::format(ms)))),
        ("fingerprint", fingerprint),
        ("token valid until", edge.token_expires_ms.map(time::format)),
    ];
    facts.extend(edge.health.iter().flat_map(facts_of_health));
    facts.extend(edge.warnings.iter().map(|warning| ("problem", Some(warning.clone()))));
    facts
}

fn facts_of_uplink(Uplink { name, connected_to, error, health, fingerprint }: &Uplink) -> Facts {
    let state = if connected_to.is_some() { "online" } else { "offline" };
    let own = vec![
        ("edge", Some(name.clone())),
        ("state", Some(state.to_owned())),
        ("core", connected_to.clone()),
        ("fingerprint", Some(fingerprint.clone()).filter(|text| !text.is_empty())),
    ];
    // The mirrors know their topics only once they have reached the core.
    let known = facts_of_health(health).into_iter().filter(|_| connected_to.is_some() || health.topics_up > 0);
    own.into_iter().chain(known).chain([("problem", error.clone())]).collect()
}

fn facts_of_health(health: &Health) -> Facts {
    let mut facts = vec![
        ("brokers up", Some(format!("{} of {}", health.brokers_up, health.brokers))),
        ("free disk", free_disk(health)),
        ("topics up", Some(format!("{}, with a lag of {}", health.topics_up, health.lag_up))),
        ("topics down", Some(format!("{}, with a lag of {}", health.topics_down, health.lag_down))),
    ];
    facts.extend(health.problems.iter().map(|problem| ("problem", Some(problem.clone()))));
    facts
}
