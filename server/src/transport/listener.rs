//! Accepts connections from other brokers, authenticates them, and serves them.

use std::{future::poll_fn, net::IpAddr, sync::Arc, time::Duration};

use tokio::{
    io::AsyncWriteExt,
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch},
    time::{sleep, timeout},
};

use super::{
    admission::{Admission, Admissions},
    close::Close,
    error::AdmissionError,
    hello::{Envelope, Hello, HelloResponse, TunnelHello},
    inbound::{InboundConnection, Service},
    metrics::ConnectionGuard,
    shared::Shared,
    tunnel,
};
use crate::{
    auth::audit,
    os::network::{Listener, Stream},
    tasks::{self, TaskKind},
};

/// The pause after a failed accept, for example when file descriptors are exhausted.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// The state that the connections of the port share.
#[derive(Clone)]
pub(super) struct Port {
    pub(super) shared: Arc<Shared>,
    pub(super) admissions: Arc<Admissions>,
    pub(super) service: Arc<dyn Service>,
    pub(super) shutdown: watch::Receiver<bool>,
}

/// The use of a connection whose handshake has succeeded.
enum Purpose {
    Calls(Stream, Admission),
    Tunnel(Stream),
    Detour { stream: Stream, from: i32, to: i32 },
}

/// Accepts until shutdown, then waits for the connections to end.
pub(super) async fn accept_loop(port: Port, mut listener: Listener) {
    let handshakes = Arc::new(Semaphore::new(port.shared.config.handshakes_max));
    let mut shutdown = port.shutdown.clone();
    // The channel carries no messages. It closes when the last connection drops its sender.
    let (alive, mut all_gone) = mpsc::channel::<()>(1);
    while let Some(accepted) = listener.accept_until(&mut shutdown).await {
        match (accepted, handshakes.clone().try_acquire_owned()) {
            (Ok((stream, peer)), Ok(permit)) => {
                let (port, alive) = (port.clone(), alive.clone());
                tasks::spawn(TaskKind::Peer, async move {
                    port.serve(stream, peer, permit).await;
                    drop(alive);
                });
            }
            (Ok((_, peer)), Err(_)) => {
                port.shared.metrics.closed("handshakes");
                if let Some(suppressed) = port.shared.log_limit.allow() {
                    tracing::warn!(%peer, suppressed, "too many handshakes are pending; closing the new connection");
                }
            }
            (Err(error), _) => {
                if let Some(suppressed) = port.shared.log_limit.allow() {
                    tracing::warn!(%error, suppressed, "cannot accept a connection from a broker");
                }
                sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
    drop((alive, listener));
    let _ = all_gone.recv().await;
}

impl Port {
    async fn serve(mut self, stream: Stream, peer: IpAddr, permit: OwnedSemaphorePermit) {
        let mut shutdown = self.shutdown.clone();
        let close = tokio::select! {
            biased;
            close = self.serve_to_end(stream, permit) => close,
            // A dropped sender also means shutdown.
            _ = shutdown.wait_for(|shutdown| *shutdown) => Some(Close::Shutdown),
        };
        let Some(close) = close else { return };
        let shared = &self.shared;
        shared.metrics.closed(close.reason());
        if let Close::Unauthenticated(_) = close {
            audit::login_failed(None, peer, "broker TLS", &close);
        } else if !close.is_notable() {
            tracing::debug!(%peer, %close, "a connection from a broker ended");
        } else if let Some(suppressed) = shared.log_limit.allow() {
            if let Close::NotAdmitted { why: why @ AdmissionError::DuplicateId, .. } = &close {
                tracing::error!(%peer, %close, suppressed, next_step = why.next_step(), "a connection from a broker was refused");
            } else {
                tracing::warn!(%peer, %close, suppressed, "a connection from a broker was closed");
            }
        }
    }

    /// Returns why the connection closed, or `None` if it continues as a tunnel.
    async fn serve_to_end(&mut self, stream: Stream, permit: OwnedSemaphorePermit) -> Option<Close> {
        let (stream, admitted) = match timeout(self.shared.config.handshake_max, self.handshake(stream)).await {
            Ok(Ok(Purpose::Calls(stream, admitted))) => (stream, admitted),
            Ok(Ok(Purpose::Tunnel(stream))) => return self.service.accept_tunnel(stream).await.err().map(Close::Io),
            Ok(Ok(Purpose::Detour { stream, from, to })) => {
                drop(permit);
                return Box::pin(self.shared.forward(stream, from, to)).await.err();
            }
            Ok(Err(close)) => return Some(close),
            Err(_) => return Some(Close::SlowHello),
        };
        drop(permit);
        let (open, broker_id) = (ConnectionGuard::new(&self.shared.metrics.serving), admitted.caller.broker_id);
        let lane = admitted.lane;
        let mut serving = InboundConnection::new(self.shared.clone(), self.service.clone(), admitted, stream);
        let close = poll_fn(|cx| serving.poll(cx)).await;
        self.shared.note_end(broker_id, lane, &close);
        drop(open);
        Some(close)
    }

    /// Authenticates the peer and tells it whether it is admitted.
    async fn handshake(&self, mut stream: Stream) -> Result<Purpose, Close> {
        if let Some(tls) = &self.shared.config.tls {
            stream = tls.accept(stream).await?;
        }
        let envelope = Envelope::read(&mut stream).await?;
        let oldest = self.shared.oldest_version();
        if let Err(why) = envelope.check_versions(oldest) {
            let mut response = HelloResponse::new(&self.shared.us(), Some(&why));
            response.oldest = oldest;
            stream.write_all(&response.encode()).await?;
            stream.shutdown().await?;
            // The payload has an unknown version, so the caller's id cannot be read.
            return Err(Close::NotAdmitted { broker_id: -1, why });
        }
        if let Some(hello) = TunnelHello::decode(&envelope)? {
            tunnel::accept(&self.shared, &mut stream, &hello).await?;
            return Ok(match hello.onward {
                Some(to) => Purpose::Detour { stream, from: hello.from, to },
                None => Purpose::Tunnel(stream),
            });
        }
        let hello = Hello::decode(&envelope)?;
        self.shared.verify_certificate(&stream, hello.from)?;
        let result = self.admissions.admit(&self.shared, &hello, envelope.newest).await;
        stream.write_all(&HelloResponse::new(&self.shared.us(), result.as_ref().err()).encode()).await?;
        stream.flush().await?;
        match result {
            Ok(admitted) => {
                self.shared.note_arrival(hello.from, envelope.newest);
                Ok(Purpose::Calls(stream, admitted))
            }
            Err(why) => {
                stream.shutdown().await?;
                let why = match why {
                    AdmissionError::Cluster { .. } => AdmissionError::Cluster { theirs: hello.cluster_id },
                    why => why,
                };
                Err(Close::NotAdmitted { broker_id: hello.from, why })
            }
        }
    }
}
