//! The accept loop of one listener.

use std::{collections::HashMap, net::IpAddr, sync::Arc, time::Duration};

use tokio::{
    sync::{mpsc, watch},
    time::{sleep, timeout},
};

use super::{
    close::Close,
    connection::Connection,
    endpoint::{Channel, ClientEndpoint, ListenerSecurity},
    quota::{Admission, AdmissionError, next_turn},
    serve::Net,
};
use crate::{
    api::ForwardedPort,
    auth::{LinkRole, Principal},
    os::{
        budget::Budget,
        network::{Listener, Stream},
    },
    tasks::{self, TaskKind},
};

/// The pause after a failed accept, for example when file descriptors are exhausted.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// A connection from the HTTP bridge or the mirror of a broker, which has already authenticated the client.
#[derive(Debug)]
pub struct TrustedConnection {
    /// The connection.
    pub stream: Stream,
    /// The principal of the original client.
    pub principal: Principal,
    /// The address of the original client.
    pub client: IpAddr,
    /// The addresses that responses name in place of the brokers' own, if there are any.
    pub forwarded_ports: Vec<ForwardedPort>,
}

/// A connection that is within the limits.
struct NewConnection {
    stream: Stream,
    peer: IpAddr,
    admission: Option<Admission>,
    budget: Budget,
    /// Set for a trusted connection.
    trusted: Option<(Principal, Vec<ForwardedPort>)>,
}

