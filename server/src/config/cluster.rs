//! Reads the list of voters and the address of the port for other brokers.

use std::{net::SocketAddr, time::Duration};

use super::{address::plain_host_port, error::ConfigError, security::controller_address, settings::Settings};
use crate::transport::PeerTls;

/// A loaded member takes up to 1 MB, and all together may take an eighth of the memory.
const MEMORY_PER_LOADED_MEMBER: u64 = 8 << 20;

/// With a shorter lease, a slow sync would cause an election.
const LEASE_MS_MIN: i64 = 1000;
/// The key of the port for other brokers.
const RAFT_LISTENER: &str = "tidemark.raft.listener";
const RAFT_ADVERTISED: &str = "tidemark.raft.advertised";
const VOTERS: &str = "controller.quorum.voters";
/// An even number of voters tolerates no more failures than the next smaller odd number.
const QUORUM_SIZES: [usize; 3] = [1, 3, 5];

/// One voter of the metadata quorum.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Voter {
    /// The voter's broker id.
    pub id: i32,
    /// The host of its port for brokers.
    pub host: String,
    /// That port.
    pub port: u16,
}

/// The settings that make a broker part of a cluster.
#[derive(Debug, Clone)]
pub struct ClusterConfig {
    /// Where other brokers connect.
    pub raft_listener: SocketAddr,
    /// The address that other brokers connect to, if it differs from the listener.
    pub raft_advertised: Option<(String, u16)>,
    /// The voters of a new cluster; in an existing cluster, the brokers to contact first. Empty for a single broker.
    pub voters: Vec<Voter>,
    /// Mutual TLS between brokers, if it is enabled.
    pub tls: Option<PeerTls>,
    /// `cluster.id`.
    pub wanted_id: Option<String>,
    /// `broker.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: i64,
    /// `tidemark.raft.loaded.max`.
    pub loaded_members_max: usize,
    /// The length of a Raft leader's lease, from which the other timeouts follow.
    pub lease_ms: u64,
    /// `tidemark.recovery.wait.ms`.
    pub recovery_wait: Option<Duration>,
    /// Whether `replica.selector.class` sends clients to followers.
    #[doc(hidden)]
    pub followers_serve_reads: bool,
}

impl ClusterConfig {
    /// Whether a broker is among the voters of the list.
    pub fn names(&self, broker_id: i32) -> bool {
        self.voters.iter().any(|voter| voter.id == broker_id)
    }

    /// Returns the time within which a running broker responds.
    pub(crate) fn lease(&self) -> Duration {
        Duration::from_millis(self.lease_ms)
    }

    /// Returns `None` for a single broker without a port for other brokers.
    pub(super) fn resolve(
        settings: &Settings<'_>,
        node_id: i32,
        plaintext: bool,
        tls: Option<PeerTls>,
    ) -> Result<Option<Self>, ConfigError> {
        let plaintext = settings.value("tidemark.allow.plaintext.listeners")? || plaintext;
        let voters = settings.first(&[VOTERS]).map(voters).transpose()?.unwrap_or_default();
        let own = voters.iter().find(|voter| voter.id == node_id);
        let configured = settings.first(&[RAFT_LISTENER]).map(str::to_owned);
        // Kafka's sample file for one node has a controller listener, which is ignored without voters.
        let controllers = controller_address(settings).filter(|_| !voters.is_empty());
        let own_address = own.map(|voter| format!("{}:{}", voter.host, voter.port));
        let Some(address) = configured.or(controllers).or_else(|| own_address.clone()) else {
            return match voters.is_empty() {
                true => Ok(None),
                false => Err(ConfigError::value(
                    VOTERS,
                    format!(
                        "{VOTERS} does not name broker {node_id}, so set the address at which other brokers reach it: --raft HOST:PORT"
                    ),
                )),
            };
        };
        let raft_listener =
            settings.address(RAFT_LISTENER, &address, plaintext || tls.as_ref().is_some_and(|tls| tls.is_required))?;
        let raft_advertised = match settings.first(&[RAFT_ADVERTISED]) {
            Some(text) => Some(plain_host_port(RAFT_ADVERTISED, text)?),
            None => own.map(|voter| (voter.host.clone(), voter.port)),
        };
        let heartbeat_interval_ms = settings.value("broker.heartbeat.interval.ms")?;
        let loaded_members_max = match settings.value::<i64>("tidemark.raft.loaded.max")? {
            ..0 => (settings.memory()?.0 / MEMORY_PER_LOADED_MEMBER) as usize,
            limit => limit as usize,
        };
        let wanted_id = super::config::cluster_id(settings)?;
        let election_ms = settings.value::<i64>("controller.quorum.election.timeout.ms")?;
        let lease_ms = election_ms.max(settings.value::<i64>("controller.quorum.fetch.timeout.ms")? / 2);
        Ok(Some(Self {
            wanted_id,
            lease_ms: lease_ms.max(LEASE_MS_MIN).unsigned_abs(),
            recovery_wait: u64::try_from(settings.value::<i64>("tidemark.recovery.wait.ms")?)
                .ok()
                .map(Duration::from_millis),
            raft_listener,
            raft_advertised,
            voters,
            tls,
            heartbeat_interval_ms,
            followers_serve_reads: settings.rack_aware()?,
            loaded_members_max,
        }))
    }
}

