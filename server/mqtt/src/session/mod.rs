//! Sessions in the topic `__tidemark_mqtt_sessions`: `state` is their format, and `store` decides who may write one.

mod duty;
mod fenced;
mod rule_changes;
mod state;
mod store;
mod wills;

pub(crate) use duty::Duty;
pub(crate) use fenced::FencedWrites;
pub(crate) use state::{Flight, Lifetime, Session, Will};
pub(crate) use store::{BRIDGE_PAST_ROWS, BRIDGE_ROWS, SITE_ROWS, SessionStore, WillState, claim::Claim};
