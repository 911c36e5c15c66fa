//! The services that the program around a gateway provides: TLS, logins, and connections to other brokers' gateways.

use std::{io, net::IpAddr, sync::Arc};

use futures_util::future::BoxFuture;
use tidemark_client::{ClientConfig, ClientError};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};

/// The principal of callers that have not logged in.
pub const ANONYMOUS: &str = "User:ANONYMOUS";

/// The optional services. The default is plain TCP without logins and without forwarding.
#[derive(Clone, Default)]
pub struct Host {
    /// Makes the gateway serve TLS.
    pub tls: Option<Arc<dyn Tls>>,
    /// Authenticates callers. Without it, all requests use the gateway's own client.
    pub logins: Option<Arc<dyn Logins>>,
    /// Lets any node serve any consumer instance.
    pub peers: Option<Arc<dyn Peers>>,
}

/// A connection that carries the gateway's protocol.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for S {}

/// An accepted connection.
pub struct AcceptedConnection {
    /// The stream, after decryption.
    pub stream: Box<dyn ByteStream>,
    /// The address of the client.
    pub address: IpAddr,
    /// The identity from a client certificate, or from the node that forwards requests.
    pub identity: Option<Identity>,
}

/// Accepts TLS connections.
pub trait Tls: Send + Sync {
    /// Performs the handshake. The gateway limits its duration.
    fn accept(&self, stream: TcpStream, address: IpAddr) -> BoxFuture<'_, io::Result<AcceptedConnection>>;

    /// Like [`Self::accept`]. If the client's certificate decides which logins are possible, this also returns the
    /// [`Logins`] that replace those of the [`Host`] for this connection, except for requests that a proxy passes on.
    fn accept_with_logins(
        &self,
        stream: TcpStream,
        address: IpAddr,
    ) -> BoxFuture<'_, io::Result<ConnectionWithLogins>> {
        Box::pin(async move { Ok((self.accept(stream, address).await?, None)) })
    }
}

/// The result of [`Tls::accept_with_logins`].
pub type ConnectionWithLogins = (AcceptedConnection, Option<Arc<dyn Logins>>);

/// Connects the gateways of one cluster. The receiving gateway trusts the principal and the address.
pub trait Peers: Send + Sync {
    /// The id of this node.
    fn node_id(&self) -> i32;
    /// Opens a connection to another node's gateway for the client `principal` at `address`.
    fn connect<'a>(
        &'a self,
        node_id: i32,
        principal: &'a str,
        address: IpAddr,
    ) -> BoxFuture<'a, io::Result<Box<dyn ByteStream>>>;
    /// Waits for a connection from another node. The future must be safe to cancel.
    fn accept(&self) -> BoxFuture<'_, Option<AcceptedConnection>>;
}

/// Authenticates the callers of the gateway.
pub trait Logins: Send + Sync {
    /// Whether the gateway reads credentials. Without security settings, they are meant for a proxy.
    fn checks_credentials(&self) -> bool;
    /// Checks the credential of one request. `None` means that the request may use the gateway's own client.
    fn log_in(&self, credential: Credential, address: IpAddr) -> BoxFuture<'_, Result<Option<Caller>, LoginFailure>>;

    /// Returns what the client of a port for devices has presented in its handshake.
    fn unverified(&self) -> Option<&Unverified> {
        None
    }
}

/// A certificate whose key the client has, and which nobody has vouched for yet. It admits none of the broker's users.
#[derive(Debug, Default)]
pub struct Unverified {
    /// The certificates in DER, with the client's own first. There may be none.
    pub chain: Vec<Vec<u8>>,
    /// The host name that the client has asked for.
    pub server_name: Option<String>,
}

#[deny(clippy::missing_trait_methods)]
impl Logins for Unverified {
    fn checks_credentials(&self) -> bool {
        true
    }

    fn log_in(&self, _: Credential, _: IpAddr) -> BoxFuture<'_, Result<Option<Caller>, LoginFailure>> {
        Box::pin(async { Err(LoginFailure::Rejected) })
    }

    fn unverified(&self) -> Option<&Unverified> {
        Some(self)
    }
}

/// The proof of identity in a request. It does not implement `Debug`, because it contains secrets.
pub enum Credential {
    /// The request is anonymous.
    None,
    /// A password, as in HTTP Basic.
    Password {
        /// The user name.
        user: String,
        /// The password.
        password: String,
    },
    /// A token, as in HTTP Bearer.
    Token(String),
    /// The identity of the connection, which is already verified.
    Connection(Identity),
}

/// An authenticated client.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The principal, such as `User:alice`. It owns the consumer instances that it creates.
    pub principal: Arc<str>,
    /// When the token or certificate expires, in milliseconds since 1970.
    pub expires_ms: Option<i64>,
}

/// The result of a successful login.
pub struct Caller {
    /// The authenticated client.
    pub identity: Identity,
    /// Callers with the same key have the same permissions, and share one client.
    pub session_key: Vec<u8>,
    /// Returns the settings of that client. The gateway calls it only if it has no client for the key.
    pub client_config: Box<dyn FnOnce() -> ClientConfig + Send>,
}

/// The reason why a login did not succeed.
#[derive(Debug)]
pub enum LoginFailure {
    /// The credential is missing or wrong. The response is the same for every cause.
    Rejected,
    /// The cluster could not check the credential.
    Unavailable(ClientError),
}
