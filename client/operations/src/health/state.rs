//! Asks the brokers.

use std::time::Duration;

use serde_json::{Value, json};
use tidemark_client::{
    Admin,
    admin::{BrokerDescription, LogDir, OngoingMove, QuorumDescription},
    cluster::{Broker, TopicMetadata},
};
use tokio::time::{Instant, sleep, timeout};

use super::{Descriptions, PartitionState};
use crate::{BROKER_TIMEOUT, error::Pending, topic::all_topics};

/// How long a new partition may take to get a leader and report all its replicas as in sync. This exceeds the 5 s in
/// which only its preferred replica may be elected.
const SETTLE_MAX: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// One registered broker.
#[derive(Debug)]
pub struct BrokerState {
    /// Its id, address and rack.
    pub broker: Broker,
    /// Whether the controller takes it for stopped.
    pub is_fenced: bool,
    /// Whether it has responded.
    pub is_reached: bool,
    /// Its part in the metadata quorum: `controller`, `voter`, `observer`, or `-` if that is unknown.
    pub role: &'static str,
    /// The number of partitions that it leads.
    pub leads: usize,
    /// The number of its replicas.
    pub holds: usize,
    /// Their size.
    pub bytes: i64,
    /// The free and the total bytes of its disk.
    pub disk: Option<(i64, i64)>,
}

/// A whole cluster.
pub struct ClusterState {
    /// The cluster's id.
    pub cluster_id: String,
    /// The leader of the metadata quorum.
    pub controller: Option<i32>,
    /// Whether the metadata may have changed without the broker that has answered.
    pub is_cut_off: bool,
    /// Whether the caller lacks Describe on the cluster, so that only the metadata is known.
    pub is_denied: bool,
    /// The brokers, sorted by id.
    pub brokers: Vec<BrokerState>,
    /// The partitions that the caller may describe, sorted by topic and partition.
    pub partitions: Vec<PartitionState>,
    /// The number of further replicas that the brokers hold.
    pub hidden_replicas: usize,
    /// What Tidemark's brokers say about themselves.
    pub descriptions: Descriptions,
}

impl BrokerState {
    /// Returns whether it runs and has responded.
    pub fn is_up(&self) -> bool {
        self.is_reached && !self.is_fenced
    }

    /// Returns `up`, `fenced` or `does not answer`.
    pub fn state(&self) -> &'static str {
        match (self.is_fenced, self.is_reached) {
            (true, _) => "fenced",
            (false, false) => "does not answer",
            (false, true) => "up",
        }
    }

    /// Returns the members that `cluster status --json` documents.
    pub fn to_json(&self) -> Value {
        json!({
            "broker": self.broker.id, "address": self.broker.address(), "rack": self.broker.rack, "state": self.state(),
            "metadata": self.role, "leads": self.leads, "holds": self.holds,
        })
    }
}

impl ClusterState {
    /// Like [`Self::query`], but gives new partitions some time to elect their leaders.
    pub fn settled<'a>(admin: &'a Admin, forwarding: &'a Admin) -> Pending<'a, Self> {
        Box::pin(async move {
            let started = Instant::now();
            loop {
                match Self::query(admin, forwarding).await? {
                    found if found.is_settling() && started.elapsed() < SETTLE_MAX => sleep(POLL_INTERVAL).await,
                    found => return Ok(found),
                }
            }
        })
    }

    /// Asks all brokers. `forwarding` must have its own connections, because a request that waits for a lost controller
    /// holds up all later ones.
    pub fn query<'a>(admin: &'a Admin, forwarding: &'a Admin) -> Pending<'a, Self> {
        Box::pin(async move {
            let (cluster, fenced) = (admin.describe_cluster().await?, admin.fenced_brokers().await?);
            // Brokers and partitions are also shown for a cluster that does not support these two requests.
            let (mut quorum, moves) = tokio::join!(
                timeout(BROKER_TIMEOUT, forwarding.describe_quorum()),
                timeout(BROKER_TIMEOUT, forwarding.list_partition_reassignments())
            );
            let unknown = |broker: &Broker| BrokerState {
                broker: broker.clone(),
                is_fenced: fenced.iter().any(|other| other.id == broker.id),
                is_reached: false,
                role: "-",
                leads: 0,
                holds: 0,
                bytes: 0,
                disk: None,
            };
            let mut state = Self {
                brokers: cluster.brokers.iter().chain(&fenced).map(unknown).collect(),
                cluster_id: cluster.cluster_id,
                controller: cluster.controller_id,
                is_cut_off: quorum.is_err(),
                is_denied: false,
                partitions: Vec::new(),
                hidden_replicas: 0,
                descriptions: Descriptions(Default::default()),
            };
            state.brokers.sort_by_key(|one| one.broker.id);
            state.brokers.dedup_by_key(|one| one.broker.id);
            state.add_partitions(all_topics(admin).await?, moves.ok().and_then(Result::ok).unwrap_or_default());
            for (broker, dirs) in admin.describe_all_log_dirs(BROKER_TIMEOUT).await? {
                match dirs {
                    Ok(dirs) => state.add_replicas(broker, dirs),
                    Err(error)
                        if error.kafka_error().is_some_and(|error| {
                            error.code == tidemark_client::KafkaError::CLUSTER_AUTHORIZATION_FAILED
                        }) =>
                    {
                        // A refusal is an answer, too.
                        state.add_replicas(broker, Vec::new());
                        state.is_denied = true;
                    }
                    Err(_) => {}
                }
            }
            let reached: Vec<_> =
                state.brokers.iter().filter(|one| one.is_reached).map(|one| one.broker.clone()).collect();
            if quorum.is_err() && reached.len() > 1 {
                // These brokers may have elected a new controller meanwhile.
                quorum = timeout(BROKER_TIMEOUT, forwarding.describe_quorum()).await;
            }
            if let Ok(Ok(quorum)) = quorum {
                state.add_quorum(&quorum);
            }
            state.descriptions = Descriptions::query(admin, &reached).await;
            Ok(state)
        })
    }

