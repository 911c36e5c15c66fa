//! An MQTT broker for versions 3.1.1 and 5. Messages are records, and all other durable state is in two compacted
//! topics, so any broker of a cluster can serve any client. `docs/internals/mqtt.md` explains the design.
//!
//! | module | content |
//! | --- | --- |
//! | `port` | accepts connections |
//! | `connection`, `hono` | one task for each client: that of an ordinary broker, or that of Hono's adapter |
//! | `login` | the logins of users and of devices |
//! | `broker` | what the connections share, and the end of a session |
//! | `session` | stored sessions and their owners |
//! | `delivery` | reads the log for subscribers |
//! | `publisher`, `retained` | write messages |
//! | `refused` | reports the clients that a refused message holds up |
//! | `identity`, `rules`, `former_rules` | decide which topic has a message, and who may use it |
//! | `socket`, `packet` | the wire format |

mod broker;
mod config;
mod connection;
mod delivery;
mod former_rules;
pub mod fuzz;
mod hono;
mod identity;
mod login;
mod message;
mod name;
mod packet;
mod port;
mod publisher;
mod refusal;
mod refused;
mod retained;
mod rules;
mod services;
mod session;
mod signal;
mod socket;
#[cfg(test)]
mod tests;
mod timer;

pub use config::{MqttConfig, MqttOptions};
pub use port::{serve, serve_with};
pub use rules::Rules;
pub use tidemark_server_gateway::{Handshake, Incoming};
