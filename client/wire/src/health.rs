//! How the parts of a broker report their health, and Tidemark's requests that record or accept losses.
//!
//! A problem lasts as long as its part reports it. A loss is stored in the metadata, and counts as a problem until an
//! operator acknowledges it.

use kafka_protocol::protocol::Request;
use ring::digest::{SHA256, digest};

use super::{
    broker::BrokerProblem,
    own_message::{exchanges, fields},
};
use crate::queue::RedriveRecordsRequest;

/// Something that moves records. The check, the console, the metrics and the reports of an edge all show what it
/// returns. Neither method may wait.
pub trait HealthSource: Send + Sync {
    /// Returns what does not work at the moment.
    fn problems(&self) -> Vec<BrokerProblem>;

    /// Returns the losses that it knows of, whether or not they are acknowledged.
    fn losses(&self) -> Vec<Loss> {
        Vec::new()
    }
}

/// Changes nothing, and returns the losses that are not acknowledged. It needs only Describe on the cluster.
pub const LIST: i8 = 0;
/// Stores the losses that are new, or have another version.
pub const RECORD: i8 = 1;
/// Acknowledges the losses that still have the given versions.
pub const ACKNOWLEDGE: i8 = 2;
/// The most losses in one request.
pub const LOSSES_MAX: usize = 256;

fields! {
    /// Records that are or may be lost, or work whose result is unknown.
    Loss {
        /// The edge that it concerns, or nothing for this cluster. The edge of a regional site is `SITE/EDGE`.
        site: String,
        /// Names it within its site.
        id: String,
        /// Changes when more is lost, which withdraws an acknowledgement.
        version: i64,
        /// The number of offsets that are known to be lost.
        records: i64,
        /// When the controller stored it, in milliseconds since 1970.
        at_ms: i64,
        /// What has happened.
        message: String,
        /// Whether an operator has seen it.
        is_acknowledged: bool,
    }
    /// Lets one broker's replicas continue without the absent brokers that they wait for. It needs Alter on the cluster.
    ReleasePartitionsRequest {
        /// The topic, or `None` for all.
        topic: Option<String>,
        /// The partition, or -1 for all.
        partition: i32,
        /// Changes nothing, and needs only Describe on the cluster.
        only_lists: bool,
    }
    /// Asks which dead letters a redrive would find without their originals. It needs the same permissions.
    FindLostOriginalsRequest {
        /// The redrive, which is not carried out.
        redrive: RedriveRecordsRequest,
    }

    /// The response to FindLostOriginals.
    FindLostOriginalsResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
        /// The numbers of the letters.
        numbers: Vec<i64>,
    }

    /// The response to ReleasePartitions.
    ReleasePartitionsResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The partitions that were waiting.
        partitions: Vec<WaitingPartition>,
    }
    /// A partition whose last acknowledged records may exist only on an absent broker.
    WaitingPartition {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The brokers that it waits for.
        absent_brokers: Vec<i32>,
    }
    /// Lists or changes losses. It needs Alter on the cluster.
    AlterLossesRequest {
        /// [`LIST`], [`RECORD`] or [`ACKNOWLEDGE`].
        action: i8,
        /// The losses to change.
        losses: Vec<Loss>,
    }
    /// The response to AlterLosses.
    AlterLossesResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
        /// The losses of the request as they are stored now, or the list.
        losses: Vec<Loss>,
    }
}

exchanges! {
    30110 "AlterLosses": AlterLossesRequest => AlterLossesResponse;
    30111 "ReleasePartitions": ReleasePartitionsRequest => ReleasePartitionsResponse;
    30112 "FindLostOriginals": FindLostOriginalsRequest => FindLostOriginalsResponse;
}

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 3] =
    [(AlterLossesRequest::KEY, 0, 0), (ReleasePartitionsRequest::KEY, 0, 0), (FindLostOriginalsRequest::KEY, 0, 0)];

impl Loss {
    /// Returns a loss of this cluster, of unknown size.
    pub fn new(id: String, message: String) -> Self {
        Self { id, message, ..Self::default() }
    }

    /// Returns a loss of this cluster whose size can grow.
    pub fn counted(id: String, records: i64, message: String) -> Self {
        Self { version: records, records, ..Self::new(id, message) }
    }

    /// Returns the edge of this cluster that it concerns, or nothing.
    pub fn edge(&self) -> &str {
        self.site.split('/').next().unwrap_or_default()
    }

    /// Returns the eight digits by which an operator names this version.
    pub fn code(&self) -> String {
        let digest = digest(&SHA256, format!("{} {} {}", self.site, self.id, self.version).as_bytes());
        digest.as_ref().iter().take(4).map(|byte| format!("{byte:02x}")).collect()
    }

    /// Returns the message with its site.
    pub fn describe(&self) -> String {
        if self.site.is_empty() { self.message.clone() } else { format!("the edge {}: {}", self.site, self.message) }
    }
}
