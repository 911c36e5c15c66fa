//! `tidemark cluster status`.

use std::io::Write;

use clap::Args;
use serde_json::json;
use tidemark_client::{
    Client,
    admin::FollowerLag,
    wire::{
        broker::kind::{LOSS, UNSAFE_SETTING},
        own_topics::is_state,
    },
};
use tidemark_link::{ErrorKind, Operator};
use tidemark_operations::health::{ClusterState, Concern, Overview, PartitionState};

use super::target::{Target, WHY_HIDDEN};
use crate::{
    connect::BROKER_TIMEOUT,
    failure::Failure,
    output::{self, ids, table},
    single_replicas,
};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster status               uses ./tidemark-cluster if it exists, otherwise 127.0.0.1:9092
  tidemark cluster status --bootstrap core-1:9092,core-2:9092
  tidemark cluster status --all --json  every partition, one JSON object per line
  tidemark cluster status --check       exit code 1, and the reasons, if anything needs attention

With --json, a line per broker, then one per partition; `state` is up, fenced or does not answer, `metadata` is controller, \
voter, observer or -, a broker with problems has `problems`, each with `kind` and `message`, and `lags` has the \
followers by their ids:
  {\"broker\":1,\"address\":\"127.0.0.1:9092\",\"rack\":null,\"state\":\"up\",\"metadata\":\"controller\",\"leads\":3,\"holds\":6}
  {\"broker\":2,\"address\":\"127.0.0.1:9094\",\"rack\":null,\"state\":\"up\",\"metadata\":\"voter\",\"leads\":3,\"holds\":6,\
\"problems\":[{\"kind\":\"clock\",\"message\":\"…\"}]}
  {\"topic\":\"orders\",\"partition\":0,\"leader\":1,\"leader_epoch\":1,\"replicas\":[1,2],\"isr\":[1],\"offline\":[],\"damaged\":[],\"lags\":\
{\"2\":{\"records\":1500,\"caught_up_seconds\":12.5}},\"adding\":[],\"removing\":[]}

With --check and --json, a line per reason:
  {\"urgent\":false,\"kind\":\"broker-down\",\"message\":\"…\"}";

/// Shows the brokers and their problems, the controller, lagging replicas and moves
///
/// A partition is listed if it has no leader, is being moved, or has a replica that is out of sync, down or lagging. In
/// the column LAG, 2:1500/12s means that broker 2 lacks 1500 records and was last caught up 12 seconds ago. `down`
/// means that the broker is running without this replica; its log gives the reason.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Status {
    /// Also list healthy partitions
    #[arg(long)]
    all: bool,
    /// Print only what needs attention, and exit with 1 if there is anything
    #[arg(long, conflicts_with = "all")]
    check: bool,
    /// Leave a kind of reason out of the check, such as edge-offline; may be repeated
    #[arg(long, value_name = "KIND", requires = "check")]
    ignore: Vec<String>,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Status {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let client = self.target.client().await?;
        let (admin, forwarding) = (client.admin(), client.with_own_connections().admin());
        let overview = if self.check { Overview::query(&admin, &forwarding).await } else { None };
        // The note about single replicas names their topics.
        let state = match overview.filter(|one| self.json || !one.has_single_replicas || one.state.brokers.len() == 1) {
            Some(overview) => overview.state,
            None => ClusterState::settled(&admin, &forwarding).await?,
        };
        if !self.json {
            note_single_replicas(&state);
            state.notes().iter().for_each(|note| output::note(&format!("note: {note}")));
        }
        if self.check {
            return self.report(&state, concerns_of_link(client, &state).await);
        } else if state.is_denied {
            output::note("warning: roles, lags and problems are left out, because you lack Describe on the cluster");
        } else if state.is_cut_off {
            output::note(
                "warning: no majority of the metadata's voters answers, so leaders and in-sync replicas may be out of date",
            );
        }
        let mut out = output::stdout();
        if self.json {
            print_json(&state, &mut out, self.all)?
        } else {
            print(&state, &mut out, self.all)?
        }
        Ok(out.flush()?)
    }

    fn report(&self, state: &ClusterState, mut of_link: Vec<Concern>) -> Result<(), Failure> {
        let mut concerns = state.concerns();
        // The brokers have reported most of these, unless they run release 0.1.1.
        of_link.retain(|one| !concerns.contains(one));
        concerns.extend(of_link);
        concerns.retain(|one| !self.ignore.contains(&one.kind));
        if self.ignore.iter().any(|kind| kind == "edge-offline") {
            concerns.retain(|one| !tidemark_link::is_about_outage(&one.message));
        }
        for one in &concerns {
            let severity = if one.urgent { "error" } else { "warning" };
            output::result(self.json, &json!(one), &format!("{severity} ({}): {}", one.kind, one.message))?;
        }
        if state.hidden_replicas > 0 {
            output::note(&format!("{} replicas were not checked, because {WHY_HIDDEN}", state.hidden_replicas));
        }
        if concerns.is_empty() {
            Ok(output::progress_printer(self.json)("nothing needs attention")?)
        } else {
            Err(Failure::already_reported())
        }
    }
}

/// One replica may be intended, so it does not fail the check. Tidemark replicates its own topics by itself.
fn note_single_replicas(state: &ClusterState) {
    let single = state.partitions.iter().filter(|row| row.replicas.len() == 1 && !is_state(&row.topic));
    let brokers = state.brokers.iter().filter(|one| !state.is_drained(one.broker.id)).count();
    if let Some(note) = single_replicas::note(&single.map(|row| row.topic.as_str()).collect(), brokers) {
        output::note(&note);
    }
}

async fn concerns_of_link(client: Client, state: &ClusterState) -> Vec<Concern> {
    let messages = match tokio::time::timeout(BROKER_TIMEOUT, Operator(client).describe(None)).await {
        Ok(Ok(overview)) => overview.concerns(),
        Ok(Err(error)) if error.kind == ErrorKind::NoLink => Vec::new(),
        // The check already names the cause.
        _ if state.is_denied || state.brokers.iter().any(|one| !one.is_up()) => Vec::new(),
        Ok(Err(error)) => vec![format!("the edge link cannot be checked: {error}")],
        Err(_) => vec!["the edge link cannot be checked, because a broker does not answer".to_owned()],
    };
    messages.into_iter().map(|message| Concern { urgent: false, kind: "edge".to_owned(), message }).collect()
}

fn listed(state: &ClusterState, all: bool) -> Vec<&PartitionState> {
    state.partitions.iter().filter(|row| all || !row.is_healthy() || row.moves()).collect()
}

fn has_silent_leader(state: &ClusterState, row: &PartitionState) -> bool {
    row.leader.and_then(|id| state.broker(id)).is_some_and(|leader| !leader.is_reached)
}

fn lag_cell(state: &ClusterState, row: &PartitionState) -> String {
    let behind = row.behind().map(|lag| {
        let records = lag.records.map_or_else(|| "?".to_owned(), |records| records.to_string());
        let since = lag.caught_up_ms.map_or_else(|| "?".to_owned(), |ms| format!("{}s", ms / 1000));
        format!("{}:{records}/{since}", lag.broker)
    });
    let lags: Vec<_> = behind.chain(row.damaged.iter().map(|broker| format!("{broker}:down"))).collect();
    if !lags.is_empty() {
        lags.join(" ")
    } else if row.leader.is_none() || state.is_denied || has_silent_leader(state, row) {
        "-".to_owned()
    } else {
        "0".to_owned()
    }
}

fn move_cell(row: &PartitionState) -> String {
    let side = |sign: char, ids: &[i32]| ids.iter().map(|id| format!("{sign}{id}")).collect::<Vec<_>>();
    let cell = [side('+', &row.adding), side('-', &row.removing)].concat().join(" ");
    if cell.is_empty() { "-".to_owned() } else { cell }
}

fn print_problems(state: &ClusterState, out: &mut impl Write) -> std::io::Result<()> {
    for (kind, line) in state.descriptions.problem_lines() {
        writeln!(out, "{}: {line}", if [UNSAFE_SETTING, LOSS].contains(&kind) { "error" } else { "warning" })?;
    }
    for id in state.brokers.iter().map(|one| one.broker.id).filter(|id| state.is_drained(*id)) {
        writeln!(
            out,
            "broker {id} is drained and gets no new partitions; `tidemark cluster drain {id} --undo` ends that"
        )?;
    }
    match state.descriptions.newest().map(|newest| newest.level).zip(state.descriptions.common_level()) {
        Some((level, common)) if level < common => {
            writeln!(out, "the feature level is {level}; `tidemark cluster upgrade` raises it to {common}")
        }
        _ => Ok(()),
    }
}

fn print(state: &ClusterState, out: &mut impl Write, all: bool) -> std::io::Result<()> {
    writeln!(out, "cluster {}", state.cluster_id)?;
    let heads = ["BROKER", "ADDRESS", "RACK", "STATE", "METADATA", "LEADS", "HOLDS"];
    let mut brokers = vec![heads.map(str::to_owned).to_vec()];
    for one in &state.brokers {
        let rack = one.broker.rack.clone().unwrap_or_else(|| "-".to_owned());
        brokers.push(vec![
            one.broker.id.to_string(),
            one.broker.address(),
            rack,
            one.state().to_owned(),
            one.role.to_owned(),
            one.leads.to_string(),
            one.holds.to_string(),
        ]);
    }
    table(out, &brokers)?;
    print_problems(state, out)?;
    if state.controller.is_none() {
        writeln!(out, "no controller: are more than half of the metadata's voters up?")?;
        writeln!(out, "  if their disks are lost: `tidemark cluster recover`, with all brokers stopped")?;
    }
    let rows = &state.partitions;
    let (unhealthy, moving) =
        (rows.iter().filter(|row| !row.is_healthy()).count(), rows.iter().filter(|row| row.moves()).count());
    writeln!(out, "{} partitions, {unhealthy} not well, {moving} being moved", rows.len())?;
    let unknown = rows.iter().filter(|row| has_silent_leader(state, row)).count();
    if unknown > 0 {
        writeln!(
            out,
            "the state of {unknown} of the {} partitions is unknown, because the leader does not answer",
            rows.len()
        )?;
    }
    for row in rows.iter().filter(|row| row.is_lost()) {
        let (name, partition, all) = (&row.topic, row.partition, row.replicas.len());
        let damaged = row.damaged.len();
        writeln!(
            out,
            "{name}-{partition}: {damaged} of {all} replicas are down, damaged, or lost what they had acknowledged: too few \
                are left to elect a leader. `tidemark cluster recover` shows what survives"
        )?;
    }
    let shown = listed(state, all);
    if shown.is_empty() {
        return Ok(());
    }
    let heads = ["TOPIC", "PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "LAG", "MOVE"];
    let mut cells = vec![heads.map(str::to_owned).to_vec()];
    cells.extend(shown.into_iter().map(|row| {
        vec![
            row.topic.clone(),
            row.partition.to_string(),
            row.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
            row.leader_epoch.to_string(),
            ids(&row.replicas),
            ids(&row.isr),
            lag_cell(state, row),
            move_cell(row),
        ]
    }));
    table(out, &cells)?;
    if rows.iter().any(PartitionState::is_stuck) {
        writeln!(
            out,
            "a partition accepts no writes without a leader or with at most half of its replicas in sync; {}",
            state.advice_for_stuck_partitions()
        )?;
        writeln!(out, "  if one of two replicas has lost its disk: start that broker with an empty directory")?;
        writeln!(
            out,
            "  if most replicas have lost their disks: `tidemark cluster recover`, with all brokers stopped"
        )?;
    }
    Ok(())
}

fn print_json(state: &ClusterState, out: &mut impl Write, all: bool) -> std::io::Result<()> {
    for one in &state.brokers {
        let mut line = one.to_json();
        let own = state.descriptions.problems().filter(|(id, _)| *id == one.broker.id);
        let problems: Vec<_> = own.map(|(_, own)| json!({ "kind": own.kind, "message": own.message })).collect();
        if !problems.is_empty() {
            line["problems"] = problems.into();
        }
        writeln!(out, "{line}")?;
    }
    for row in listed(state, all) {
        let lag = |lag: &FollowerLag| {
            let seconds = lag.caught_up_ms.map(|ms| ms as f64 / 1000.0);
            (lag.broker.to_string(), json!({ "records": lag.records, "caught_up_seconds": seconds }))
        };
        let lags: serde_json::Map<_, _> = row.lags.iter().map(lag).collect();
        let line = json!({
            "topic": row.topic, "partition": row.partition, "leader": row.leader, "leader_epoch": row.leader_epoch,
            "replicas": row.replicas, "isr": row.isr, "offline": row.offline, "damaged": row.damaged, "lags": lags,
            "adding": row.adding, "removing": row.removing,
        });
        writeln!(out, "{line}")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tidemark_client::cluster::Broker;
    use tidemark_operations::health::{BrokerState, Descriptions};

    use super::*;

    #[test]
    fn the_report_and_the_check_ask_for_a_broker_only_if_one_is_missing() {
        for is_fenced in [false, true] {
            let broker = Broker { id: 1, host: String::new(), port: 0, rack: None };
            let broker = BrokerState {
                broker,
                is_fenced,
                is_reached: true,
                role: "-",
                leads: 0,
                holds: 1,
                bytes: 0,
                disk: None,
            };
            let leaderless = PartitionState {
                topic: "t".to_owned(),
                partition: 0,
                leader: None,
                leader_epoch: 0,
                replicas: vec![1],
                isr: vec![1],
                lags: Vec::new(),
                damaged: Vec::new(),
                offline: Vec::new(),
                adding: Vec::new(),
                removing: Vec::new(),
                bytes: 0,
            };
            let state = ClusterState {
                cluster_id: String::new(),
                controller: Some(1),
                is_cut_off: false,
                is_denied: false,
                brokers: vec![broker],
                partitions: vec![leaderless],
                hidden_replicas: 0,
                descriptions: Descriptions(Default::default()),
            };
            let mut report = Vec::new();
            print(&state, &mut report, false).unwrap();
            for text in [String::from_utf8(report).unwrap(), state.concerns().remove(0).message] {
                assert_eq!(text.contains("bring the missing brokers back"), is_fenced, "{text}");
                assert_eq!(text.contains("all brokers run"), !is_fenced, "{text}");
            }
            let allows_a_return = state.concerns().iter().any(|one| one.message.contains("has only just returned"));
            assert_eq!(allows_a_return, is_fenced, "a fence does not show that the process has ended");
        }
    }
}
