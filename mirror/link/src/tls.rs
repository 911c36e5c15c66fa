//! Mutual TLS 1.3 in which each side knows the other by the digest of its certificate.
//!
//! Neither dates nor host names are checked, so a wrong clock and a load balancer do no harm. Sessions are never
//! resumed, so every connection proves its key. The edge names the core's key that it knows in ALPN.

use std::sync::{Arc, OnceLock};

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, PeerIncompatible, ServerConfig,
    SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{CryptoProvider, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        Acceptor, NoServerSessionStorage,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::{CertifiedKey, SingleCertAndKey},
    version::TLS13,
};
use tokio_rustls::{LazyConfigAcceptor, StartHandshake, TlsConnector};

use crate::{
    error::{Result, temporary},
    host::Wire,
    key::{CERTIFICATE_NAME, digest},
};

const ALPN_PREFIX: &str = "tidemark-link/";
const INTERCEPTED: &str = "the certificate is not the core's, so a proxy or a load balancer intercepts TLS, which the link does not support; let it pass this connection through unchanged";
const OTHER_CORE: &str = "this core does not have the key that the edge knows, so it is another core or has lost its data; check the address, or join with a new token";
const NO_LINK: &str = "the port does not speak the edge link; the core may be down or too old, because it needs Tidemark 0.1.1 or later and --edge-listen on this port";

#[allow(deprecated, reason = "ring is the provider that the program uses")]
fn default_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Accepts the server with one pin, or any client. The caller looks up a client's pin after the handshake.
#[derive(Debug, Default)]
struct Verifier {
    pin: String,
    mismatch: OnceLock<&'static str>,
}

/// Both traits have the same functions for signatures.
macro_rules! signature_checks {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(PeerIncompatible::Tls12NotOffered.into())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, certificate, signed, &default_provider().signature_verification_algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            default_provider().signature_verification_algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    signature_checks!();

    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if digest(certificate) == self.pin {
            return Ok(ServerCertVerified::assertion());
        }
        // A proxy may copy the subject of the core's certificate, but not its issuer.
        let names = certificate.windows(CERTIFICATE_NAME.len()).filter(|part| *part == CERTIFICATE_NAME.as_bytes());
        self.mismatch.get_or_init(|| if names.count() > 1 { OTHER_CORE } else { INTERCEPTED });
        Err(CertificateError::UnknownIssuer.into())
    }
}

impl ClientCertVerifier for Verifier {
    signature_checks!();

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }
}

/// Runs the edge's side of the handshake. `host` is sent for load balancers that route by it.
pub(crate) async fn connect(wire: Wire, host: &str, core_pin: &str, key: Arc<CertifiedKey>) -> Result<Wire> {
    let verifier = Arc::new(Verifier { pin: core_pin.to_owned(), ..Verifier::default() });
    let mut config = ClientConfig::builder_with_provider(default_provider().into())
        .with_protocol_versions(&[&TLS13])
        .map_err(temporary)?
        .dangerous()
        .with_custom_certificate_verifier(verifier.clone())
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
    config.alpn_protocols = vec![format!("{ALPN_PREFIX}{core_pin}").into()];
    config.resumption = Resumption::disabled();
    let name = ServerName::try_from(host.to_owned()).or_else(|_| CERTIFICATE_NAME.try_into()).map_err(temporary)?;
    match TlsConnector::from(Arc::new(config)).connect(name, wire).await {
        Ok(wire) => Ok(Box::new(wire)),
        Err(error) => {
            Err(temporary(match (verifier.mismatch.get(), error.get_ref().and_then(|inner| inner.downcast_ref())) {
                (Some(mismatch), _) => mismatch,
                // A core has no reason to refuse the handshake, so something else speaks TLS there.
                (None, Some(Error::AlertReceived(_) | Error::PeerIncompatible(_))) => INTERCEPTED,
                (None, _) => NO_LINK,
            }))
        }
    }
}

/// The core's side of a handshake, before it has chosen its key.
pub(crate) struct Handshake {
    /// The pin of the core's key that the edge knows.
    pub core_pin: String,
    started: StartHandshake<Wire>,
}

impl Handshake {
    pub async fn begin(wire: Wire) -> Result<Self> {
        let started = LazyConfigAcceptor::new(Acceptor::default(), wire).await?;
        let pin_of = |protocol| Some(str::from_utf8(protocol).ok()?.strip_prefix(ALPN_PREFIX)?.to_owned());
        let core_pin = started.client_hello().alpn().into_iter().flatten().find_map(pin_of).unwrap_or_default();
        Ok(Self { core_pin, started })
    }

    /// Returns the connection, and the pin of the key that the edge has proved to have.
    pub async fn finish(self, key: Arc<CertifiedKey>) -> Result<(Wire, String)> {
        let mut config = ServerConfig::builder_with_provider(default_provider().into())
            .with_protocol_versions(&[&TLS13])
            .map_err(temporary)?
            .with_client_cert_verifier(Arc::new(Verifier::default()))
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
        (config.session_storage, config.send_tls13_tickets) = (Arc::new(NoServerSessionStorage {}), 0);
        let wire = self.started.into_stream(Arc::new(config)).await?;
        let pin = wire.get_ref().1.peer_certificates().and_then(<[_]>::first).map(|certificate| digest(certificate));
        Ok((Box::new(wire), pin.ok_or_else(|| temporary("the edge has no certificate"))?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::{Sealer, StoredKey};

    /// Returns what the edge and the core make of a handshake.
    async fn shake(pin: &str, core: &Arc<CertifiedKey>, edge: &Arc<CertifiedKey>) -> (Result<()>, Result<String>) {
        let (near, far) = tokio::io::duplex(1 << 16);
        let accepted = async { Handshake::begin(Box::new(far)).await?.finish(core.clone()).await };
        let (connected, accepted) = tokio::join!(connect(Box::new(near), "core.example", pin, edge.clone()), accepted);
        (connected.map(drop), accepted.map(|(_, pin)| pin))
    }

    #[tokio::test]
    async fn each_side_needs_the_key_and_not_only_the_certificate() {
        let sealer = Sealer("secret".into());
        let [core, edge, other] = [(); 3].map(|()| StoredKey::generate(&sealer).unwrap().open(&sealer).unwrap());
        let copy_of = |real: &CertifiedKey| Arc::new(CertifiedKey::new(real.cert.clone(), other.key.clone()));
        let pin = digest(&core.cert[0]);
        assert_eq!(shake(&pin, &core, &edge).await, (Ok(()), Ok(digest(&edge.cert[0]))));
        assert_eq!(shake(&pin, &other, &edge).await.0, Err(temporary(OTHER_CORE)));
        assert!(shake(&pin, &copy_of(&core), &edge).await.0.is_err());
        assert!(shake(&pin, &core, &copy_of(&edge)).await.1.is_err());
    }
}
