//! Everything that the link needs from its broker and its machine.

use std::{collections::BTreeMap, io, net::IpAddr, sync::Arc};

use futures_util::{future::BoxFuture, stream::BoxStream};
use serde::{Deserialize, Serialize};
use tidemark_client::{
    ClientConfig, Stream,
    wire::{Secret, edge::ServiceRights, health::Loss},
};
use tidemark_jobs::Runner;
use tidemark_mirror::CommandLedger;
use tokio::sync::watch;

use crate::settings::Applier;

/// A connection. One that is dropped before its shutdown counts as broken.
pub type Wire = Box<dyn Stream>;
/// The connections that a port accepts, each with the address of its peer.
pub type Incoming = BoxStream<'static, (Wire, IpAddr)>;

/// What an edge may do with each service, now and after each change.
pub type RightsOfEdge = BoxStream<'static, BTreeMap<String, ServiceRights>>;

/// Who asks for something.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    /// A principal such as `User:alice` or `Edge:plant-7`.
    pub principal: String,
    /// The address from which it has connected.
    pub address: IpAddr,
}

/// What an edge may store in the core. In a change, 0 keeps a limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Limits {
    /// The most partitions.
    pub partitions: i32,
    /// The most bytes on one broker.
    pub disk_bytes: i64,
}

/// The cluster of the broker.
#[derive(Debug, Clone)]
pub struct ClusterView {
    /// The cluster id.
    pub id: String,
    /// All registered brokers, in the order of their ids.
    pub brokers: Vec<BrokerView>,
}

/// A registered broker.
#[derive(Debug, Clone)]
pub struct BrokerView {
    /// Its id.
    pub id: i32,
    /// The address under which [`Host::connect_broker`] reaches it.
    pub address: String,
    /// Whether it is not fenced.
    pub is_up: bool,
}

/// A topic of the cluster.
#[derive(Debug, Clone)]
pub struct TopicView {
    /// The leader of partition 0 and its epoch.
    pub leader: Option<(i32, i32)>,
    /// For a copy: the id of the source cluster, and the name of the source topic.
    pub source: Option<(String, String)>,
}

/// A broker.
pub trait Host: Send + Sync {
    /// Returns the settings of a client that reaches the cluster with the broker's own principal.
    fn client_config(&self) -> ClientConfig;

    /// Opens a Kafka connection for `caller` to the broker with this address, or to this broker for an empty one. Any
    /// other address is refused. If `ports` is not empty, responses name these ids, hosts and ports as the brokers.
    fn connect_broker(
        &self,
        address: &str,
        caller: &Caller,
        ports: Vec<(i32, String, u16)>,
    ) -> BoxFuture<'static, io::Result<Wire>>;

    /// Opens a connection to the link of another broker of the cluster.
    fn connect_peer(&self, broker: i32) -> BoxFuture<'static, io::Result<Wire>>;

    /// Opens a TCP connection.
    fn dial(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Wire>>;

    /// Subscribes to the changes of the metadata, from which the next six functions answer.
    fn changes(&self) -> watch::Receiver<i64>;

    /// Describes the cluster.
    fn cluster(&self) -> ClusterView;

    /// Describes a topic.
    fn topic(&self, name: &str) -> Option<TopicView>;

    /// Lists the topics whose names begin with `prefix`.
    fn topic_names(&self, prefix: &str) -> Vec<String>;

    /// Returns a number that changes with the ids, partitions, leaders, settings and mirror states of these topics. It
    /// is 0 if there is none.
    fn fingerprint(&self, prefix: &str) -> u64;

    /// Returns the limits of an edge.
    fn limits(&self, edge: &str) -> Option<Limits>;

    /// Returns the secret that only the brokers of the cluster have.
    fn secret(&self) -> Option<Secret>;

    /// Returns the free bytes on the broker's disk.
    fn free_bytes(&self) -> Option<u64>;

    /// Returns the whole days until that disk is full, if it fills up.
    #[doc(hidden)]
    fn disk_full_in_days(&self) -> Option<u64> {
        None
    }

    /// Returns the machine's time in milliseconds since 1970, even if it is known to be wrong.
    fn machine_ms(&self) -> i64;

    /// Writes an event to the audit log.
    fn audit(&self, caller: &Caller, event: &'static str, subject: &str);

    /// Writes a refused edge to the audit log.
    fn audit_refusal(&self, address: IpAddr, reason: &str);

    /// Returns the runner of background work. Nobody reads the reports of the default one.
    #[doc(hidden)]
    fn jobs(&self) -> Runner {
        Runner::default()
    }

    /// Returns what `cluster status --check` finds in this cluster, without the link's own problems and without losses.
    fn check(&self) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async { Vec::new() })
    }

