//! TLS for client connections: the `ssl.*` settings and the handshake. `advice` describes its failures.

use std::{fmt, io, sync::Arc};

use rustls::{
    ClientConfig, RootCertStore, SupportedProtocolVersion,
    crypto::CryptoProvider,
    pki_types::{ServerName, UnixTime},
    sign::SingleCertAndKey,
    version::{TLS12, TLS13},
};
use tidemark_system::Mutex;
use tidemark_tls::{Identity, Keystore, Role, Snapshot, Store, Trust, Verifier, explained, validity_problem};
use tokio::io::BufReader;
use tokio_rustls::{TlsConnector, client::TlsStream};

pub(crate) use super::advice::explain;
use super::{
    Properties, SettingError,
    advice::{StreamWithDefects, tls_error, with_defects},
    stores::{self, TRUST_KEYS, setting_error},
};
use crate::stream::Stream;

const VERSIONS_KEY: &str = "ssl.enabled.protocols";
const SUITES_KEY: &str = "ssl.cipher.suites";

/// Without a buffer, rustls reads the socket 4 KiB at a time.
const READ_BUFFER_BYTES: usize = 32 * 1024;

/// A TLS configuration. New connections use renewed certificate files without a restart.
pub(crate) struct Tls {
    settings: Settings,
    /// The content that was read last, and the last configuration that could be built.
    loaded: Mutex<(Snapshot, Arc<Loaded>)>,
}

struct Loaded {
    config: Arc<ClientConfig>,
    identity: Option<Identity>,
}

struct Settings {
    /// `None` trusts the CAs of the operating system.
    truststore: Option<Store>,
    /// The place where errors advise adding a CA.
    truststore_name: String,
    keystore: Option<Keystore>,
    revocations: Option<Store>,
    verify_host: bool,
    versions: Vec<&'static SupportedProtocolVersion>,
    provider: Arc<CryptoProvider>,
    alpn: Option<String>,
}

/// TLS to a server of another protocol than Kafka's. The default trusts the CAs of the operating system.
#[derive(Debug, Clone, Default)]
pub struct TlsOptions {
    /// The CAs.
    pub truststore: Option<Store>,
    /// The setting in which errors advise naming a CA.
    pub truststore_name: String,
    /// The client's key and certificate.
    pub keystore: Option<Keystore>,
    /// Whether the server's certificate may lack its host name.
    pub ignores_host: bool,
    /// Whether TLS 1.2 is refused.
    pub needs_tls13: bool,
    /// The protocol that the handshake asks for.
    pub alpn: Option<String>,
}

impl Tls {
    pub(super) fn read(properties: &Properties) -> Result<Self, SettingError> {
        Self::new(Settings::read(properties)?)
    }

    /// Reads the settings for a token endpoint. Java has them in the options of the login module, and librdkafka has
    /// keys of their own for the CA.
    pub(super) fn for_endpoint(properties: &Properties, options: &Properties) -> Result<Self, SettingError> {
        let mut settings = Settings::read(options)?;
        settings.truststore_name = format!("the option {} of sasl.jaas.config", settings.truststore_name);
        if settings.truststore.is_none()
            && let Some(store) = stores::truststore(properties, &["https.ca.location", "https.ca.pem"])
        {
            (settings.truststore_name, settings.truststore) = (store.key().to_owned(), Some(store));
        }
        Self::new(settings)
    }

    /// Trusts the CAs in a PEM file, or those of the operating system.
    pub(super) fn trusting(ca_file: Option<&str>) -> Result<Self, SettingError> {
        let mut settings = Settings::read(&Properties::new(ca_file.map(|path| ("ssl.ca.location", path))))?;
        "a CA file for this server".clone_into(&mut settings.truststore_name);
        Self::new(settings)
    }

    pub(super) fn of(options: TlsOptions) -> Result<Self, SettingError> {
        let TlsOptions { truststore, truststore_name, keystore, ignores_host, needs_tls13, alpn } = options;
        let (versions, provider) =
            (if needs_tls13 { vec![&TLS13] } else { vec![&TLS13, &TLS12] }, Arc::new(default_provider()));
        Self::new(Settings {
            truststore,
            truststore_name,
            keystore,
            revocations: None,
            verify_host: !ignores_host,
            versions,
            provider,
            alpn,
        })
    }

    fn new(settings: Settings) -> Result<Self, SettingError> {
        let stores = settings.snapshot();
        let loaded = settings.load(&stores)?;
        Ok(Self { settings, loaded: Mutex::new((stores, loaded)) })
    }

