//! AMQP and STOMP with what only Tidemark has. `tests/compat/amqp` runs other projects' clients, also against Artemis.

pub mod client;
mod dead;
mod destinations;
mod frames;
mod hono;
mod kills;
mod limits;
mod permissions;
mod records;
mod routing;
pub mod setup;
