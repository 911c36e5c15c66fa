//! Tidemark's own requests about objects that are damaged or unknown. Both need Alter on the cluster.
//!
//! ```text
//! NoteDamage   stores that a slice is damaged, or no longer is (controller)
//! SurveyStore  lists or deletes the objects that the cluster does not know, or repairs slices (each broker)
//! ```

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use tidemark_wire::{
    amount::Amount,
    controller_response::{ControllerResponse, NOT_CONTROLLER},
    own_message::{exchanges, fields},
};

/// Lists the unknown objects.
pub const LIST: i8 = 0;
/// Deletes them.
pub const DELETE: i8 = 1;
/// Reads the slices whose records the broker has, and uploads the damaged ones again.
pub const REPAIR: i8 = 2;

fields! {
    /// Tells the controller what a broker has found.
    NoteDamageRequest {
        /// The slice and its damage, which only a broker reads.
        damage: Bytes,
        /// Whether the slice is intact again, or no longer needed.
        has_ended: bool,
    }

    /// The response to NoteDamage.
    NoteDamageResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The cause of an error.
        error_message: Option<String>,
    }

    /// Asks a broker about the partitions that it leads. The controller adds what belongs to no topic.
    SurveyStoreRequest {
        /// [`LIST`], [`DELETE`] or [`REPAIR`].
        action: i8,
    }

    /// The response to SurveyStore.
    SurveyStoreResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The cause of an error.
        error_message: Option<String>,
        /// What the broker has found.
        unknown: Vec<UnknownRecords>,
        /// What the recovery points of earlier generations have and the cluster has deleted, so that an adoption deletes it.
        expired: Vec<UnknownRecords>,
        /// The slices that a repair has read.
        checked: i64,
        /// Those of them that it has uploaded again.
        repaired: i64,
        /// Those that are still damaged.
        waiting: i64,
    }

    /// Records in the store that the cluster neither has nor has deleted.
    UnknownRecords {
        /// The URL of their folder.
        folder: String,
        /// The name of their topic, or its id if the name is unknown.
        topic: String,
        /// Their number and their ages.
        amount: Amount,
    }
}

exchanges! {
    30174 "NoteDamage": NoteDamageRequest => NoteDamageResponse;
    30175 "SurveyStore": SurveyStoreRequest => SurveyStoreResponse;
}

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 2] = [(NoteDamageRequest::KEY, 0, 0), (SurveyStoreRequest::KEY, 0, 0)];

impl UnknownRecords {
    /// Returns a text such as `20 records (3 days old) of topic sensors in s3://…`.
    pub fn describe(&self, now_ms: i64) -> String {
        format!("{} of topic {} in {}", self.amount.describe(now_ms), self.topic, self.folder)
    }
}

/// The records of one topic that a recovery point has, and the cluster has not.
#[derive(Debug, Clone)]
pub struct PointDifference {
    /// The topic.
    pub topic: String,
    /// The cluster has never had these.
    pub lacking: Amount,
    /// It has deleted these.
    pub expired: Amount,
}

impl ControllerResponse for NoteDamageResponse {
    fn is_not_controller(&self) -> bool {
        self.error_code == NOT_CONTROLLER
    }
}
