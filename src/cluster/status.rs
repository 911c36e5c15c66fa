//! `tidemark cluster status`.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Write,
    time::Duration,
};

use clap::Args;
use serde_json::json;
use tidemark_client::{
    Admin,
    admin::{ClusterDescription, FollowerLag, LogDir, OngoingMove, QuorumDescription},
    cluster::{Broker, TopicMetadata},
    wire::broker::kind::UNSAFE_SETTING,
};
use tidemark_system::SharedSort;
use tokio::time::Instant;

use super::{descriptions::Descriptions, target::Target};
use crate::{
    connect::{BROKER_TIMEOUT, all_topics},
    failure::Failure,
    output::{self, ids, table},
};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster status               uses ./tidemark-cluster if it exists, otherwise 127.0.0.1:9092
  tidemark cluster status --bootstrap core-1:9092,core-2:9092
  tidemark cluster status --all --json  every partition, one JSON object per line

With --json, a line per broker, then one per partition; `state` is up, fenced or does not answer, `metadata` is controller, \
voter, observer or -, a broker with problems has `problems`, each with `kind` and `message`, and `lags` has the \
followers by their ids:
  {\"broker\":1,\"address\":\"127.0.0.1:9092\",\"rack\":null,\"state\":\"up\",\"metadata\":\"controller\",\"leads\":3,\"holds\":6}
  {\"broker\":2,\"address\":\"127.0.0.1:9094\",\"rack\":null,\"state\":\"up\",\"metadata\":\"voter\",\"leads\":3,\"holds\":6,\
\"problems\":[{\"kind\":\"clock\",\"message\":\"…\"}]}
  {\"topic\":\"orders\",\"partition\":0,\"leader\":1,\"leader_epoch\":1,\"replicas\":[1,2],\"isr\":[1],\"offline\":[],\"damaged\":[],\"lags\":\
{\"2\":{\"records\":1500,\"caught_up_seconds\":12.5}},\"adding\":[],\"removing\":[]}";

/// How long a new partition may take to get a leader and report all its replicas as in sync. This exceeds the 5 s in
/// which only its preferred replica may be elected.
const SETTLE_MAX: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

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
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

/// The state of a broker that responds.
const UP: &str = "up";
/// A follower that was caught up this recently does not count as lagging, because some records are always in transit.
const BEHIND_MS_MIN: i64 = 3000;

/// The state of the cluster as its brokers report it.
struct ClusterState {
    cluster: ClusterDescription,
    /// Brokers that are registered but not running.
    fenced: Vec<Broker>,
    /// `None` if the brokers do not report a metadata quorum.
    quorum: Option<QuorumDescription>,
    is_quorum_late: bool,
    topics: Vec<TopicMetadata>,
    moves: Vec<OngoingMove>,
    /// Replicas that cannot be used, as (broker, topic, partition).
    damaged: BTreeSet<(i32, String, i32)>,
    /// The lag of the followers as the leader reports it, by topic and partition.
    lags: BTreeMap<(String, i32), Vec<FollowerLag>>,
    /// Brokers that responded.
    reached: Vec<i32>,
    descriptions: Descriptions,
}

impl Status {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.target.client().await?.admin();
        // A request that waits for a lost controller holds up all later ones on its connection.
        let forwarding = self.target.client().await?.admin();
        let started = Instant::now();
        let mut found = query_cluster(&admin, &forwarding).await?;
        while found.is_settling() && started.elapsed() < SETTLE_MAX {
            tokio::time::sleep(POLL_INTERVAL).await;
            found = query_cluster(&admin, &forwarding).await?;
        }
        if found.is_cut_off() {
            output::note(
                "warning: no majority of the metadata's voters answers, so leaders and in-sync replicas may be out of date",
            );
        }
        let mut out = output::stdout();
        if self.json {
            found.json(&mut out, self.all)?
        } else {
            found.print(&mut out, self.all)?
        }
        Ok(out.flush()?)
    }
}

async fn query_cluster(admin: &Admin, forwarding: &Admin) -> Result<ClusterState, Failure> {
    let cluster = admin.describe_cluster().await?;
    let fenced = admin.fenced_brokers().await?;
    // These requests are optional, so that brokers and partitions are still shown for a cluster that does not support
    // them.
    let (quorum, moves) = tokio::join!(
        tokio::time::timeout(BROKER_TIMEOUT, forwarding.describe_quorum()),
        tokio::time::timeout(BROKER_TIMEOUT, forwarding.list_partition_reassignments())
    );
    let (is_quorum_late, quorum) = (quorum.is_err(), quorum.ok().and_then(Result::ok));
    let moves = moves.ok().and_then(Result::ok).unwrap_or_default();
    let topics = all_topics(admin).await?;
    let (mut damaged, mut lags, mut reached) = (BTreeSet::new(), BTreeMap::new(), Vec::new());
    for (broker, dirs) in admin.describe_all_log_dirs(BROKER_TIMEOUT).await? {
        let Ok(dirs) = dirs else { continue };
        reached.push(broker);
        for replica in dirs.into_iter().flat_map(|LogDir { replicas, .. }| replicas) {
            if replica.offset_lag.is_none() {
                damaged.insert((broker, replica.topic.clone(), replica.partition));
            }
            if !replica.followers.is_empty() {
                lags.insert((replica.topic, replica.partition), replica.followers);
            }
        }
    }
    let responding: Vec<_> = cluster.brokers.iter().filter(|broker| reached.contains(&broker.id)).cloned().collect();
    let descriptions = Descriptions::query(admin, &responding).await;
    Ok(ClusterState { cluster, fenced, quorum, is_quorum_late, topics, moves, damaged, lags, reached, descriptions })
}

/// One row of the partition table.
struct Row {
    topic: String,
    partition: i32,
    leader: Option<i32>,
    leader_epoch: i32,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    lags: Vec<FollowerLag>,
    /// Brokers whose replicas cannot be used.
    damaged: Vec<i32>,
    /// Brokers that are down, or whose replicas are being copied again.
    offline: Vec<i32>,
    adding: Vec<i32>,
    removing: Vec<i32>,
}

impl Row {
    fn moves(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    fn is_healthy(&self) -> bool {
        let in_sync = self.isr.len() == self.replicas.len() && self.behind().next().is_none();
        self.leader.is_some() && in_sync && self.damaged.is_empty() && self.offline.is_empty()
    }

    /// Returns whether too few usable replicas remain to restore the others automatically. One of two is enough.
    fn is_lost(&self) -> bool {
        match (self.replicas.len(), self.damaged.len()) {
            (_, 0) | (2, 1) => false,
            (all, damaged) => all - damaged <= all / 2,
        }
    }

    /// Returns the followers that lag by more than the records in transit.
    fn behind(&self) -> impl Iterator<Item = &FollowerLag> {
        let late = |lag: &FollowerLag| lag.caught_up_ms.is_none_or(|ms| ms >= BEHIND_MS_MIN);
        self.lags.iter().filter(move |lag| late(lag) && !self.damaged.contains(&lag.broker))
    }

    fn lag_cell(&self) -> String {
        let behind = self.behind().map(|lag| {
            let records = lag.records.map_or_else(|| "?".to_owned(), |records| records.to_string());
            let since = lag.caught_up_ms.map_or_else(|| "?".to_owned(), |ms| format!("{}s", ms / 1000));
            format!("{}:{records}/{since}", lag.broker)
        });
        let lags: Vec<_> = behind.chain(self.damaged.iter().map(|broker| format!("{broker}:down"))).collect();
        if lags.is_empty() { "0".to_owned() } else { lags.join(" ") }
    }

    /// Returns whether the partition has no leader, or will lose it because no majority is in sync.
    fn is_stuck(&self) -> bool {
        // A new replica has no vote until it has caught up.
        let joining = self.adding.iter().filter(|broker| !self.isr.contains(broker)).count();
        self.leader.is_none() || self.isr.len() * 2 + joining <= self.replicas.len()
    }

    fn move_cell(&self) -> String {
        let side = |sign: char, ids: &[i32]| ids.iter().map(|id| format!("{sign}{id}")).collect::<Vec<_>>();
        let cell = [side('+', &self.adding), side('-', &self.removing)].concat().join(" ");
        if cell.is_empty() { "-".to_owned() } else { cell }
    }
}

impl ClusterState {
    fn rows(&self, all: bool) -> Vec<Row> {
        let mut rows = Vec::new();
        for topic in &self.topics {
            for at in &topic.partitions {
                let damaged = |broker: &i32| self.damaged.contains(&(*broker, topic.name.clone(), at.partition));
                let is_its = |one: &&OngoingMove| one.topic == topic.name && one.partition == at.partition;
                let ongoing = self.moves.iter().find(is_its);
                rows.push(Row {
                    topic: topic.name.clone(),
                    partition: at.partition,
                    // The metadata still names the last leader.
                    leader: at.leader.filter(|leader| !damaged(leader)),
                    leader_epoch: at.leader_epoch,
                    replicas: at.replicas.clone(),
                    isr: at.isr.clone(),
                    lags: self.lags.get(&(topic.name.clone(), at.partition)).cloned().unwrap_or_default(),
                    damaged: at.replicas.iter().copied().filter(damaged).collect(),
                    offline: at.offline_replicas.clone(),
                    adding: ongoing.map(|one| one.adding.clone()).unwrap_or_default(),
                    removing: ongoing.map(|one| one.removing.clone()).unwrap_or_default(),
                });
            }
        }
        rows.retain(|row| all || !row.is_healthy() || row.moves());
        rows
    }

    /// Returns whether a partition is unhealthy without a known cause, which usually means that it was just created.
    fn is_settling(&self) -> bool {
        let is_up = |broker: &i32| self.state(*broker) == UP;
        let is_late = |row: &Row| row.behind().any(|lag| lag.caught_up_ms.is_some());
        let has_cause = |row: &Row| row.moves() || !row.damaged.is_empty() || !row.offline.is_empty() || is_late(row);
        self.rows(false).iter().any(|row| !has_cause(row) && row.replicas.iter().all(is_up))
    }

    /// Returns whether the metadata may have changed without the broker that has answered.
    fn is_cut_off(&self) -> bool {
        let lacks_majority = |quorum: &QuorumDescription| {
            let answering = quorum.voters.iter().filter(|voter| self.reached.contains(&voter.broker_id));
            answering.count() * 2 <= quorum.voters.len() && !self.reached.is_empty()
        };
        self.is_quorum_late || self.quorum.as_ref().is_some_and(lacks_majority)
    }

    fn leads(&self, broker: i32) -> usize {
        let partitions = self.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.filter(|partition| partition.leader == Some(broker)).count()
    }

    fn holds(&self, broker: i32) -> usize {
        let partitions = self.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.filter(|partition| partition.replicas.contains(&broker)).count()
    }

    /// Returns the leader of the metadata quorum. A Metadata response may name a broker that only forwards requests.
    fn controller(&self) -> Option<i32> {
        self.quorum.as_ref().map_or(self.cluster.controller_id, |quorum| quorum.leader_id)
    }

    fn state(&self, broker: i32) -> &'static str {
        let fenced = self.fenced.iter().any(|fenced| fenced.id == broker);
        match (fenced, self.reached.contains(&broker)) {
            (true, _) => "fenced",
            (false, false) => "does not answer",
            (false, true) => UP,
        }
    }

    fn metadata(&self, broker: i32) -> &'static str {
        let Some(quorum) = &self.quorum else { return "-" };
        let votes = quorum.voters.iter().any(|voter| voter.broker_id == broker);
        match (self.controller() == Some(broker), votes) {
            (true, _) => "controller",
            (false, true) => "voter",
            (false, false) => "observer",
        }
    }

    fn brokers(&self) -> Vec<&Broker> {
        let mut brokers: Vec<_> = self.cluster.brokers.iter().chain(&self.fenced).collect();
        brokers.shared_sort_by_key(|broker| broker.id);
        brokers.dedup_by_key(|broker| broker.id);
        brokers
    }

    fn print_problems(&self, out: &mut impl Write) -> std::io::Result<()> {
        for (broker, problem) in self.descriptions.problems() {
            let severity = if problem.kind == UNSAFE_SETTING { "error" } else { "warning" };
            writeln!(out, "{severity}: broker {broker}: {}", problem.message)?;
        }
        match self.descriptions.newest().map(|newest| newest.level).zip(self.descriptions.common_level()) {
            Some((level, common)) if level < common => {
                writeln!(out, "the feature level is {level}; `tidemark cluster upgrade` raises it to {common}")
            }
            _ => Ok(()),
        }
    }

    fn print(&self, out: &mut impl Write, all: bool) -> std::io::Result<()> {
        writeln!(out, "cluster {}", self.cluster.cluster_id)?;
        let heads = ["BROKER", "ADDRESS", "RACK", "STATE", "METADATA", "LEADS", "HOLDS"];
        let mut brokers = vec![heads.map(str::to_owned).to_vec()];
        for broker in self.brokers() {
            brokers.push(vec![
                broker.id.to_string(),
                broker.address(),
                broker.rack.clone().unwrap_or_else(|| "-".to_owned()),
                self.state(broker.id).to_owned(),
                self.metadata(broker.id).to_owned(),
                self.leads(broker.id).to_string(),
                self.holds(broker.id).to_string(),
            ]);
        }
        table(out, &brokers)?;
        self.print_problems(out)?;
        if self.controller().is_none() {
            writeln!(out, "no controller: are more than half of the metadata's voters up?")?;
            writeln!(out, "  if their disks are lost: `tidemark cluster recover`, with all brokers stopped")?;
        }
        let rows = self.rows(true);
        let (unhealthy, moving) = (rows.iter().filter(|row| !row.is_healthy()).count(), self.moves.len());
        writeln!(out, "{} partitions, {unhealthy} not well, {moving} being moved", rows.len())?;
        for row in rows.iter().filter(|row| row.is_lost()) {
            let (name, partition, all) = (&row.topic, row.partition, row.replicas.len());
            let damaged = row.damaged.len();
            writeln!(
                out,
                "{name}-{partition}: {damaged} of {all} replicas are down, damaged, or lost what they had acknowledged: too few \
                are left to elect a leader. `tidemark cluster recover` shows what survives"
            )?;
        }
        let shown = self.rows(all);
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
                row.lag_cell(),
                row.move_cell(),
            ]
        }));
        table(out, &cells)?;
        if rows.iter().any(Row::is_stuck) {
            writeln!(
                out,
                "a partition accepts no writes without a leader or with at most half of its replicas in sync; start the missing brokers"
            )?;
            writeln!(out, "  if their disks are lost: `tidemark cluster recover`, with all brokers stopped")?;
        }
        Ok(())
    }

    fn json(&self, out: &mut impl Write, all: bool) -> std::io::Result<()> {
        for broker in self.brokers() {
            let mut line = json!({
                "broker": broker.id,
                "address": broker.address(),
                "rack": broker.rack,
                "state": self.state(broker.id),
                "metadata": self.metadata(broker.id),
                "leads": self.leads(broker.id),
                "holds": self.holds(broker.id),
            });
            let own = self.descriptions.problems().filter(|(id, _)| *id == broker.id);
            let problems: Vec<_> = own.map(|(_, own)| json!({ "kind": own.kind, "message": own.message })).collect();
            if !problems.is_empty() {
                line["problems"] = problems.into();
            }
            writeln!(out, "{line}")?;
        }
        for row in self.rows(all) {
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
}
