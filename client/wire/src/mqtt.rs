//! The request that shows and manages the MQTT broker. Brokers announce it as they do those of [`crate::mirror`].

use bytes::Bytes;
use kafka_protocol::protocol::Request;

use crate::own_message::{exchanges, fields};

/// The topic of the MQTT messages that no rule matches.
pub const DEFAULT_TOPIC: &str = "mqtt";
/// An ACL on an MQTT filter is one on the topic with this prefix and the filter. No topic can have such a name.
pub const ACL_PREFIX: &str = "mqtt:";

/// Lists the broker's clients whose id or user contains the name. With a body, it lists those that are offline instead.
pub const CLIENTS: i8 = 0;
/// Lists the last values of the MQTT topics that match the name, as far as the caller could subscribe to them.
pub const TOPICS: i8 = 1;
/// Lists the bridges.
pub const BRIDGES: i8 = 2;
/// Stores the bridge with the name. The body has the lines of its `connection` block.
pub const ADD_BRIDGE: i8 = 3;
/// Removes the bridge with the name.
pub const REMOVE_BRIDGE: i8 = 4;
/// Deletes the session that has the name as its client id and no connection. The body may have its user as JSON.
pub const DELETE_SESSION: i8 = 5;
/// Tells a core which topics of its edge have MQTT messages.
pub const SITE: i8 = 6;
/// Gives a core the retained messages of the topic with the name, from behind the MQTT topic in the body.
pub const RETAINED: i8 = 7;
/// Gives the new machine of an edge a page of the retained messages that its core has. An empty one ends them.
#[doc(hidden)]
pub const INHERIT: i8 = 8;

/// The code of a broker without a port for MQTT, which is Kafka's LISTENER_NOT_FOUND.
pub const NO_PORT: i16 = 72;

fields! {
    /// Asks one broker. A list of clients or bridges needs Describe on the cluster, and a change needs Alter.
    ManageMqttRequest {
        /// One of this module's constants.
        action: i8,
        /// What the action concerns.
        name: String,
        /// Further input.
        body: Bytes,
    }

    /// The response to ManageMqtt.
    ManageMqttResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
        /// JSON, except for [`RETAINED`].
        body: Bytes,
    }
}

exchanges! {
    30140 "ManageMqtt": ManageMqttRequest => ManageMqttResponse;
}

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 1] = [(ManageMqttRequest::KEY, 0, 0)];

impl ManageMqttRequest {
    /// Creates a request.
    pub fn new(action: i8, name: &str, body: &str) -> Self {
        Self { action, name: name.to_owned(), body: body.to_owned().into() }
    }
}
