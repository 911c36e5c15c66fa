//! Opens a stream to another broker on the route that the view names, and forwards the streams of brokers whose link is cut.
//!
//! The broker in the middle only copies bytes. TLS and the handshake run between the two ends, as on a direct connection.

use std::{io, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};

use super::{
    abandon::{Abandonable, IsBroken},
    close::Close,
    dial::Wire,
    shared::Shared,
    tunnel,
};
use crate::{
    liveness::{Route, Silence},
    os::network::Stream,
};

impl Shared {
    /// Returns the broker that forwards the bytes for `to`, if one must.
    pub(super) fn detour_to(&self, to: i32) -> Option<i32> {
        self.liveness.peer(to).route.detour()
    }

    /// Opens a connection to a broker, with TLS if it is enabled.
    pub(super) async fn connect(&self, to: i32, via: Option<i32>) -> io::Result<Box<dyn Wire>> {
        let Some(via) = via else { return self.connect_directly(to).await };
        let open = async || {
            let stream = self.connect_directly(via).await?;
            tunnel::greet(self, stream, via, Some(to)).await.map_err(io::Error::other)
        };
        if let Some(tls) = &self.config.tls
            && let Some(stream) = tls.connect_over(to, Box::pin(open()).await?).await?
        {
            return Ok(stream);
        }
        Box::pin(open()).await
    }

    async fn connect_directly(&self, broker_id: i32) -> io::Result<Box<dyn Wire>> {
        let (host, port) = self.address_of(broker_id)?;
        let report = |error: &io::Error| {
            if error.kind() == io::ErrorKind::InvalidData
                && let Some(suppressed) = self.log_limit.allow()
            {
                tracing::warn!(broker_id, host, port, %error, suppressed, "the TLS handshake with a broker failed");
            }
        };
        if let Some(tls) = &self.config.tls
            && let Some(stream) = tls.connect(broker_id, &host, port).await.inspect_err(report)?
        {
            return Ok(Box::new(Abandonable { stream, is_broken: self.is_broken(broker_id) }));
        }
        self.dial(broker_id).await
    }

    fn is_broken(&self, to: i32) -> IsBroken {
        let liveness = self.liveness.clone();
        Box::new(move || liveness.peer(to).route != Route::Direct)
    }

    /// Opens a bare connection to the port of a known broker. A caller can thus reach no other address through this one.
    async fn dial(&self, to: i32) -> io::Result<Box<dyn Wire>> {
        let (host, port) = self.address_of(to)?;
        self.dialer.dial_broker(host, port, self.is_broken(to)).await
    }

    /// Copies bytes between two other brokers, until either is lost.
    pub(super) async fn forward(&self, stream: Stream, from: i32, to: i32) -> Result<(), Close> {
        let target = timeout(self.config.handshake_max, self.dial(to)).await.map_err(|_| Close::SlowHello)??;
        tokio::select! {
            () = tidemark_wire::splice(stream, target) => {}
            () = self.liveness.until(|view| view.peer(to).route != Route::Direct) => {}
            () = self.liveness.until_next(|view| view.peer(from).route == Route::Silent) => {}
        }
        Ok(())
    }

    /// Finds out why a broker is silent. A process that runs closes a connection on which nothing will arrive.
    pub(super) async fn examine(&self, to: i32, step_max: Duration) -> Silence {
        let mut stream = match timeout(step_max, self.dial(to)).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => return Silence::Stopped,
            _ => return Silence::Unreachable,
        };
        let closed = async {
            stream.shutdown().await?;
            stream.read_u8().await
        };
        if timeout(step_max, closed).await.is_ok() { Silence::Rejecting } else { Silence::Frozen }
    }
}
