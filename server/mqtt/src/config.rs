//! The settings.

use std::{sync::Arc, time::Duration};

use tidemark_client::Connector;

use crate::{mosquitto::BridgeConfig, rules::Rules};

/// The values of `tidemark.mqtt.*`.
#[derive(Debug, Clone)]
pub struct MqttConfig {
    /// Map MQTT's topics to those of the log.
    pub rules: Rules,
    /// The number of open connections.
    pub connections_max: usize,
    /// It replaces a longer keep alive, and one of 0.
    pub keep_alive_max_s: u16,
    /// The messages of one client that may be unfinished.
    pub receive_max: u16,
    /// The size of a packet from a client.
    pub packet_bytes_max: u32,
    /// The topic aliases of a connection in each direction.
    pub aliases_max: u16,
    /// How long a persistent session of MQTT 3.1.1 outlives its connection.
    pub session_expiry_s: u32,
    /// The size of all stored sessions.
    pub sessions_bytes_max: usize,
    /// The size of all retained messages.
    pub retained_bytes_max: usize,
}

/// The further values of `tidemark.mqtt.*`. Build it with `..Default::default()`, because it may gain fields.
#[derive(Debug, Clone, Default)]
pub struct MqttOptions {
    /// Whether a message that can never be accepted is acknowledged and dropped, if its client cannot be told.
    pub drops_refused: bool,
    /// Announces the rules that replace those of the start.
    pub rule_changes: Option<tokio::sync::watch::Receiver<Rules>>,
    /// The size of a payload, if less than a packet allows.
    pub payload_bytes_max: Option<usize>,
    /// The time between updates of `$SYS`, or `None` for a broker without it.
    pub sys_interval: Option<Duration>,
    /// Whether the topics of each edge appear below its name.
    pub shows_sites: bool,
    /// Whether this edge publishes what the clients of its core send to it.
    pub accepts_from_core: bool,
    /// The bridges of a `mosquitto.conf`.
    pub bridges: Vec<Arc<BridgeConfig>>,
    /// The machine's name, from which Mosquitto derives the client id of such a bridge.
    pub host_name: String,
    /// Opens the connections of bridges.
    pub connector: Connector,
    /// The time between two writes of a steady flow at QoS 0.
    pub qos0_delay: Duration,
}
