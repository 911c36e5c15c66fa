//! The certificates of one port, which can be replaced while it serves, and the handshakes that use them.

use std::{io, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    client::Resumption,
    pki_types::{CertificateDer, UnixTime},
    server::{NoServerSessionStorage, WebPkiClientVerifier, danger::ClientCertVerifier},
    sign::{CertifiedKey, SingleCertAndKey},
};
use tidemark_wire::Secret;
use tokio::net::TcpStream;

use super::{
    pem::{PemSource, TlsError},
    settings::{ClientAuth, TlsSettings, provider},
    stream::TlsStream,
};
use crate::os::network::Stream;

/// The content type of the record that starts every TLS connection.
const HANDSHAKE_RECORD: u8 = 0x16;

/// The TLS configuration of one port. A reload affects new connections only.
#[derive(Debug)]
pub struct TlsContext {
    settings: TlsSettings,
    current: ArcSwap<Configuration>,
}

/// The content of the stores at one moment.
#[derive(Debug, PartialEq)]
struct Stores {
    keystore: Secret,
    truststore: Option<Secret>,
}

#[derive(Debug)]
struct Configuration {
    stores: Stores,
    certificate: CertificateDer<'static>,
    verifier: Arc<dyn ClientCertVerifier>,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

impl TlsContext {
    /// Reads the stores.
    ///
    /// # Errors
    /// A store cannot be read, or the key does not belong to the certificate.
    pub fn load(settings: TlsSettings) -> Result<Self, TlsError> {
        let current = Configuration::new(&settings, Stores::read(&settings)?)?;
        Ok(Self { settings, current: ArcSwap::from_pointee(current) })
    }

    /// Returns whether a handshake without a client certificate fails.
    pub fn requires_client_certificate(&self) -> bool {
        self.settings.client_auth == ClientAuth::Required
    }

    /// Returns whether the handshake asks the client for a certificate.
    pub fn asks_for_client_certificate(&self) -> bool {
        self.settings.client_auth != ClientAuth::None
    }

    /// Reads the stores again and returns whether they have changed. `check` may reject a new certificate.
    ///
    /// # Errors
    /// The new content is unusable. The previous configuration stays in use.
    pub fn reload(&self, check: impl FnOnce(&[u8]) -> Result<(), String>) -> Result<bool, TlsError> {
        let (stores, current) = (Stores::read(&self.settings)?, self.current.load());
        if stores == current.stores {
            return Ok(false);
        }
        let new = Configuration::new(&self.settings, stores)?;
        if new.certificate != current.certificate {
            check(&new.certificate).map_err(|problem| self.settings.keystore.error(problem))?;
        }
        self.current.store(Arc::new(new));
        Ok(true)
    }

    /// Returns the certificate that this port presents, in DER.
    pub fn certificate(&self) -> Vec<u8> {
        self.current.load().certificate.to_vec()
    }

    /// Verifies the client certificate of an open connection again, with the current truststore.
    ///
    /// # Errors
    /// A new handshake with this certificate would fail.
    pub fn verify_client(&self, stream: &TlsStream, now_ms: i64) -> io::Result<()> {
        let (certificate, chain) = stream.peer_chain().split_first().ok_or(io::ErrorKind::InvalidData)?;
        let now = UnixTime::since_unix_epoch(Duration::from_millis(now_ms.max(0).unsigned_abs()));
        self.current.load().verifier.verify_client_cert(certificate, chain, now).map(drop).map_err(io::Error::other)
    }

    /// Performs the server's side of the handshake. The caller limits its duration.
    ///
    /// # Errors
    /// `InvalidData` if the peer does not use TLS or the handshake fails; otherwise the socket's error.
    pub async fn accept(&self, socket: TcpStream) -> io::Result<Stream> {
        // No alert is sent: a Java client without TLS reads its first bytes as a length of 352 MB and runs out of
        // memory.
        if !starts_with_handshake(&socket).await? {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the peer sent plain text to a TLS port"));
        }
        let config = self.current.load().server.clone();
        Box::pin(TlsStream::accept(config, socket)).await
    }

