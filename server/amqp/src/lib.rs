//! AMQP 1.0 and STOMP. `docs/internals/amqp.md` explains the design. The crate is public only so that the program can
//! assemble it and the tests can use its codec.
//!
//! | module | content |
//! | --- | --- |
//! | `port` | accepts connections, and stops them |
//! | `amqp`, `stomp` | the frames and the state of a connection |
//! | `connection` | the loop, the timers and the heartbeats that both have |
//! | `links` | sending, receiving and transactions, whatever the protocol is |
//! | `router` | the addresses without storage, across brokers and sites |
//! | `outlet` | the messages that wait for one receiver |
//! | `message` | a message's sections, and its record |
//! | `address`, `fault`, `value` | addresses, errors, and AMQP's types |

mod address;
mod amqp;
mod connection;
mod fault;
pub mod fuzz;
mod links;
mod message;
mod outlet;
mod port;
mod router;
mod stomp;
pub mod value;

pub use address::AddressRules;
pub use links::{AmqpConfig, AmqpOptions, MqttPlaces};
pub use port::{Dialect, serve, serve_with};
pub use router::Router;
