//! Mutual TLS between brokers. Each certificate names one cluster and one or all of its brokers. Both sides verify that.

use std::{fmt, io, sync::Arc};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use uuid::Uuid;

use super::{close::Close, dial::Wire};
use crate::os::network::{Stream, TlsContext, starts_with_handshake};

const DOMAIN: &str = ".tidemark.internal";

/// The DNS name in a broker's certificate: `node-ID.CLUSTER.tidemark.internal`. The cluster id is written in
/// hexadecimal, because DNS names ignore letter case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerName {
    /// The broker's `node.id`.
    pub broker_id: i32,
    cluster: Uuid,
}

impl PeerName {
    /// Parses a DNS name. Returns `None` if it does not name a broker.
    pub fn parse(name: &str) -> Option<Self> {
        let (broker_id, cluster) = name.strip_prefix("node-")?.strip_suffix(DOMAIN)?.split_once('.')?;
        let parsed = Self { broker_id: broker_id.parse().ok()?, cluster: Uuid::try_parse(cluster).ok()? };
        parsed.to_string().eq_ignore_ascii_case(name).then_some(parsed)
    }

    /// Also accepts `*.CLUSTER.tidemark.internal`, which the pods of a StatefulSet can share.
    pub(crate) fn parse_own(name: &str, broker_id: i32) -> Option<Self> {
        name.strip_prefix("*.")
            .map_or_else(|| Self::parse(name), |rest| Self::parse(&format!("node-{broker_id}.{rest}")))
    }

    /// Returns the cluster id in Kafka's format.
    pub fn cluster_id(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(self.cluster.as_bytes())
    }
}

impl fmt::Display for PeerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node-{}.{}{DOMAIN}", self.broker_id, self.cluster.simple())
    }
}

/// The TLS configuration for connections to and from other brokers.
#[derive(Debug, Clone)]
pub struct PeerTls {
    /// This broker's certificate and the brokers' authority.
    pub context: Arc<TlsContext>,
    /// The name in this broker's certificate.
    pub name: PeerName,
    /// False while a cluster switches to TLS: plaintext connections then work in both directions, too.
    pub is_required: bool,
}

impl PeerTls {
    /// Connects to a broker. Returns `None` if the caller should connect without TLS instead.
    pub(super) async fn connect(&self, broker_id: i32, host: &str, port: u16) -> io::Result<Option<Stream>> {
        self.unless_plaintext(self.context.connect(host, port, &self.name_of(broker_id)).await)
    }

    /// Like [`Self::connect`], over a stream that another broker forwards.
    pub(super) async fn connect_over(
        &self,
        broker_id: i32,
        stream: Box<dyn Wire>,
    ) -> io::Result<Option<Box<dyn Wire>>> {
        let encrypted = self.context.connect_over(stream, &self.name_of(broker_id)).await;
        self.unless_plaintext(encrypted.map(|stream| Box::new(stream) as _))
    }

    fn unless_plaintext<S>(&self, encrypted: io::Result<S>) -> io::Result<Option<S>> {
        match encrypted {
            // A broker without TLS closes the connection. A certificate error never leads to a plaintext connection.
            Err(error) if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
                let problem = "it closed the connection during the TLS handshake; check its tidemark.raft.tls";
                if self.is_required { Err(io::Error::other(problem)) } else { Ok(None) }
            }
            result => result.map(Some),
        }
    }

    /// Performs the handshake on an incoming connection, unless it is a permitted plaintext connection.
    pub(super) async fn accept(&self, stream: Stream) -> Result<Stream, Close> {
        match stream {
            Stream::Tcp(socket) if starts_with_handshake(&socket).await? => {
                self.context.accept(socket).await.map_err(|error| match error.kind() {
                    io::ErrorKind::InvalidData => Close::Unauthenticated(error.to_string()),
                    _ => error.into(),
                })
            }
            _ if self.is_required => {
                Err(Close::Unauthenticated("it sent plain text, but tidemark.raft.tls=required".into()))
            }
            stream => Ok(stream),
        }
    }

    /// Checks that the certificate of an accepted connection belongs to the broker that the peer claims to be.
    pub(super) fn verify(&self, stream: &Stream, broker_id: i32) -> Result<(), Close> {
        let name = self.name_of(broker_id);
        if stream.tls().is_none_or(|tls| tls.peer_has_name(&name)) {
            return Ok(());
        }
        Err(Close::Unauthenticated(format!("its certificate is for another broker or cluster than {name}")))
    }

    fn name_of(&self, broker_id: i32) -> String {
        PeerName { broker_id, ..self.name }.to_string()
    }
}
