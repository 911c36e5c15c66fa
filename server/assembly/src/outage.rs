//! Sends the clients of MQTT, AMQP and STOMP, and the edges, away while their broker is out of service.

use std::future::ready;

use futures_util::StreamExt;
use tidemark_link::{Incoming, Wire};
use tidemark_server::{node::LocalState, os::network::Interruptible};
use tidemark_server_gateway::ByteStream;

/// Whether a new connection is served. Its client tries another broker otherwise.
pub(super) fn admits(state: &LocalState) -> bool {
    !state.liveness().own().is_out_of_service
}

/// Returns a stream that fails once the broker is out of service.
fn guard<S>(state: &LocalState, stream: S) -> Interruptible<S> {
    let outage = state.liveness().until(|view| view.own.is_out_of_service);
    Interruptible::new(stream, outage, "this broker is out of service")
}

/// Like [`guard`], without its cost for a single broker.
pub(super) fn guard_in(cluster: Option<&LocalState>, stream: Box<dyn ByteStream>) -> Box<dyn ByteStream> {
    match cluster {
        Some(state) => Box::new(guard(state, stream)),
        None => stream,
    }
}

/// Applies both rules to the port for edges.
pub(super) fn guard_edges(state: LocalState, edges: Incoming) -> Incoming {
    let admit = move |(wire, address)| ready(admits(&state).then(|| (Box::new(guard(&state, wire)) as Wire, address)));
    edges.filter_map(admit).boxed()
}