    fn add_partitions(&mut self, mut topics: Vec<TopicMetadata>, moves: Vec<OngoingMove>) {
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        for TopicMetadata { name, partitions, .. } in topics {
            for one in partitions {
                for broker in &mut self.brokers {
                    broker.leads += usize::from(one.leader == Some(broker.broker.id));
                    broker.holds += usize::from(one.replicas.contains(&broker.broker.id));
                }
                let (lags, damaged, adding, removing, bytes) = Default::default();
                self.partitions.push(PartitionState {
                    topic: name.clone(),
                    partition: one.partition,
                    leader: one.leader,
                    leader_epoch: one.leader_epoch,
                    replicas: one.replicas,
                    isr: one.isr,
                    offline: one.offline_replicas,
                    lags,
                    damaged,
                    adding,
                    removing,
                    bytes,
                });
            }
        }
        for OngoingMove { topic, partition, adding, removing, .. } in moves {
            if let Some(known) = self.partition(&topic, partition) {
                (known.adding, known.removing) = (adding, removing);
            }
        }
    }

    fn partition(&mut self, topic: &str, partition: i32) -> Option<&mut PartitionState> {
        let place = self.partitions.binary_search_by(|one| (&*one.topic, one.partition).cmp(&(topic, partition)));
        self.partitions.get_mut(place.ok()?)
    }

    fn add_replicas(&mut self, id: i32, dirs: Vec<LogDir>) {
        if let Some(broker) = self.brokers.iter_mut().find(|one| one.broker.id == id) {
            broker.is_reached = true;
            broker.disk = dirs.first().and_then(|dir| dir.usable_bytes.zip(dir.total_bytes));
            broker.bytes = dirs.iter().flat_map(|dir| &dir.replicas).map(|replica| replica.size_bytes).sum();
        }
        for replica in dirs.into_iter().flat_map(|dir| dir.replicas) {
            let Some(known) = self.partition(&replica.topic, replica.partition) else {
                self.hidden_replicas += 1;
                continue;
            };
            known.bytes = known.bytes.max(replica.size_bytes);
            if replica.offset_lag.is_none() && known.replicas.contains(&id) {
                known.damaged.push(id);
                // The metadata still names the last leader.
                known.leader.take_if(|leader| *leader == id);
            }
            if !replica.followers.is_empty() {
                known.lags = replica.followers;
            }
        }
    }

    pub(super) fn add_quorum(&mut self, quorum: &QuorumDescription) {
        // A Metadata response may name a broker that only forwards requests.
        self.controller = quorum.leader_id;
        let mut silent = 0;
        for one in &mut self.brokers {
            let votes = quorum.voters.iter().any(|voter| voter.broker_id == one.broker.id);
            silent += usize::from(votes && !one.is_reached);
            one.role = match (self.controller == Some(one.broker.id), votes) {
                (true, _) => "controller",
                (false, true) => "voter",
                (false, false) => "observer",
            };
        }
        self.is_cut_off = silent * 2 >= quorum.voters.len() && self.brokers.iter().any(|one| one.is_reached);
    }

    /// Returns whether a partition is unhealthy without a known cause, which usually means that it was just created.
    fn is_settling(&self) -> bool {
        let is_up = |id: &i32| self.broker(*id).is_some_and(BrokerState::is_up) && !self.descriptions.is_impaired(*id);
        let is_late = |one: &PartitionState| one.behind().any(|lag| lag.caught_up_ms.is_some());
        let has_cause =
            |one: &PartitionState| one.moves() || !one.damaged.is_empty() || !one.offline.is_empty() || is_late(one);
        self.partitions.iter().any(|one| !one.is_healthy() && !has_cause(one) && one.replicas.iter().all(is_up))
    }

    /// Looks up a broker.
    pub fn broker(&self, id: i32) -> Option<&BrokerState> {
        self.brokers.iter().find(|one| one.broker.id == id)
    }

    /// Returns what a broker says about itself.
    pub fn description(&self, id: i32) -> Option<&BrokerDescription> {
        self.descriptions.0.get(&id)?.as_ref().ok()
    }

    /// Returns whether a running broker gets no new partitions.
    pub fn is_drained(&self, id: i32) -> bool {
        self.description(id).is_some_and(|own| own.is_cordoned)
    }
}
