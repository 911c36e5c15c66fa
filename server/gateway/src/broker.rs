//! What a gateway needs from the broker in its process.

use std::{
    net::IpAddr,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::BoxFuture;
use tidemark_client::{
    Client, ClientConfig, Traffic,
    wire::{
        Secret,
        health::{HealthSource, Loss},
        queue_admin::QueueReceiver,
        tenancy::Tenancy,
    },
};
use tidemark_jobs::Runner;
use tokio::{sync::watch, task::JoinHandle, time::Instant};
use uuid::Uuid;

/// A caller as ACLs and quotas see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Actor {
    /// The principal, such as `User:alice`.
    pub principal: Arc<str>,
    /// The caller's address.
    pub address: IpAddr,
}

impl Actor {
    /// Returns the principal without its type.
    pub fn user(&self) -> &str {
        self.principal.split_once(':').map_or(&self.principal, |(_, name)| name)
    }
}

/// An operation on a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permission<'a> {
    /// Read on a topic.
    Read(&'a str),
    /// Write on a topic.
    Write(&'a str),
    /// Alter on a topic.
    Alter(&'a str),
    /// Read on a group.
    ReadGroup(&'a str),
    /// Alter on the cluster.
    AlterCluster,
}

/// A topic in the broker's metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicView {
    /// The id.
    pub id: Uuid,
    /// The number of partitions.
    pub partitions: i32,
    /// Whether this broker leads the first partition. Work that one broker must do goes by this.
    pub is_led_here: bool,
}

/// What the settings say about topics that are created by their first record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AutoCreation {
    /// There are none.
    Off,
    /// They get `default.replication.factor`, which the operator has set.
    WithDefaultReplicas,
    /// The gateway chooses their replicas.
    On,
}

/// The result of [`LocalBroker::reach_edge`].
#[derive(Debug)]
pub enum Reached {
    /// A client of the edge's brokers.
    Brokers(Client),
    /// The edge's release does not allow it.
    TooOld,
    /// The link is down.
    Offline,
}

/// How long a topic keeps a new record.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keeping {
    /// For an hour at least.
    Lasting,
    /// Its retention may delete it sooner, or it does not exist.
    Brief,
    /// It is only in memory.
    Volatile,
}

/// Adds a number to a counter or a gauge.
pub type Metric = Box<dyn Fn(i64) + Send + Sync>;