    /// Returns the losses that nobody has acknowledged.
    fn open_losses(&self) -> Vec<Loss> {
        Vec::new()
    }

    /// Returns the recorded losses of an edge that nobody has acknowledged.
    fn open_losses_of(&self, _edge: &str) -> Vec<Loss> {
        Vec::new()
    }

    /// Returns a number that changes whenever a loss of an edge is acknowledged, or `None` if the cluster records no losses.
    fn acknowledgements(&self, _edge: &str) -> Option<u64> {
        None
    }

    /// Returns how long groups and queues may wait to learn whether this machine has old data. It is zero if none waits.
    fn start_wait(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }

    /// Lets the groups and queues go on that have waited since the start for the work that the core knows to be finished.
    fn release_work(&self) {}

    /// Whether the settings let copies continue when their sources begin again.
    fn continues_copies(&self) -> bool {
        true
    }

    /// Runs an operator's change, and drops it if other brokers take this one's clients. `left` resolves when the client has left.
    #[doc(hidden)]
    fn unless_given_up<'a>(&'a self, _left: BoxFuture<'a, ()>, change: BoxFuture<'a, ()>) -> BoxFuture<'a, ()> {
        change
    }

    /// Whether the settings let the mirrors compress what they send.
    fn compresses(&self) -> bool {
        true
    }

    /// Returns the value that is set for a topic, or else for the broker.
    fn setting(&self, _topic: Option<&str>, _key: &str) -> Option<String> {
        None
    }

    /// Returns what applies the core's settings, if the site is managed.
    fn applier(&self) -> Option<Arc<dyn Applier>> {
        None
    }

    /// Returns the same for a site whose token says that it is managed, unless its operator has turned that off.
    #[doc(hidden)]
    fn applier_unless_declined(&self) -> Option<Arc<dyn Applier>> {
        None
    }

    /// Whether the cluster's level allows the rows about rollouts, versions, secrets and certificates.
    #[doc(hidden)]
    fn has_ownership(&self) -> bool {
        false
    }

    /// Whether the broker's ports use a certificate from the core.
    #[doc(hidden)]
    fn wants_certificate(&self) -> bool {
        false
    }

    /// Gives those ports a key with its certificates, as PEM.
    #[doc(hidden)]
    fn install_certificate(&self, _pem: &str) -> Result<(), String> {
        Ok(())
    }

    /// Opens a stream on which the site runs a query with the permissions of `caller`.
    ///
    /// # Errors
    /// The site runs too many queries, or none at all.
    fn open_query(&self, _caller: &Caller) -> io::Result<Wire> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Resolves when this site has a use for a stream of unstored messages to its core.
    fn until_messages_wanted(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }

    /// Serves such a stream until it ends. It leads to an edge if there are rights, and otherwise to the core.
    fn carry_messages(&self, _wire: Wire, _rights: Option<RightsOfEdge>) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Returns what knows the finished commands of this site's devices.
    fn commands(&self) -> Option<Arc<dyn CommandLedger>> {
        None
    }

    /// Returns the ids of the tenants that this site has not got from its core.
    #[doc(hidden)]
    fn own_tenants(&self) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async { Vec::new() })
    }

    /// Keeps the records of an edge's own tenants from this site's tenants with the same ids.
    #[doc(hidden)]
    fn meet_tenants<'a>(&'a self, _edge: &'a str, _ids: &'a [String]) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    /// Whether the cluster was restored from a backup, and the operator has not confirmed that yet.
    fn has_unconfirmed_restore(&self) -> bool {
        false
    }

    /// Returns a number that is new after each restore of a topic, and 0 before the first.
    fn restore_of(&self, _topic: &str) -> i32 {
        0
    }
}

/// Splits `HOST:PORT`, and removes the brackets of an IPv6 address.
pub(crate) fn host_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let is_host = (1..=253).contains(&host.len())
        && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_:%".contains(&byte));
    Some((host, port.parse().ok()?)).filter(|(_, port)| is_host && *port > 0)
}
