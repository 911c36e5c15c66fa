//! TLS for client connections: the `ssl.*` settings, the handshake, and advice when it fails.

use std::{
    fmt, io,
    sync::{Arc, Mutex, PoisonError},
    time::SystemTime,
};

use rustls::{
    AlertDescription, CertificateError, ClientConfig, RootCertStore, SupportedProtocolVersion,
    crypto::CryptoProvider,
    pki_types::ServerName,
    version::{TLS12, TLS13},
};
use tokio::io::BufReader;
use tokio_rustls::TlsConnector;

use super::{Properties, SettingError, source::PemSource, verifier::ChainVerifier};
use crate::connector::Stream;

const TRUST_KEYS: [&str; 4] =
    ["ssl.truststore.location", "ssl.truststore.certificates", "ssl.ca.location", "ssl.ca.pem"];
const CHAIN_KEYS: [&str; 4] =
    ["ssl.keystore.location", "ssl.keystore.certificate.chain", "ssl.certificate.location", "ssl.certificate.pem"];
const PRIVATE_KEYS: [&str; 4] = ["ssl.keystore.location", "ssl.keystore.key", "ssl.key.location", "ssl.key.pem"];
const VERSIONS_KEY: &str = "ssl.enabled.protocols";
const SUITES_KEY: &str = "ssl.cipher.suites";

/// Without a buffer, rustls reads the socket 4 KiB at a time.
const READ_BUFFER_BYTES: usize = 32 * 1024;

/// A TLS configuration. New connections use renewed certificate files without a restart.
pub(crate) struct Tls {
    settings: Settings,
    loaded: Mutex<LoadedConfig>,
}

struct LoadedConfig {
    modified: Vec<SystemTime>,
    config: Arc<ClientConfig>,
}

struct Settings {
    /// `None` trusts the CAs of the operating system.
    trust: Option<PemSource>,
    /// The client's certificate chain and private key.
    identity: Option<[PemSource; 2]>,
    verify_host: bool,
    versions: Vec<&'static SupportedProtocolVersion>,
    provider: Arc<CryptoProvider>,
}

impl Tls {
    pub(super) fn read(properties: &Properties) -> Result<Self, SettingError> {
        let settings = Settings::read(properties)?;
        let loaded = LoadedConfig { modified: settings.modified(), config: settings.load()? };
        Ok(Self { settings, loaded: Mutex::new(loaded) })
    }

    pub(super) fn has_certificate(&self) -> bool {
        self.settings.identity.is_some()
    }

    /// Runs the handshake with the server at `address` (`host:port`).
    pub(crate) async fn encrypt(&self, address: &str, stream: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        handshake(self.current(), address, stream).await
    }

    fn current(&self) -> Arc<ClientConfig> {
        let modified = self.settings.modified();
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        if loaded.modified != modified {
            match self.settings.load() {
                Ok(config) => *loaded = LoadedConfig { modified, config },
                Err(error) => tracing::warn!(%error, "cannot reload the TLS files; the previous ones stay in use"),
            }
        }
        Arc::clone(&loaded.config)
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Settings { trust, identity, .. } = &self.settings;
        formatter.debug_struct("Tls").field("trust", trust).field("identity", identity).finish_non_exhaustive()
    }
}