/// The broker in this process. No method blocks.
pub trait LocalBroker: Send + Sync {
    /// Returns the settings of a client that acts for a caller, or else for the broker.
    fn client_config(&self, actor: Option<&Actor>) -> ClientConfig;
    /// Starts a task. A panic ends the process if the task is vital, and otherwise only the task.
    fn spawn(&self, is_vital: bool, task: BoxFuture<'static, ()>) -> JoinHandle<()>;
    /// Registers a counter if the name ends in `_total`, and otherwise a gauge.
    fn metric(&self, name: &'static str, help: &'static str) -> Metric;
    /// Returns the broker's id.
    fn id(&self) -> i32;
    /// Whether no other broker can join before this one restarts.
    fn is_alone(&self) -> bool;
    /// Whether a broker is registered, not fenced, and in service.
    fn is_up(&self, broker: i32) -> bool;
    /// Returns the number of brokers, including voters that have not registered yet.
    fn cluster_size(&self) -> usize;
    /// Returns whether a caller's first message creates its topic.
    fn auto_creation(&self) -> AutoCreation;
    /// Whether the cluster's feature level allows the records of MQTT and of devices.
    fn is_upgraded(&self) -> bool;
    /// Whether that level also allows AMQP and STOMP.
    fn has_messaging(&self) -> bool {
        true
    }
    /// Whether that level also allows stored queues and addresses.
    #[doc(hidden)]
    fn has_stored_queues(&self) -> bool {
        false
    }
    /// Returns a value that is set on a topic itself.
    #[doc(hidden)]
    fn topic_setting(&self, _topic: &str, _key: &str) -> Option<String> {
        None
    }
    /// Whether a topic has a setting of its own besides those of its address.
    #[doc(hidden)]
    fn has_chosen_settings(&self, _topic: &str) -> bool {
        false
    }
    /// Lists the topics on which a key is set.
    #[doc(hidden)]
    fn topics_with(&self, _key: &str) -> Vec<(String, TopicView)> {
        Vec::new()
    }
    /// Whether a name differs from that of another topic only by dots and underscores, so that no topic can get it.
    #[doc(hidden)]
    fn collides(&self, _topic: &str) -> bool {
        false
    }
    /// Returns a value that is set on a group itself.
    #[doc(hidden)]
    fn group_setting(&self, _group: &str, _key: &str) -> Option<String> {
        None
    }
    /// Lists the queues that are stored for a topic.
    #[doc(hidden)]
    fn queues_of(&self, _topic: &str) -> Vec<String> {
        Vec::new()
    }
    #[doc(hidden)]
    fn is_queue_of(&self, _group: &str, _topic: &str) -> bool {
        false
    }
    /// Shows a receiver to operators until the result is dropped.
    #[doc(hidden)]
    fn list_receiver(&self, _receiver: QueueReceiver) -> Box<dyn Send + Sync> {
        Box::new(())
    }
    /// Returns a number that changes when a partition of a topic gets a leader.
    fn leader_epochs(&self, _topic: &str) -> i64 {
        0
    }
    /// Returns how often a queue delivers a record.
    fn attempts_max(&self, _group: &str) -> i32 {
        5
    }
    /// Returns how long a topic keeps its records, unless it has no such limit.
    fn retention_ms(&self, _topic: &str) -> Option<i64> {
        None
    }
    #[doc(hidden)]
    fn keeping(&self, _topic: &str) -> Keeping {
        Keeping::Lasting
    }
    /// Returns `max.message.bytes` of a topic that exists.
    #[doc(hidden)]
    fn batch_bytes_max(&self, _topic: &str) -> Option<usize> {
        None
    }
    /// Whether the disk refuses records, or takes over a second for a sync.
    #[doc(hidden)]
    fn has_bad_disk(&self) -> bool {
        false
    }
    /// Whether the disk has too little space even for the files of an empty partition.
    #[doc(hidden)]
    fn has_no_space(&self) -> bool {
        false
    }
    /// Whether the kernel has blocked a write of a single broker for a while, so that its logs cannot be read either.
    #[doc(hidden)]
    fn has_hanging_write(&self) -> bool {
        false
    }
    /// Whether the disk has been full for a while, and this broker would refuse such a record.
    #[doc(hidden)]
    fn lacks_space_for(&self, _partition: crate::PartitionId, _bytes: usize) -> bool {
        false
    }
    /// Whether a topic is a mirrored copy, which takes no other records.
    fn is_read_only(&self, _topic: &str) -> bool {
        false
    }
    /// Returns the ids of the other brokers that are up.
    fn peers(&self) -> Vec<i32> {
        Vec::new()
    }
    /// Opens a stream for unstored messages to another broker.
    fn connect_router(&self, _broker: i32) -> BoxFuture<'static, Option<Box<dyn crate::ByteStream>>> {
        Box::pin(async { None })
    }
    /// Subscribes to the changes of the metadata.
    fn changes(&self) -> watch::Receiver<i64>;
    /// Looks up a topic.
    fn topic(&self, name: &str) -> Option<TopicView>;
    /// Lists the topics whose names have a prefix.
    fn topics_under(&self, prefix: &str) -> Vec<(String, TopicView)>;
    /// Returns the name of the copy that an edge's topic feeds. An operator may have given it a new one.
    fn copy_from_edge(&self, edge: &str, topic: &str) -> String {
        format!("{edge}.{topic}")
    }

    /// Returns the offset up to which a partition was restored from a backup, or 0.
    fn restored_end(&self, _topic: &str, _partition: i32) -> i64 {
        0
    }

    /// Whether a backup is being restored, so that topics and groups are incomplete.
    fn is_restoring(&self) -> bool {
        false
    }

    /// Reports a loss until an operator acknowledges it.
    fn report_loss(&self, _loss: Loss) {}

    /// Like [`Self::report_loss`], for records that no earlier loss with this id has counted. The broker chooses the version.
    #[doc(hidden)]
    fn report_more_lost(&self, loss: Loss) {
        self.report_loss(loss);
    }

