//! ManageRepair, a Tidemark request that shows or switches the automatic repair. The controller handles it.

use kafka_protocol::protocol::Request;
use tidemark_wire::{
    controller_response::{ControllerResponse, NOT_CONTROLLER},
    own_message::{exchanges, fields},
};

/// Changes nothing, and needs only Describe on the cluster. The other actions need Alter.
pub const SHOW: i8 = 0;
/// Turns the repair on, and ends a pause.
pub const TURN_ON: i8 = 1;
/// Turns it off.
pub const TURN_OFF: i8 = 2;
/// Pauses it for `pause_ms`. With 0, this ends a pause.
pub const PAUSE: i8 = 3;

fields! {
    /// Asks for one action.
    ManageRepairRequest {
        /// One of the constants.
        action: i8,
        /// The length of a pause.
        pause_ms: i64,
    }

    /// The state after the action.
    ManageRepairResponse {
        /// The error, or 0.
        error_code: i16,
        /// Its cause.
        error_message: Option<String>,
        /// Whether the repair is turned on.
        is_on: bool,
        /// The rest of the pause, or 0.
        paused_ms: i64,
        /// How long a broker may be absent.
        after_ms: i64,
        /// The bytes per second that a broker receives.
        rate: i64,
        /// The brokers that are fenced or out of service.
        absent: Vec<AbsentBroker>,
    }

    /// One such broker.
    AbsentBroker {
        /// Its id.
        broker: i32,
        /// For how long the controller's broker has missed it.
        absent_ms: i64,
        /// The replicas that it still has.
        replicas: i32,
        /// Those of them that are moving.
        moving: i32,
        /// Whether it is still a voter of the metadata.
        votes: bool,
        /// What the repair does about it, or why it does nothing.
        message: String,
    }
}

exchanges! {
    30176 "ManageRepair": ManageRepairRequest => ManageRepairResponse;
}

/// Key, first and last version of the request.
pub const VERSIONS: [(i16, i16, i16); 1] = [(ManageRepairRequest::KEY, 0, 0)];

impl ControllerResponse for ManageRepairResponse {
    fn is_not_controller(&self) -> bool {
        self.error_code == NOT_CONTROLLER
    }
}
