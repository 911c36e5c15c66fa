//! `tidemark edge list` and `tidemark edge status`.

use std::io::Write;

use clap::Args;
use indicatif::DecimalBytes;
use serde_json::json;
use tidemark_client::wire::broker::days;
use tidemark_link::{
    EdgeDescription, EdgeState, Health, Knock, Overview, Uplink,
    settings::{SettingsState, SiteSettings},
};

use super::{
    change::{shown_labels, shown_limits},
    command::{AnyEdge, Shared},
};
use crate::{failure::Failure, key_value::key_value, output, time};

pub(super) const LIST_EXAMPLES: &str = "\
Examples:
  tidemark edge list
  tidemark edge list --label kind=bakery --state failed
  tidemark edge list --refused

An edge is invited, expired, online, offline or revoked. The lag counts the records that wait to go up or down. The \
figures of an edge that is not online are those of its last report, in brackets. Its settings are applied, pending, \
failed or unmanaged. The edges of a managed regional site appear as REGION/NAME, with only their labels and settings. \
Problems follow the table.

With --json, a line per edge; values are null before its first report:
  {\"name\":\"plant-7\",\"state\":\"online\",\"last_seen_ms\":1790000000000,\"version\":\"0.1.1\",\"address\":\"192.0.2.7\",\
\"broker\":1,\"clock_skew_ms\":-3,\"services\":[\"hmi\"],\"limits\":{\"partitions\":100,\"disk_bytes\":100000000000},\
\"key_since_ms\":1789000000000,\"renewal_pending\":false,\"token_expires_ms\":null,\"health\":{\"brokers\":1,\"brokers_up\":1,\
\"free_bytes\":9000000000,\"topics_up\":5,\"topics_down\":2,\"lag_up\":0,\"lag_down\":0,\"bytes_today\":9000,\"bytes_this_month\":90000,\
\"problems\":[]},\"warnings\":[],\
\"settings\":{\"labels\":{},\"is_online\":true,\"is_managed\":true,\"state\":\"applied\",\"documents\":[],\"failures\":[],\"notes\":[]}}

With --refused and --json, a line per key:
  {\"name\":\"plant-8\",\"fingerprint\":\"…\",\"address\":\"192.0.2.8\",\"at_ms\":1790000000000,\"reason\":\"…\"}";

pub(super) const STATUS_EXAMPLES: &str = "\
Examples:
  tidemark edge status plant-7     in the core
  tidemark edge status             at an edge

With --json, one object as in `tidemark edge list`, with the `fingerprint` of the key. At an edge, it is:
  {\"name\":\"plant-7\",\"connected_to\":\"core.example:7443\",\"error\":null,\"settings\":null,\"fingerprint\":\"…\",\"health\":{\"brokers\":1,\"brokers_up\":1,\
\"free_bytes\":9000000000,\"topics_up\":5,\"topics_down\":2,\"lag_up\":0,\"lag_down\":0,\"bytes_today\":9000,\"bytes_this_month\":90000,\
\"problems\":[]}}";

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
    let full_in = health.disk_full_in_days.map(|whole| format!(", full in {}", days(whole.saturating_mul(86_400))));
    health.free_bytes.map(|bytes| format!("{}{}", DecimalBytes(bytes), full_in.unwrap_or_default()))
}

#[derive(Debug, Args)]
pub(crate) struct List {
    /// List the keys that were refused in the last 25 minutes instead
    #[arg(long)]
    refused: bool,
    /// Only the edges with this label; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = key_value, conflicts_with = "refused")]
    label: Vec<(String, String)>,
    /// Only the edges whose link or settings are in this state
    #[arg(long, conflicts_with = "refused", ignore_case = true)]
    #[arg(value_parser = ["invited", "expired", "online", "offline", "revoked", "applied", "pending", "failed", "unmanaged"])]
    state: Option<String>,
    #[command(flatten)]
    shared: Shared,
}

/// Describes a refused key, and the command that admits it.
fn refusal(Knock { name, fingerprint, address, reason, .. }: &Knock, edges: &[EdgeDescription]) -> String {
    if reason.ends_with("--managed") {
        return format!("a machine at {address} is refused: {reason}");
    }
    let has_joined =
        edges.iter().any(|edge| edge.name == *name && matches!(edge.state, EdgeState::Online | EdgeState::Offline));
    let replace = if has_joined { " --replace" } else { "" };
    format!(
        "a key from {address} is refused: {reason}; if it is yours, `tidemark edge admit {name} {fingerprint}{replace}` admits it"
    )
}

fn shown_settings(site: &SiteSettings) -> Option<String> {
    (site.state != SettingsState::None).then(|| site.state.to_string())
}

/// Returns the JSON and the cells of an edge, or of a site below one.
fn item(name: &str, edge: Option<&EdgeDescription>, site: &SiteSettings) -> (serde_json::Value, [String; 10]) {
    let state = edge.map_or_else(|| if site.is_online { "online" } else { "offline" }.to_owned(), state);
    let dated = |text: Option<String>| text.map(|text| if state == "online" { text } else { format!("({text})") });
    let health = edge.and_then(|edge| edge.health.as_ref());
    let (up, down) = health.map(|health| (health.lag_up.to_string(), health.lag_down.to_string())).unzip();
    let [up, down, free, skew] = [up, down, health.and_then(free_disk), edge.and_then(skew)].map(dated);
    let mut object = edge.map_or_else(|| json!({ "name": name, "state": state }), |edge| json!(edge));
    object["settings"] = json!(site);
    let (seen, version) = (edge.and_then(last_seen), edge.and_then(|edge| edge.version.clone()));
    (
        object,
        [
            Some(name.to_owned()),
            Some(state),
            seen,
            version,
            up,
            down,
            free,
            skew,
            shown_settings(site),
            shown_labels(&site.labels),
        ]
        .map(or_dash),
    )
}

pub(super) async fn list(List { refused, label, state, shared }: List) -> Result<(), Failure> {
    let Overview { edges, knocks, mut sites, .. } = shared.core().await?;
    if refused {
        let rows = knocks
            .into_iter()
            .map(|one| (json!(one), [one.name, one.fingerprint, one.address, time::format(one.at_ms), one.reason]));
        return Ok(output::list(shared.json, ["EDGE", "FINGERPRINT", "ADDRESS", "LAST ATTEMPT", "REASON"], rows)?);
    }
    edges.iter().for_each(|edge| _ = sites.entry(edge.name.clone()).or_default());
    let (mut items, mut remarks) = (Vec::new(), Vec::new());
    for (name, site) in &sites {
        let edge = edges.binary_search_by_key(&name, |edge| &edge.name).ok().map(|at| &edges[at]);
        let (object, cells) = item(name, edge, site);
        let is_in = |state: &String| {
            state.eq_ignore_ascii_case(&cells[1]) || state.eq_ignore_ascii_case(&site.state.to_string())
        };
        if state.as_ref().is_none_or(is_in)
            && label.iter().all(|(key, value)| site.labels.get(key).map_or("", String::as_str) == value)
        {
            let problems =
                edge.map_or_else(|| site.failures.iter().collect(), |edge| edge.problems().collect::<Vec<_>>());
            remarks.extend(problems.into_iter().chain(&site.notes).map(|remark| format!("{name}: {remark}")));
            items.push((object, cells));
        }
    }
    let columns = [
        "EDGE",
        "STATE",
        "LAST SEEN",
        "VERSION",
        "LAG UP",
        "LAG DOWN",
        "FREE DISK",
        "CLOCK SKEW",
        "SETTINGS",
        "LABELS",
    ];
    output::list(shared.json, columns, items)?;
    if edges.is_empty() && !shared.json {
        output::note("no edges; `tidemark edge invite NAME` prints a token for one");
    }
    remarks.iter().filter(|_| !shared.json).try_for_each(|remark| output::print_line(remark))?;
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
            let site = overview.sites.get(&edge.name).cloned().unwrap_or_default();
            (object["settings"], object["fingerprint"]) = (json!(site), json!(fingerprint));
            let documents = Some(site.documents.join(", ")).filter(|names| !names.is_empty());
            // An older core issues no certificates.
            let hosts = shared.operator().await?.hosts(&edge.name, None).await.ok().filter(|hosts| !hosts.is_empty());
            hosts.iter().for_each(|hosts| object["hosts"] = json!(hosts));
            let settings = [
                ("hosts", hosts.map(|all| all.join(", "))),
                ("labels", shown_labels(&site.labels)),
                ("documents", documents),
                ("settings", shown_settings(&site)),
            ];
            let settings = settings.into_iter().chain(site.notes.into_iter().map(|note| ("note", Some(note))));
            let refused = overview.knocks.iter().map(|knock| ("problem", Some(refusal(knock, &overview.edges))));
            (object, facts_of_edge(edge, fingerprint).into_iter().chain(refused).chain(settings).collect())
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

fn facts_of_uplink(Uplink { name, connected_to, error, health, fingerprint, settings }: &Uplink) -> Facts {
    let state = if connected_to.is_some() { "online" } else { "offline" };
    let own = vec![
        ("edge", Some(name.clone())),
        ("state", Some(state.to_owned())),
        ("core", connected_to.clone()),
        ("fingerprint", Some(fingerprint.clone()).filter(|text| !text.is_empty())),
    ];
    // The mirrors know their topics only once they have reached the core.
    let known = facts_of_health(health).into_iter().filter(|_| connected_to.is_some() || health.topics_up > 0);
    let settings = settings.iter().flat_map(|own| {
        let state =
            if own.failures.is_empty() { ["applied", "pending"][usize::from(own.is_pending)] } else { "failed" };
        [state.to_owned()]
            .into_iter()
            .chain(own.failures.clone())
            .chain(own.notes.clone())
            .map(|text| ("settings", Some(text)))
    });
    own.into_iter().chain(known).chain(settings).chain([("problem", error.clone())]).collect()
}

fn facts_of_health(health: &Health) -> Facts {
    let mut facts = vec![
        ("brokers up", Some(format!("{} of {}", health.brokers_up, health.brokers))),
        ("free disk", free_disk(health)),
        (
            "link",
            health
                .bytes_today
                .zip(health.bytes_this_month)
                .map(|(day, month)| format!("{} today, {} this month", DecimalBytes(day), DecimalBytes(month))),
        ),
        ("topics up", Some(format!("{}, with a lag of {}", health.topics_up, health.lag_up))),
        ("topics down", Some(format!("{}, with a lag of {}", health.topics_down, health.lag_down))),
    ];
    facts.extend(health.problems.iter().map(|problem| ("problem", Some(problem.clone()))));
    facts
}
