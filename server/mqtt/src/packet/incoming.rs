//! The packets that a client sends.

use bytes::Bytes;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Version {
    V31,
    #[default]
    V311,
    V5,
}

pub(crate) enum Packet {
    Connect(Box<Connect>),
    Publish(Publish),
    /// A PUBLISH whose payload the socket has skipped.
    Oversized(Box<(Publish, crate::refusal::Refusal)>),
    Ack {
        kind: Ack,
        id: u16,
        has_failed: bool,
    },
    /// A `subscription_id` of 0 means none.
    Subscribe {
        id: u16,
        subscription_id: u32,
        filters: Vec<(String, Options)>,
    },
    Unsubscribe {
        id: u16,
        filters: Vec<String>,
    },
    Ping,
    /// PINGRESP or UNSUBACK, which only a bridge may get.
    Answer,
    /// The SUBACK for a bridge's one filter.
    Subscribed {
        id: u16,
        code: u8,
    },
    Disconnect {
        keeps_will: bool,
        session_expiry_s: Option<u32>,
    },
}

/// PUBACK, PUBREC, PUBREL and PUBCOMP, with their first bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Ack {
    Acknowledged = 0x40,
    Received = 0x50,
    Released = 0x62,
    Completed = 0x70,
}

/// It does not implement `Debug`, because it has a password.
#[derive(Default)]
pub(crate) struct Connect {
    /// Whether the protocol level says that the client is a bridge, as Mosquitto's do before MQTT 5.
    pub is_bridge: bool,
    pub client_id: String,
    pub clean_start: bool,
    pub keep_alive_s: u16,
    /// The will, with its delay in seconds.
    pub will: Option<(Publish, u32)>,
    pub user: Option<String>,
    pub password: Option<Vec<u8>>,
    pub session_expiry_s: u32,
    pub receive_max: u16,
    pub packet_bytes_max: u32,
    pub aliases_max: u16,
    pub wants_reasons: bool,
}

/// A message as its publisher sent it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Publish {
    /// It is empty if the alias stands for it.
    pub name: String,
    pub alias: Option<u16>,
    /// It is 0 at QoS 0.
    pub id: u16,
    pub qos: u8,
    pub retain: bool,
    pub expiry_s: Option<u32>,
    /// The encoded properties that subscribers get unchanged.
    pub properties: Vec<u8>,
    pub payload: Bytes,
}

/// The byte of subscription options.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Options(pub u8);

impl Options {
    pub fn qos(self) -> u8 {
        self.0 & 3
    }

    pub fn with_qos_up_to(self, qos: u8) -> Self {
        Self(self.0 & !3 | self.qos().min(qos))
    }

    /// Adds Retain As Published, and No Local where that is allowed.
    pub fn of_bridge(self, filter: &str) -> Self {
        Self(self.0 | 8 | if crate::name::shared_filter(filter).is_none() { 4 } else { 0 })
    }

    /// Asks for retained messages only if the subscription is new.
    pub fn retained_once(self) -> Self {
        Self(self.0 | 0x10)
    }

    pub fn no_local(self) -> bool {
        self.0 & 4 != 0
    }

    pub fn retain_as_published(self) -> bool {
        self.0 & 8 != 0
    }

    pub fn wants_retained(self, is_new: bool) -> bool {
        self.0 >> 4 == 0 || (self.0 >> 4 == 1 && is_new)
    }
}