impl Settings {
    fn read(properties: &Properties) -> Result<Self, SettingError> {
        let identity = match (PemSource::find(properties, &CHAIN_KEYS), PemSource::find(properties, &PRIVATE_KEYS)) {
            (Some(chain), Some(key)) => Some([chain, key]),
            (None, None) => None,
            (Some(chain), None) => return Err(chain.error("needs its private key; set ssl.keystore.key")),
            (None, Some(key)) => return Err(key.error("needs its certificate; set ssl.keystore.certificate.chain")),
        };
        let is_enabled = |key, name: &str| {
            properties.list(key).is_none_or(|names| names.iter().any(|listed| listed.eq_ignore_ascii_case(name)))
        };
        let versions = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)].into_iter();
        let versions: Vec<_> =
            versions.filter_map(|(name, version)| is_enabled(VERSIONS_KEY, name).then_some(version)).collect();
        if versions.is_empty() {
            return Err(SettingError::new(VERSIONS_KEY, "the list must include TLSv1.2 or TLSv1.3"));
        }
        let mut provider = default_provider();
        provider
            .cipher_suites
            .retain(|suite| is_enabled(SUITES_KEY, &format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")));
        Ok(Self {
            trust: PemSource::find(properties, &TRUST_KEYS),
            identity,
            verify_host: !matches!(properties.raw("ssl.endpoint.identification.algorithm"), Some("" | "none")),
            versions,
            provider: Arc::new(provider),
        })
    }

    fn modified(&self) -> Vec<SystemTime> {
        self.trust.iter().chain(self.identity.iter().flatten()).filter_map(PemSource::modified).collect()
    }

    fn load(&self) -> Result<Arc<ClientConfig>, SettingError> {
        let builder = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&self.versions)
            .map_err(|_| SettingError::new(SUITES_KEY, "no listed suite is supported; add TLS_AES_256_GCM_SHA384"))?;
        let roots = self.roots()?;
        let builder = if self.verify_host {
            builder.with_root_certificates(roots)
        } else {
            let verifier = ChainVerifier { roots, algorithms: self.provider.signature_verification_algorithms };
            builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier))
        };
        Ok(Arc::new(match &self.identity {
            None => builder.with_no_client_auth(),
            Some([chain, key]) => builder
                .with_client_auth_cert(chain.certificates()?, key.private_key()?)
                .map_err(|cause| key.error(format!("has a key that cannot be used with the certificate: {cause}")))?,
        }))
    }

    fn roots(&self) -> Result<RootCertStore, SettingError> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match &self.trust {
            Some(source) => source.certificates()?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        match &self.trust {
            Some(source) if roots.is_empty() => Err(source.error("contains no usable CA certificate")),
            _ => Ok(roots),
        }
    }
}

#[allow(deprecated, reason = "ring lacks post-quantum key exchange, but it is much smaller and faster to build")]
fn default_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

async fn handshake(config: Arc<ClientConfig>, address: &str, stream: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    Ok(Box::new(TlsConnector::from(config).connect(name, BufReader::with_capacity(READ_BUFFER_BYTES, stream)).await?))
}

/// Returns whether the server presents a certificate. No CA is trusted, so the handshake never completes.
pub(super) async fn is_offered(address: &str, stream: Box<dyn Stream>) -> bool {
    let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
    let Ok(builder) = builder.with_safe_default_protocol_versions() else { return false };
    let config = builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth();
    let result = handshake(Arc::new(config), address, stream).await;
    result.is_err_and(|error| matches!(tls_error(&error), Some(rustls::Error::InvalidCertificate(_))))
}

fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// Describes a TLS failure that a retry cannot fix, with the next step. Returns `None` for network errors.
pub(crate) fn explain(error: &io::Error) -> Option<String> {
    use AlertDescription::{CertificateExpired, CertificateRequired, HandshakeFailure, InternalError, ProtocolVersion};
    use CertificateError::{BadSignature, NotValidForNameContext, UnknownIssuer};
    use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage, PeerIncompatible};

    let error = tls_error(error)?;
    let advice = match error {
        InvalidCertificate(UnknownIssuer | BadSignature) => {
            "the server's certificate is not signed by a trusted CA; set ssl.truststore.location to the file of its CA"
        }
        InvalidCertificate(NotValidForNameContext { .. }) => {
            "connect by a host name that the server's certificate lists"
        }
        InvalidCertificate(_) => "the server's certificate is not valid; check this machine's clock, or renew it",
        AlertReceived(InternalError) => return None,
        AlertReceived(CertificateRequired) => "the server requires a client certificate; set ssl.keystore.location",
        AlertReceived(CertificateExpired) => "the client certificate has expired or is not valid yet; renew it",
        AlertReceived(HandshakeFailure | ProtocolVersion) | PeerIncompatible(_) => {
            "the server accepts none of the offered options; check ssl.enabled.protocols and ssl.cipher.suites"
        }
        AlertReceived(_) => "the server rejected the client certificate; check ssl.keystore.location",
        InvalidMessage(_) => "the server does not use TLS on this port; check the port and security.protocol",
        _ => return None,
    };
    Some(format!("{advice} ({error})"))
}