/// Parses `1@host:port,2@host:port,…` and sorts the voters by id.
fn voters(text: &str) -> Result<Vec<Voter>, ConfigError> {
    let mut voters = Vec::new();
    for one in text.split(',').map(str::trim).filter(|one| !one.is_empty()) {
        let bad = |why: &str| ConfigError::value(VOTERS, format!("{VOTERS}: `{one}` {why}"));
        let (id, address) = one.split_once('@').ok_or_else(|| bad("does not have the form ID@HOST:PORT"))?;
        let id: i32 = id.parse().ok().filter(|id| *id >= 0).ok_or_else(|| bad("needs an id of 0 or more"))?;
        let (host, port) = plain_host_port(VOTERS, address)?;
        if port == 0 {
            return Err(bad("has port 0, to which other brokers cannot connect"));
        }
        voters.push(Voter { id, host, port });
    }
    voters.sort();
    if voters.windows(2).any(|pair| pair[0].id == pair[1].id) {
        return Err(ConfigError::value(VOTERS, format!("{VOTERS}={text} names one id twice")));
    }
    if !voters.is_empty() && !QUORUM_SIZES.contains(&voters.len()) {
        let count = voters.len();
        return Err(ConfigError::value(VOTERS, format!("{VOTERS} names {count} voters; a quorum has 1, 3 or 5")));
    }
    Ok(voters)
}

#[cfg(test)]
mod tests {
    use super::{super::Config, *};

    fn cluster(properties: &[(&str, &str)]) -> Result<Option<ClusterConfig>, ConfigError> {
        let properties = properties.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Config::resolve(&properties).map(|config| config.cluster)
    }

    #[test]
    fn a_broker_without_voters_runs_standalone() {
        assert!(cluster(&[]).unwrap().is_none());
        let shipped = "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093";
        assert!(cluster(&[("listeners", shipped)]).unwrap().is_none());
    }

    #[test]
    fn voters_use_kafkas_syntax_and_the_own_entry_sets_the_port() {
        let three = "3@localhost:9103, 1@127.0.0.1:9101,2@localhost:9102";
        let found = cluster(&[("controller.quorum.voters", three), ("node.id", "1")]).unwrap().unwrap();
        assert_eq!(found.voters.iter().map(|voter| voter.id).collect::<Vec<_>>(), [1, 2, 3]);
        assert_eq!(found.raft_listener.to_string(), "127.0.0.1:9101");
        assert_eq!(found.raft_advertised, Some(("127.0.0.1".to_owned(), 9101)));
        let configured = cluster(&[
            ("controller.quorum.voters", three),
            ("node.id", "4"),
            ("tidemark.raft.listener", "127.0.0.1:0"),
        ]);
        assert_eq!(configured.unwrap().unwrap().raft_advertised, None);
        let listed = cluster(&[
            ("controller.quorum.voters", three),
            ("node.id", "7"),
            ("listeners", "PLAINTEXT://localhost:9092,CONTROLLER://127.0.0.1:9107"),
        ]);
        assert_eq!(listed.unwrap().unwrap().raft_listener.port(), 9107);
    }

    #[test]
    fn an_invalid_quorum_is_rejected_with_the_key() {
        for (text, named) in [
            ("1@a:1,2@b:2", "2 voters"),
            ("1@a:1,1@b:2,3@c:3", "twice"),
            ("a:1", "a:1"),
            ("-1@a:1", "-1@a:1"),
            ("1@a:0", "port 0"),
            ("2@127.0.0.1:1", "--raft"),
        ] {
            let refused = cluster(&[("controller.quorum.voters", text), ("node.id", "1")]).unwrap_err().to_string();
            assert!(refused.contains(named), "{text}: {refused}");
        }
        let open = cluster(&[("controller.quorum.voters", "1@0.0.0.0:1"), ("node.id", "1")]);
        assert!(matches!(open, Err(ConfigError::Plaintext { .. })));
    }
}
