//! Sends the clients of MQTT, AMQP and STOMP, and the edges, away while their broker is out of service.

use std::{future::ready, sync::Arc};

use futures_util::{Stream, StreamExt};
use tidemark_server::{
    node::LocalState,
    os::network::{Closer, Interruptible},
};
use tidemark_system::Mutex;

/// The connections of one port.
pub(super) struct Connections<S> {
    state: LocalState,
    closers: Mutex<Vec<Closer<S>>>,
}

impl<S: Send + 'static> Connections<S> {
    pub fn new(state: LocalState) -> Arc<Self> {
        Arc::new(Self { state, closers: Mutex::default() })
    }

    /// Returns a stream that fails once the broker is out of service.
    pub fn guard(&self, stream: S) -> Interruptible<S> {
        let outage = self.state.liveness().until(|view| view.own.is_out_of_service);
        let stream = Interruptible::new(stream, outage, "this broker is out of service");
        let mut closers = self.closers.lock();
        if closers.len() == closers.capacity() {
            closers.retain(Closer::is_needed);
            let open = closers.len();
            closers.reserve(open);
        }
        closers.push(stream.closer());
        stream
    }

    /// Drops new connections during an outage. It also closes the guarded ones, whose tasks may be waiting for a commit.
    pub fn admit<T>(self: Arc<Self>, accepted: impl Stream<Item = T>) -> impl Stream<Item = T> {
        let liveness = self.state.liveness().clone();
        accepted.filter(move |_| ready(!liveness.own().is_out_of_service)).take_until(async move {
            loop {
                self.state.liveness().until_next(|view| view.own.is_out_of_service).await;
                self.closers.lock().drain(..).for_each(|closer| closer.close());
            }
        })
    }
}
