//! The settings of one TLS port, and the cryptographic provider that follows from them.

use std::sync::Arc;

use rustls::{
    SupportedCipherSuite, SupportedProtocolVersion,
    crypto::{CryptoProvider, ring},
};
use tidemark_tls::{Keystore, Store};

/// The value of `ssl.client.auth`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    /// Clients are not asked for a certificate.
    None,
    /// A client may connect without a certificate, but one that it presents must be valid.
    Requested,
    /// Every client must present a valid certificate.
    Required,
    /// A client may present any certificate whose key it has. It proves nothing until somebody verifies the chain.
    Unverified,
}

/// A version of the TLS protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsVersion {
    /// TLS 1.2.
    Tls12,
    /// TLS 1.3.
    Tls13,
}

/// The settings of one TLS port.
#[derive(Debug, Clone)]
pub struct TlsSettings {
    /// The private key and its certificate chain.
    pub keystore: Keystore,
    /// The authorities that sign the certificates of peers.
    pub truststore: Option<Store>,
    /// The revocation lists for the certificates of peers.
    pub revocations: Option<Store>,
    /// Whether clients present a certificate.
    pub client_auth: ClientAuth,
    /// The enabled protocol versions.
    pub versions: Vec<TlsVersion>,
    /// The enabled cipher suites, out of [`cipher_suite_names`]. An empty list enables all of them.
    pub cipher_suites: Vec<String>,
}

impl TlsSettings {
    pub(super) fn protocol_versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        self.versions.iter().map(|version| version.supported()).collect()
    }
}

impl TlsVersion {
    fn supported(self) -> &'static SupportedProtocolVersion {
        match self {
            Self::Tls12 => &rustls::version::TLS12,
            Self::Tls13 => &rustls::version::TLS13,
        }
    }
}

/// Returns the IANA names of the cipher suites that are supported with any of the given versions.
pub fn cipher_suite_names(versions: &[TlsVersion]) -> Vec<String> {
    let usable = |suite: &&SupportedCipherSuite| versions.iter().any(|version| version.supported() == suite.version());
    ring::ALL_CIPHER_SUITES.iter().filter(usable).map(iana_name).collect()
}

/// Returns the provider, restricted to the named cipher suites unless the list is empty.
#[allow(deprecated, reason = "ring has no post-quantum key exchange, but it is small and builds quickly")]
pub(super) fn provider(cipher_suites: &[String]) -> Arc<CryptoProvider> {
    let mut provider = ring::default_provider();
    provider.cipher_suites.retain(|suite| cipher_suites.is_empty() || cipher_suites.contains(&iana_name(suite)));
    Arc::new(provider)
}

fn iana_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}
