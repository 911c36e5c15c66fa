//! Gives the HTTP bridge the broker's TLS acceptor, its user store and its connections to other brokers.

use std::{io, net::IpAddr, sync::Arc};

use futures_util::future::BoxFuture;
use tidemark_bridge_http::{
    AcceptedConnection, ByteStream, Caller, ConnectionWithLogins, Credential, Host, Identity, LoginFailure, Logins,
    Peers, Tls,
};
use tidemark_server::{
    auth::{Login, LoginError, Principal},
    config::Config,
    net::{ClientCertificate, HttpAdmission, Requirements, TlsAcceptor},
    node::{BridgeStream, LocalConnector, Node},
};
use tokio::{
    net::TcpStream,
    sync::{Mutex, mpsc},
};

use super::{connector::LocalClients, http::client_config};

/// `login_required` is `tidemark.http.login.required`, or `None` for `auto`.
pub(super) fn host(node: &Node, config: &Config, clients: LocalClients, login_required: Option<bool>) -> Host {
    let port = (node.http_tls(), &config.security.http_ways_in[..]);
    let (tls, logins) = admission(node.http_admission(), port, config, clients, login_required);
    let peers = BrokerPeers {
        node_id: config.storage.node_id,
        brokers: node.local_connector(),
        incoming: Mutex::new(node.bridge_streams()),
    };
    Host { tls, logins: Some(logins), peers: Some(Arc::new(peers)) }
}

/// Returns the TLS and the logins of one port.
pub(super) fn admission(
    admission: Arc<HttpAdmission>,
    (tls, ways_in): (Option<TlsAcceptor>, &[Requirements]),
    config: &Config,
    clients: LocalClients,
    login_required: Option<bool>,
) -> (Option<Arc<dyn Tls>>, Arc<dyn Logins>) {
    let has_acls = config.api.authorizer.is_some();
    let has_credentials = |way: &Requirements| {
        way.needs_certificate || !way.mechanisms.is_empty() || !way.accounts.is_empty() || way.tokens.is_some()
    };
    let checks_credentials =
        has_acls || login_required == Some(true) || tls.is_some() || ways_in.iter().any(has_credentials);
    let logins = BrokerLogins { clients, admission, certificate: None, has_acls, login_required, checks_credentials };
    (tls.map(|acceptor| Arc::new(BrokerTls { acceptor, logins: Some(logins.clone()) }) as _), Arc::new(logins))
}

/// Returns TLS for a port on which no broker checks the certificates.
pub fn tls(acceptor: TlsAcceptor) -> Arc<dyn Tls> {
    Arc::new(BrokerTls { acceptor, logins: None })
}

fn identity(login: &Login) -> Identity {
    Identity { principal: login.principal.as_str().into(), expires_ms: login.expires_ms }
}

struct BrokerTls {
    acceptor: TlsAcceptor,
    logins: Option<BrokerLogins>,
}

#[deny(clippy::missing_trait_methods)]
impl Tls for BrokerTls {
    fn accept(&self, stream: TcpStream, address: IpAddr) -> BoxFuture<'_, io::Result<AcceptedConnection>> {
        Box::pin(async move { Ok(self.accept_with_logins(stream, address).await?.0) })
    }

    fn accept_with_logins(
        &self,
        stream: TcpStream,
        address: IpAddr,
    ) -> BoxFuture<'_, io::Result<ConnectionWithLogins>> {
        Box::pin(async move {
            let (stream, login) = self.acceptor.accept(stream).await?;
            let logins = self.logins.as_ref().and_then(|logins| {
                let certificate = Some(logins.admission.certificate(&stream, address)?);
                Some(Arc::new(BrokerLogins { certificate, ..logins.clone() }) as _)
            });
            // With a broker, the listeners decide whom the certificate identifies.
            let identity = login.as_ref().filter(|_| self.logins.is_none()).map(identity);
            Ok((AcceptedConnection { stream: Box::new(stream), address, identity }, logins))
        })
    }
}

#[derive(Clone)]
struct BrokerLogins {
    clients: LocalClients,
    admission: Arc<HttpAdmission>,
    /// The certificate of the connection for which these logins were made.
    certificate: Option<ClientCertificate>,
    has_acls: bool,
    login_required: Option<bool>,
    checks_credentials: bool,
}

impl BrokerLogins {
    async fn verify(&self, credential: Credential, address: IpAddr) -> Result<Login, LoginFailure> {
        let none = ClientCertificate::default();
        let certificate = self.certificate.as_ref().unwrap_or(&none);
        let login = match credential {
            Credential::None => self.admission.without_login(certificate, address, self.login_required),
            Credential::Password { user, password } => {
                self.admission.password((&user, &password), certificate, address).await.ok()
            }
            Credential::Token(token) => match self.admission.bearer(&token, certificate, address).await {
                Err(error) if error == LoginError::KEYS_UNAVAILABLE => {
                    let (address, cause) = ("the identity provider".to_owned(), error.to_string());
                    return Err(LoginFailure::Unavailable(tidemark_client::ClientError::Connect { address, cause }));
                }
                verified => verified.ok(),
            },
            // Another broker has admitted this caller.
            Credential::Connection(Identity { principal, expires_ms }) => {
                Principal::parse(&principal).map(|principal| Login { principal, expires_ms })
            }
        };
        login.ok_or(LoginFailure::Rejected)
    }
}

#[deny(clippy::missing_trait_methods)]
impl Logins for BrokerLogins {
    fn checks_credentials(&self) -> bool {
        self.checks_credentials
    }

    fn log_in(&self, credential: Credential, address: IpAddr) -> BoxFuture<'_, Result<Option<Caller>, LoginFailure>> {
        if !self.checks_credentials && matches!(credential, Credential::None) {
            return Box::pin(async { Ok(None) });
        }
        Box::pin(async move {
            let login = self.verify(credential, address).await?;
            let session_key = match &login.principal {
                // An ACL can name a host, so the addresses of a principal must not share a connection.
                principal if self.has_acls => format!("{address} {}", principal.as_str()),
                principal if *principal == Principal::anonymous() => return Ok(None),
                principal => principal.as_str().to_owned(),
            };
            let clients = self.clients.clone();
            Ok(Some(Caller {
                identity: identity(&login),
                session_key: session_key.into_bytes(),
                client_config: Box::new(move || client_config(&clients, login.principal, address)),
            }))
        })
    }

    fn unverified(&self) -> Option<&tidemark_server_gateway::Unverified> {
        None
    }
}

struct BrokerPeers {
    node_id: i32,
    brokers: LocalConnector,
    incoming: Mutex<mpsc::Receiver<BridgeStream>>,
}

#[deny(clippy::missing_trait_methods)]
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
