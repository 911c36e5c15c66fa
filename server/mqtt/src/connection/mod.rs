//! One client's connection. `open` takes its session, and `run` is the loop that follows. It passes packets to `inbound`,
//! `outbound` and `subscribe`. `dialed` adds what a bridge needs, because MQTT is the same in both directions after CONNACK.

mod dialed;
mod inbound;
mod open;
mod outbound;
mod run;
mod subscribe;

pub(crate) use dialed::{BridgeState, Dialed};
pub(crate) use run::Connection;
