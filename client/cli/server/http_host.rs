//! Gives the HTTP bridge the broker's TLS acceptor, its user store and its connections to other brokers.

use std::{io, net::IpAddr, sync::Arc};

use futures_util::future::BoxFuture;
use tidemark_bridge_http::{
    AcceptedConnection, ByteStream, Caller, Credential, Host, Identity, LoginFailure, Logins, Peers, Tls,
};
use tidemark_server::{
    auth::{Login, Principal},
    config::Config,
    net::{Authenticator, ListenerSecurity, TlsAcceptor},
    node::{BridgeStream, LocalConnector, Node},
};
use tokio::{
    net::TcpStream,
    sync::{Mutex, mpsc},
};

use super::http::client_config;

/// `login_required` is `tidemark.http.login.required`, or `None` for `auto`.
pub(super) fn host(node: &Node, config: &Config, login_required: Option<bool>) -> Host {
    let has_acls = config.api.authorizer.is_some();
    let mut listeners = config.security.listeners.iter().map(|listener| &listener.security);
    // Without ACLs, anonymous HTTP would bypass listeners that all require a login.
    let requires_login = login_required.unwrap_or_else(|| !has_acls && listeners.clone().all(identifies_clients));
    let http = &config.security.http;
    let has_users = listeners.any(|listener| !listener.mechanisms.is_empty())
        || !http.logins.accounts.is_empty()
        || http.logins.tokens.is_some();
    let logins = BrokerLogins {
        brokers: node.local_connector(),
        authenticator: node.http_authenticator(),
        has_acls,
        requires_login,
        checks_credentials: has_acls || requires_login || has_users || http.tls.is_some(),
    };
    let peers = BrokerPeers {
        node_id: config.storage.node_id,
        brokers: node.local_connector(),
        incoming: Mutex::new(node.bridge_streams()),
    };
    Host { tls: node.http_tls().map(tls), logins: Some(Arc::new(logins)), peers: Some(Arc::new(peers)) }
}

fn identifies_clients(listener: &ListenerSecurity) -> bool {
    !listener.mechanisms.is_empty()
        || listener.tls.as_ref().is_some_and(|tls| tls.context.requires_client_certificate())
}

pub(super) fn tls(acceptor: TlsAcceptor) -> Arc<dyn Tls> {
    Arc::new(BrokerTls(acceptor))
}

fn identity(login: &Login) -> Identity {
    Identity { principal: login.principal.as_str().into(), expires_ms: login.expires_ms }
}

struct BrokerTls(TlsAcceptor);

impl Tls for BrokerTls {
    fn accept(&self, stream: TcpStream, address: IpAddr) -> BoxFuture<'_, io::Result<AcceptedConnection>> {
        Box::pin(async move {
            let (stream, login) = self.0.accept(stream).await?;
            Ok(AcceptedConnection { stream: Box::new(stream), address, identity: login.as_ref().map(identity) })
        })
    }
}

struct BrokerLogins {
    brokers: LocalConnector,
    authenticator: Arc<Authenticator>,
    has_acls: bool,
    requires_login: bool,
    checks_credentials: bool,
}

impl BrokerLogins {
    async fn verify(&self, credential: Credential, address: IpAddr) -> Option<Login> {
        match credential {
            Credential::None => {
                (!self.requires_login).then(|| Login { principal: Principal::anonymous(), expires_ms: None })
            }
            Credential::Password { user, password } => {
                self.authenticator.password(&user, &password, address).await.ok()
            }
            Credential::Token(token) => self.authenticator.bearer(&token, address).await.ok(),
            Credential::Connection(Identity { principal, expires_ms }) => {
                Some(Login { principal: Principal::parse(&principal)?, expires_ms })
            }
        }
    }
}

impl Logins for BrokerLogins {
    fn checks_credentials(&self) -> bool {
        self.checks_credentials
    }

    fn log_in(&self, credential: Credential, address: IpAddr) -> BoxFuture<'_, Result<Option<Caller>, LoginFailure>> {
        if !self.checks_credentials && matches!(credential, Credential::None) {
            return Box::pin(async { Ok(None) });
        }
        Box::pin(async move {
            let login = self.verify(credential, address).await.ok_or(LoginFailure::Rejected)?;
            let session_key = match &login.principal {
                // An ACL can name a host, so the addresses of a principal must not share a connection.
                principal if self.has_acls => format!("{address} {}", principal.as_str()),
                principal if *principal == Principal::anonymous() => return Ok(None),
                principal => principal.as_str().to_owned(),
            };
            let brokers = self.brokers.clone();
            Ok(Some(Caller {
                identity: identity(&login),
                session_key: session_key.into_bytes(),
                client_config: Box::new(move || client_config(&brokers, login.principal, address)),
            }))
        })
    }
}

struct BrokerPeers {
    node_id: i32,
    brokers: LocalConnector,
    incoming: Mutex<mpsc::Receiver<BridgeStream>>,
}

impl Peers for BrokerPeers {
    fn node_id(&self) -> i32 {
        self.node_id
    }

    fn connect<'a>(
        &'a self,
        node_id: i32,
        principal: &'a str,
        address: IpAddr,
    ) -> BoxFuture<'a, io::Result<Box<dyn ByteStream>>> {
        Box::pin(async move {
            let principal = Principal::parse(principal).ok_or(io::ErrorKind::InvalidInput)?;
            Ok(Box::new(self.brokers.connect_bridge(node_id, principal, address).await?) as Box<dyn ByteStream>)
        })
    }

    fn accept(&self) -> BoxFuture<'_, Option<AcceptedConnection>> {
        Box::pin(async {
            let (stream, principal, address) = self.incoming.lock().await.recv().await?;
            Some(AcceptedConnection {
                stream: Box::new(stream),
                address,
                identity: Some(identity(&Login { principal, expires_ms: None })),
            })
        })
    }
}