    /// Resolves when the reported losses survive a crash. A reader waits for that before it stores a position behind them.
    #[doc(hidden)]
    fn await_recorded_losses(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Reports the problems of a part until it is dropped.
    fn add_health_source(&self, _source: Weak<dyn HealthSource>) {}

    /// Returns the runner of background work. Nobody reads the reports of the default one.
    #[doc(hidden)]
    fn jobs(&self) -> Runner {
        Runner::default()
    }

    /// Whether this broker has failed or been frozen since `begun` or just before, so that its clients may have gone to others.
    #[doc(hidden)]
    fn may_be_given_up_since(&self, _begun: Instant) -> bool {
        false
    }

    /// Runs an operator's change, and drops it if other brokers take this one's clients. `left` resolves when the client has left.
    #[doc(hidden)]
    fn unless_given_up<'a>(&'a self, _left: BoxFuture<'a, ()>, change: BoxFuture<'a, ()>) -> BoxFuture<'a, ()> {
        change
    }

    /// Whether a broker belongs to the cluster, even if it is down.
    fn is_registered(&self, broker: i32) -> bool {
        self.is_up(broker)
    }

    /// Whether the metadata has a password for this user.
    fn has_user(&self, _user: &str) -> bool {
        false
    }

    /// Begins to follow a login. Call it before the credential is checked.
    #[doc(hidden)]
    fn watch_login(&self) -> crate::LoginWatch {
        Box::new(|_| None)
    }

    /// Whether the cluster's level allows all that tenants and sites can own.
    #[doc(hidden)]
    fn has_ownership(&self) -> bool {
        false
    }

    /// Returns the tenant from whose part of the broker's pools a user takes.
    #[doc(hidden)]
    fn tenant_of(&self, _user: &str) -> Option<Arc<str>> {
        None
    }

    /// Returns a tenant as the metadata has it.
    #[doc(hidden)]
    fn tenancy(&self, _tenant: &str) -> Option<Tenancy> {
        None
    }

    #[doc(hidden)]
    fn members_of(&self, _tenant: &str) -> Vec<String> {
        Vec::new()
    }

    /// Returns the most partitions of a tenant, and its most bytes on one broker.
    #[doc(hidden)]
    fn limits_of_tenant(&self, _tenant: &str) -> Option<(i32, i64)> {
        None
    }

    /// Returns a user's own quotas for writing and for reading.
    #[doc(hidden)]
    fn byte_rates(&self, _user: &str) -> [Option<f64>; 2] {
        [None; 2]
    }

    #[doc(hidden)]
    fn groups_with_settings(&self) -> Vec<String> {
        Vec::new()
    }

    #[doc(hidden)]
    fn group_setting_keys(&self, _group: &str) -> Vec<String> {
        Vec::new()
    }

    /// Returns when the core has last noticed that a new machine has replaced an edge.
    #[doc(hidden)]
    fn replaced_ms(&self, _edge: &str) -> Option<i64> {
        None
    }

    /// Whether the broker has an authorizer. Without one, everybody has every permission.
    fn has_acls(&self) -> bool;
    /// Checks a permission.
    fn may(&self, actor: &Actor, permission: Permission<'_>) -> bool;
    #[doc(hidden)]
    fn may_describe_cluster(&self, actor: &Actor) -> bool {
        self.may(actor, Permission::AlterCluster)
    }
    /// Checks a permission, and writes a denial to the audit log.
    fn authorize(&self, actor: &Actor, permission: Permission<'_>) -> bool;
    /// Decides Read or Write by the ACLs on MQTT filters, or returns `None` if none applies. `applies` gets each filter,
    /// and whether its ACL allows.
    fn by_filters(
        &self,
        _actor: &Actor,
        _permission: Permission<'_>,
        _applies: &dyn Fn(&str, bool) -> bool,
    ) -> Option<bool> {
        None
    }
    /// Returns the principal and the host of each ACL on a topic. The address is unspecified for any host.
    fn actors_on(&self, _topic: &str) -> Vec<Actor> {
        Vec::new()
    }
    /// Whether this edge lets its core copy a topic.
    fn goes_to_core(&self, _topic: &str) -> bool {
        false
    }
    /// Whether a topic is the copy of one that the core has for this edge.
    fn comes_from_core(&self, _topic: &str) -> bool {
        false
    }
    /// Connects to the brokers of an edge, which need not expose its log. `own` is a client of this cluster.
    fn reach_edge(&self, _own: Client, _edge: String) -> BoxFuture<'static, Reached> {
        Box::pin(async { Reached::Offline })
    }
    /// Writes a change to the audit log.
    fn audit(&self, actor: &Actor, event: &'static str, subject: &str);
    /// Writes a failed login to the audit log.
    fn audit_login(&self, user: &str, address: IpAddr, mechanism: &str, reason: &str);
    /// Runs a computation on a thread of its own, or drops it if no thread can be started.
    fn compute(&self, work: Box<dyn FnOnce() + Send>);
    /// Returns the secret under which the cluster seals keys, once it has one.
    fn secret(&self) -> Option<Secret>;
    /// Whether the machine's clock is known to be behind. The broker then counts on from its last run.
    fn is_clock_behind(&self) -> bool;
    /// Whether an edge with this name was invited.
    fn has_edge(&self, name: &str) -> bool;
    /// Asks the core of this edge for its time, and for the secret under which it seals keys for the edge.
    fn ask_core(&self) -> BoxFuture<'static, Option<(i64, Secret)>>;
    /// Whether any quota applies to a caller.
    fn has_quotas(&self, _actor: &Actor, _client_id: &str) -> bool {
        true
    }
    /// Charges bytes to a caller's quota, and returns how long the caller must pause.
    fn charge(&self, actor: &Actor, client_id: &str, traffic: Traffic, bytes: usize) -> Duration;
}
