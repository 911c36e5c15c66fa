//! An MQTT broker for versions 3.1.1 and 5. Messages are records, and all other durable state is in two compacted
//! topics, so any broker of a cluster can serve any client. `docs/internals/mqtt.md` explains the design.
//!
//! | module | content |
//! | --- | --- |
//! | `port` | accepts connections |
//! | `admin` | answers `tidemark mqtt` and the console |
//! | `bridge`, `sites` | exchange messages with other MQTT brokers, and with edges or a core |
//! | `connection`, `hono` | one task for each client: that of an ordinary broker, or that of Hono's adapter |
//! | `login`, `file_logins` | the logins of users and of devices, and those of a `mosquitto.conf` |
//! | `history` | tells a nearly full disk which messages sessions wait for |
//! | `broker` | what the connections share, and the end of a session |
//! | `sys`, `clients`, `totals` | the figures below `$SYS`, and what they count |
//! | `session` | stored sessions and their owners |
//! | `delivery` | reads the log for subscribers |
//! | `publisher`, `live`, `retained` | write messages |
//! | `table`, `full` | store the sessions and the retained messages, and report when they have no room |
//! | `refused` | reports the clients that a refused message holds up |
//! | `identity`, `rules`, `former_rules`, `permission` | decide which topic has a message, and who may use it |
//! | `mosquitto`, `policy` | read Mosquitto's files |
//! | `socket`, `packet` | the wire format |

mod admin;
mod bridge;
mod broker;
mod clients;
mod config;
mod connection;
mod delivery;
mod file_logins;
mod former_rules;
mod full;
pub mod fuzz;
mod history;
mod hono;
mod identity;
mod live;
mod login;
mod message;
mod mosquitto;
mod name;
mod packet;
mod permission;
mod policy;
mod port;
mod publisher;
mod refusal;
mod refused;
mod retained;
mod rules;
mod services;
mod session;
mod signal;
mod sites;
mod socket;
mod sys;
mod table;
#[cfg(test)]
mod tests;
mod timer;
mod totals;

pub use admin::Request;
pub use config::{MqttConfig, MqttOptions};
pub use mosquitto::{BridgeConfig, Class, Finding, ListenerTls, MosquittoConfig, MosquittoListener};
pub use name::{is_filter, overlap};
pub use packet::HEADER_BYTES;
pub use policy::Policy;
pub use port::{serve, serve_with};
pub use rules::Rules;
pub use tidemark_server_gateway::{Handshake, Incoming};
#[doc(hidden)]
pub use {
    history::{Awaited, SharedHistory},
    port::serve_sharing,
};
