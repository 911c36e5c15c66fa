//! Tidemark's own request for the state of one broker. Brokers advertise it in the same way as the requests of
//! [`mirror`](super::mirror).

use kafka_protocol::protocol::Request;

use super::own_message::{exchanges, fields};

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
    /// Partitions of this broker could not be created.
    pub const MISSING_PARTITIONS: &str = "missing-partitions";
}

exchanges! {
    30020 "DescribeBroker": DescribeBrokerRequest => DescribeBrokerResponse;
}

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 1] = [(DescribeBrokerRequest::KEY, 0, 0)];