/// Accepts until shutdown, then waits for the connections to end.
pub(super) async fn accept_loop(
    net: Arc<Net>,
    mut listener: Listener,
    endpoint: Arc<ClientEndpoint>,
    mut shutdown: watch::Receiver<bool>,
) {
    // The channel carries no messages. It closes when the last connection drops its sender.
    let (alive, mut all_gone) = mpsc::channel::<()>(1);
    let mut even_until = None;
    while let Some(accepted) = listener.accept_until(&mut shutdown).await {
        match accepted {
            Ok((stream, peer)) => {
                let peer = peer.to_canonical();
                let ListenerSecurity { connections_per_s, connections_max, .. } = endpoint.security;
                if let Some(per_s) = endpoint.limit(&net, "max.connection.creation.rate", connections_per_s) {
                    sleep(next_turn(&mut even_until, per_s)).await;
                }
                let limit = endpoint.limit(&net, "max.connections", connections_max);
                // This loop holds one sender, and each open connection another.
                if limit.is_some_and(|limit| alive.strong_count() > limit as usize) {
                    record_refusal(&net, peer, AdmissionError::Total);
                    continue;
                }
                match admitted(&net, &stream, peer).await {
                    Ok(admission) => {
                        let budget = admission.as_ref().map_or(&net.budget, |admission| &admission.budget).clone();
                        let accepted = NewConnection { stream, peer, admission, budget, trusted: None };
                        start(&net, &endpoint, accepted, shutdown.clone(), alive.clone());
                    }
                    Err(why) => record_refusal(&net, peer, why),
                }
            }
            Err(error) => {
                if let Some(suppressed) = net.log_limit.allow() {
                    tracing::warn!(%error, suppressed, "cannot accept a connection");
                }
                sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
    drop((alive, listener));
    let _ = all_gone.recv().await;
}

/// Like [`accept_loop`], for trusted connections. They have their own allowance of `max.connections`.
pub(super) async fn accept_trusted(
    net: Arc<Net>,
    mut connections: mpsc::Receiver<TrustedConnection>,
    endpoint: Arc<ClientEndpoint>,
    mut shutdown: watch::Receiver<bool>,
) {
    let (alive, mut all_gone) = mpsc::channel::<()>(1);
    // Each edge gets a share of the memory, as an address does, so that it cannot hold up the others.
    let mut shares = HashMap::new();
    loop {
        let next = tokio::select! {
            biased;
            _ = shutdown.wait_for(|shutdown| *shutdown) => None,
            next = connections.recv() => next,
        };
        let Some(TrustedConnection { stream, principal, client, forwarded_ports }) = next else { break };
        if alive.strong_count() > net.config.connections_max && !matches!(stream, Stream::InProcess(_)) {
            record_refusal(&net, client, AdmissionError::Total);
            continue;
        }
        let budget = match principal.link_role() {
            Some(LinkRole::Edge) => shares.entry(principal.clone()).or_insert_with(|| net.budget.part_of_one()).clone(),
            _ => net.budget.clone(),
        };
        let trusted = Some((principal, forwarded_ports));
        let accepted = NewConnection { stream, peer: client, admission: None, budget, trusted };
        start(&net, &endpoint, accepted, shutdown.clone(), alive.clone());
    }
    drop((alive, connections));
    let _ = all_gone.recv().await;
}

/// Applies the connection limits. They do not apply inside the process.
async fn admitted(net: &Net, stream: &Stream, peer: IpAddr) -> Result<Option<Admission>, AdmissionError> {
    match stream {
        Stream::Tcp(_) | Stream::Tls(_) => {
            net.turn().await;
            net.quota.admit(peer, net.limits(peer).await).map(Some)
        }
        Stream::InProcess(_) => Ok(None),
    }
}

fn start(
    net: &Arc<Net>,
    endpoint: &Arc<ClientEndpoint>,
    accepted: NewConnection,
    mut shutdown: watch::Receiver<bool>,
    alive: mpsc::Sender<()>,
) {
    let NewConnection { stream, peer, admission, budget, trusted } = accepted;
    let (net, endpoint) = (net.clone(), endpoint.clone());
    net.metrics.connections.add(1);
    net.metrics.accepted.increment();
    let open = ConnectionGuard { net: net.clone() };
    tasks::spawn(TaskKind::Connection, async move {
        // The future is boxed, so that the task does not keep its memory for the lifetime of the connection.
        let channel = Box::pin(establish(&net, &endpoint, stream, peer, trusted, &mut shutdown)).await;
        let close = match channel {
            Ok(channel) => Connection::new(net.clone(), budget, endpoint, channel, shutdown).run().await,
            Err(close) => close,
        };
        closed(&net, peer, &close);
        drop((open, admission, alive));
    });
}

/// Authenticates the client, unless its principal is already known.
async fn establish(
    net: &Net,
    endpoint: &ClientEndpoint,
    stream: Stream,
    peer: IpAddr,
    trusted: Option<(Principal, Vec<ForwardedPort>)>,
    shutdown: &mut watch::Receiver<bool>,
) -> Result<Channel, Close> {
    if let Some((principal, forwarded_ports)) = trusted {
        let mut info = endpoint.connection_info(peer).with_principal(principal);
        (info.listener, info.forwarded_ports) = (None, forwarded_ports);
        return Ok(Channel::new(info, stream));
    }
    if let Err(delay) = net.dispatcher.admit_connection(peer) {
        // The delay keeps a client that reconnects at once from connecting even more often (KIP-612).
        let _ = timeout(delay, shutdown.wait_for(|shutdown| *shutdown)).await;
        return Err(Close::ConnectionRate);
    }
    let login = timeout(net.config.login_max, endpoint.authenticate(net, stream, peer));
    tokio::select! {
        biased;
        channel = login => channel.unwrap_or(Err(Close::LoginTimeout)),
        _ = shutdown.wait_for(|shutdown| *shutdown) => Err(Close::Shutdown),
    }
}

/// Counts a connection as open until it is dropped, also by a panic.
struct ConnectionGuard {
    net: Arc<Net>,
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.net.metrics.connections.add(-1);
    }
}

fn record_refusal(net: &Net, peer: IpAddr, why: AdmissionError) {
    net.metrics.record_refusal(why.reason());
    if let Some(suppressed) = net.log_limit.allow() {
        tracing::warn!(%peer, %why, suppressed, "connection refused");
    }
}

fn closed(net: &Net, peer: IpAddr, why: &Close) {
    net.metrics.closed(why.reason());
    if !why.is_notable() {
        tracing::debug!(%peer, %why, "connection closed");
    } else if let Some(suppressed) = net.log_limit.allow() {
        tracing::warn!(%peer, %why, suppressed, "connection closed");
    }
}
