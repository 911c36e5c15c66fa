//! Sessions in the topic `__tidemark_mqtt_sessions`: `state` is their format, and `store` decides who may write one.

mod state;
mod store;

pub(crate) use state::{Flight, Lifetime, Session, Will};
pub(crate) use store::{Claim, SessionStore};
