//! One client's connection. `open` takes its session, and `run` is the loop that follows. It passes packets to `inbound`,
//! `outbound` and `subscribe`.

mod inbound;
mod open;
mod outbound;
mod run;
mod subscribe;

pub(crate) use run::Connection;
