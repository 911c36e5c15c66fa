//! Tidemark's own request for the state of one broker. Brokers advertise it in the same way as the requests of
//! [`mirror`](super::mirror).

use kafka_protocol::protocol::Request;

use super::own_message::{exchanges, fields};

/// The setting that keeps new partitions away from a broker (KIP-1066).
pub const CORDONED: &str = "cordoned.log.dirs";
/// The setting that limits the bytes per second that a broker receives for partitions that move to it.
pub const MOVE_RATE: &str = "tidemark.move.throttled.rate";

fields! {
    /// Asks a broker for the releases in its cluster and for its own problems. It needs Describe on the cluster.
    DescribeBrokerRequest {
        /// The id of the broker that the client means to ask.
        broker_id: i32,
    }

    /// The state of one broker.
    DescribeBrokerResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The cluster's level of the feature `tidemark.version`.
        level: i16,
        /// All registered brokers, including stopped ones.
        releases: Vec<BrokerRelease>,
        /// What an operator of the responding broker should know.
        problems: Vec<BrokerProblem>,
        /// Whether the broker gets no new partitions.
        is_cordoned: bool,
        /// What it has written and sent.
        traffic: BrokerTraffic,
        /// The free bytes of its disk that records cannot use.
        reserve_bytes: i64,
        /// The seconds until its disk is full, plus 1. It is 0 if the disk does not fill up.
        disk_full_in: i64 [since 1],
        /// What an operator may want to know, although it is no problem.
        notes: Vec<String> [since 1],
    }

    /// The totals of a broker since its start.
    BrokerTraffic {
        /// The records that it has appended as a leader, without those of internal topics.
        records_in: i64,
        /// Their bytes.
        bytes_in: i64,
        /// The bytes of its responses.
        bytes_out: i64,
    }

    /// The release with which a broker last registered.
    BrokerRelease {
        /// The broker.
        broker_id: i32,
        /// The version, such as `0.1.1`.
        release: String,
        /// The lowest level of `tidemark.version` that the release supports.
        level_min: i16,
        /// The highest such level.
        level_max: i16,
    }

    /// Something that does not work as the operator may expect.
    BrokerProblem {
        /// One of the constants in [`kind`].
        kind: String,
        /// The thing, the cause and the next step.
        message: String,
    }
}

/// The kinds of a [`BrokerProblem`]. Later releases may add more.
pub mod kind {
    /// A setting is not applied, and ignoring it is unsafe. From level 1 on, the broker does not start with it.
    pub const UNSAFE_SETTING: &str = "unsafe-setting";
    /// A setting is unknown, or a value that was set at run time is not applied.
    pub const IGNORED_SETTING: &str = "ignored-setting";
    /// The port for other brokers admits callers without credentials, although clients need them.
    pub const OPEN_PORT: &str = "open-port";
    /// The machine's clock is wrong.
    pub const CLOCK: &str = "clock";
    /// Records arrive with timestamps that are older than their topic's retention.
    pub const EXPIRED_RECORDS: &str = "expired-records";
    /// The disk is nearly full, so the broker rejects records.
    pub const DISK: &str = "disk";
    /// The disk will be full within a week.
    #[doc(hidden)]
    pub const DISK_FILLING: &str = "disk-filling";
    /// The broker uses so much of its memory that it refuses new clients.
    #[doc(hidden)]
    pub const MEMORY: &str = "memory";
    /// Partitions of this broker could not be created.
    pub const MISSING_PARTITIONS: &str = "missing-partitions";
    /// Offsets are damaged, and the broker does not serve them.
    pub const DAMAGE: &str = "damage";
    /// Partitions wait for an absent broker that may have the only copy of acknowledged records.
    pub const RECOVERY: &str = "recovery";
    /// An MQTT client keeps sending a message that cannot be accepted, or cannot get its messages.
    pub const MQTT: &str = "mqtt";
    /// A restore is incomplete, or its pause of retention has not been ended.
    pub const RESTORE: &str = "restore";
    /// A route has stopped or is retrying.
    pub const ROUTE: &str = "route";
    /// An Iceberg table gets no rows, or is falling behind.
    #[doc(hidden)]
    pub const TABLE: &str = "table";
    /// A certificate expires within two weeks, or cannot be reloaded.
    pub const CERTIFICATE: &str = "certificate";
    /// A queue cannot write its dead letters, or is near a limit.
    pub const QUEUE: &str = "queue";
    /// A queue has dead records.
    #[doc(hidden)]
    pub const DEAD_RECORDS: &str = "dead-records";
    /// Commands or their responses cannot be passed on.
    pub const DEVICES: &str = "devices";
    /// A copy does not follow its source.
    pub const MIRROR: &str = "mirror";
    /// An edge is offline or has a problem, or this site is not connected to its core.
    pub const EDGE: &str = "edge";
    /// The cluster has edges, and the broker has no port for them.
    pub const EDGE_PORT: &str = "edge-port";
    /// Records are or may be lost, and no operator has acknowledged that.
    pub const LOSS: &str = "loss";
    /// Tidemark's own state would not survive the loss of one broker, although there are enough brokers.
    pub const FEW_REPLICAS: &str = "few-replicas";
    /// Another cluster takes this broker for one of its members.
    pub const OTHER_CLUSTER: &str = "other-cluster";
    /// Uploads wait, old records cannot be read, or the store needs an operator.
    pub const STORE: &str = "store";
    /// Other background work keeps failing.
    pub const JOB: &str = "job";
    /// A broker has stopped, is frozen, or cannot be reached. The message begins with `broker ID `.
    #[doc(hidden)]
    pub const BROKER_DOWN: &str = "broker-down";
    /// The broker leaves its work to the others.
    #[doc(hidden)]
    pub const IMPAIRED: &str = "impaired";
    /// Two brokers reach each other only through a third.
    #[doc(hidden)]
    pub const LINK: &str = "link";
    /// A sync takes seconds.
    #[doc(hidden)]
    pub const SLOW_DISK: &str = "slow-disk";
    /// The replicas or the vote of an absent broker are being moved, or cannot be.
    #[doc(hidden)]
    pub const REPAIR: &str = "repair";

    /// Whether problems of a kind concern the cluster, so that several brokers may report the same one.
    pub fn is_of_cluster(kind: &str) -> bool {
        [MIRROR, EDGE, LOSS, FEW_REPLICAS, BROKER_DOWN, LINK, REPAIR, crate::broker_files::KIND].contains(&kind)
    }
}

/// Writes the time until a disk is full.
#[doc(hidden)]
pub fn days(seconds: u64) -> String {
    match seconds / 86_400 {
        0 => "less than a day".to_owned(),
        1 => "1 day".to_owned(),
        days => format!("{days} days"),
    }
}

impl BrokerProblem {
    /// Returns a problem of a [`kind`].
    pub fn new(kind: &str, message: impl Into<String>) -> Self {
        Self { kind: kind.to_owned(), message: message.into() }
    }
}

exchanges! {
    30020 "DescribeBroker" up to 1: DescribeBrokerRequest => DescribeBrokerResponse;
}

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 1] = [(DescribeBrokerRequest::KEY, 0, 1)];