    pub(super) fn has_certificate(&self) -> bool {
        self.settings.keystore.is_some()
    }

    /// Runs the handshake with the server at `address` (`host:port`).
    pub(crate) async fn encrypt(&self, address: &str, stream: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        let (loaded, now) = (self.current(), UnixTime::now());
        let defects = loaded
            .identity
            .iter()
            .flat_map(|own| validity_problem(own.certificate(), now).into_iter().chain(own.defects(Role::Client, now)));
        let defects: Vec<_> = defects.collect();
        let stream = handshake(loaded.config.clone(), address, stream).await;
        let stream = Box::new(stream.map_err(|error| with_defects(error, &defects))?);
        Ok(if defects.is_empty() { stream } else { Box::new(StreamWithDefects { stream, defects }) })
    }

    /// Runs the handshake only to get the server's verified certificate.
    pub(crate) async fn certificate_of(&self, address: &str, stream: Box<dyn Stream>) -> io::Result<Option<Vec<u8>>> {
        let stream = handshake(self.current().config.clone(), address, stream).await?;
        Ok(stream.get_ref().1.peer_certificates().and_then(<[_]>::first).map(|own| own.to_vec()))
    }

    /// Returns the configuration for a handshake that the HTTP client runs.
    pub(super) fn config(&self) -> Arc<ClientConfig> {
        self.current().config.clone()
    }

    fn current(&self) -> Arc<Loaded> {
        let mut loaded = self.loaded.lock();
        let stores = loaded.0.read_again();
        if stores != loaded.0 {
            match self.settings.load(&stores) {
                Ok(new) => loaded.1 = new,
                Err(error) => tracing::warn!(%error, "cannot reload the TLS files; the previous ones stay in use"),
            }
            loaded.0 = stores;
        }
        Arc::clone(&loaded.1)
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Settings { truststore, keystore, .. } = &self.settings;
        formatter.debug_struct("Tls").field("trust", truststore).field("identity", keystore).finish_non_exhaustive()
    }
}

impl Settings {
    fn read(properties: &Properties) -> Result<Self, SettingError> {
        let keystore = stores::keystore(properties)?;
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
        let truststore = stores::truststore(properties, &TRUST_KEYS);
        Ok(Self {
            truststore_name: truststore.as_ref().map_or(TRUST_KEYS[0], Store::key).to_owned(),
            truststore,
            keystore,
            revocations: stores::revocations(properties),
            verify_host: !matches!(properties.raw("ssl.endpoint.identification.algorithm"), Some("" | "none")),
            versions,
            provider: Arc::new(provider),
            alpn: None,
        })
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::read(self.keystore.as_ref(), self.truststore.as_ref()).with_revocations(self.revocations.as_ref())
    }

    fn load(&self, stores: &Snapshot) -> Result<Arc<Loaded>, SettingError> {
        let builder = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&self.versions)
            .map_err(|_| SettingError::new(SUITES_KEY, "no listed suite is supported; add TLS_AES_256_GCM_SHA384"))?;
        let identity = stores.identity(&self.provider).map_err(setting_error)?;
        let trust = stores.trust_or(Trust::system).map_err(setting_error)?;
        let mut verifier = Verifier::new(trust.named(self.truststore_name.clone()), &self.provider);
        verifier.checks_host = self.verify_host;
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match &identity {
            None => builder.with_no_client_auth(),
            Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own.certified.clone()))),
        };
        config.alpn_protocols.extend(self.alpn.clone().map(String::into_bytes));
        Ok(Arc::new(Loaded { config: Arc::new(config), identity }))
    }
}

#[allow(deprecated, reason = "ring lacks post-quantum key exchange, but it is much smaller and faster to build")]
fn default_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

async fn handshake(
    config: Arc<ClientConfig>,
    address: &str,
    stream: Box<dyn Stream>,
) -> io::Result<TlsStream<BufReader<Box<dyn Stream>>>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let connect = TlsConnector::from(config).connect(name, BufReader::with_capacity(READ_BUFFER_BYTES, stream));
    explained(Box::pin(connect)).await
}

/// Returns whether the server presents a certificate. No CA is trusted, so the handshake never completes.
pub(crate) async fn is_offered(address: &str, stream: Box<dyn Stream>) -> bool {
    let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
    let Ok(builder) = builder.with_safe_default_protocol_versions() else { return false };
    let config = builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth();
    let result = handshake(Arc::new(config), address, stream).await;
    result.is_err_and(|error| matches!(tls_error(&error), Some(rustls::Error::InvalidCertificate(_))))
}
