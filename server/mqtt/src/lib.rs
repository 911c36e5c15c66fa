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
//! | `identity`, `rules` | decide which topic has a message, and who may use it |
//! | `socket`, `packet` | the wire format |

mod broker;
mod config;
mod connection;
mod delivery;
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
mod retained;
mod rules;
mod services;
mod session;
mod signal;
mod socket;
mod timer;

pub use config::MqttConfig;
pub use port::{Handshake, Incoming, serve};
pub use rules::Rules;