    /// Connects to a server whose certificate must be valid for `name`, and presents this port's certificate.
    ///
    /// # Errors
    /// `InvalidData` if the handshake fails; otherwise the socket's error.
    pub async fn connect(&self, host: &str, port: u16, name: &str) -> io::Result<Stream> {
        let config = self.current.load().client.clone();
        Box::pin(TlsStream::connect(config, host, port, name)).await
    }
}

/// Waits for the first byte of a connection, without consuming it, and returns whether it starts a TLS handshake.
///
/// # Errors
/// `UnexpectedEof` if the peer closes the connection first.
pub async fn starts_with_handshake(socket: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    match socket.peek(&mut first).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(first == [HANDSHAKE_RECORD]),
    }
}

/// Returns the configuration of an HTTPS client. Without a truststore it trusts the operating system's authorities.
pub(in crate::os::network) fn web_client(truststore: Option<&PemSource>) -> io::Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    match truststore {
        Some(source) => roots = source.read().and_then(|text| source.authorities(&text)).map_err(io::Error::other)?,
        None => _ = roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs),
    }
    let builder = ClientConfig::builder_with_provider(provider(&[])).with_safe_default_protocol_versions();
    Ok(Arc::new(builder.map_err(io::Error::other)?.with_root_certificates(roots).with_no_client_auth()))
}

impl Stores {
    fn read(settings: &TlsSettings) -> Result<Self, TlsError> {
        let keystore = settings.keystore.read()?;
        Ok(Self { keystore, truststore: settings.truststore.as_ref().map(PemSource::read).transpose()? })
    }
}

impl Configuration {
    fn new(settings: &TlsSettings, stores: Stores) -> Result<Self, TlsError> {
        let (keystore, provider) = (&settings.keystore, provider(&settings.cipher_suites));
        let (key, chain) = (keystore.private_key(&stores.keystore)?, keystore.certificates(&stores.keystore)?);
        let certificate = chain[0].clone();
        let identity = CertifiedKey::from_der(chain, key, &provider).map_err(|cause| match cause {
            rustls::Error::InconsistentKeys(_) => {
                keystore.error("the private key does not belong to the first certificate; put its certificate first")
            }
            cause => keystore.error(format!(
                "{cause}; use an X.509 v3 certificate with an RSA (2048 to 4096 bits), P-256, P-384 or Ed25519 key"
            )),
        })?;
        let identity = Arc::new(SingleCertAndKey::from(identity));
        let roots = Arc::new(match settings.truststore.as_ref().zip(stores.truststore.as_ref()) {
            Some((source, text)) => source.authorities(text)?,
            None => RootCertStore::empty(),
        });
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        let verifier = match settings.client_auth {
            ClientAuth::None => Ok(WebPkiClientVerifier::no_client_auth()),
            ClientAuth::Requested => verifier.allow_unauthenticated().build(),
            ClientAuth::Required => verifier.build(),
        };
        let verifier = verifier.map_err(|cause| keystore.error(cause))?;
        let versions = settings.protocol_versions();
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&versions)
            .map_err(|cause| keystore.error(cause))?
            .with_client_cert_verifier(verifier.clone())
            .with_cert_resolver(identity.clone());
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .map_err(|cause| keystore.error(cause))?
            .with_root_certificates(roots)
            .with_client_cert_resolver(identity);
        // A resumed session skips the verification of the peer's certificate, which may have expired since.
        client.resumption = Resumption::disabled();
        if settings.client_auth != ClientAuth::None {
            server.send_tls13_tickets = 0;
            server.session_storage = Arc::new(NoServerSessionStorage {});
        }
        Ok(Self { stores, certificate, verifier, server: Arc::new(server), client: Arc::new(client) })
    }
}
