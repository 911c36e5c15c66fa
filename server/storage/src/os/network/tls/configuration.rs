//! Builds the configurations of rustls from the content of the stores.

use std::{io, sync::Arc};

use rustls::{ClientConfig, ServerConfig, client::Resumption, server::NoServerSessionStorage, sign::SingleCertAndKey};
use tidemark_tls::{Identity, Snapshot, Store, StoreError, Trust, Verifier};

use super::settings::{ClientAuth, TlsSettings, provider};

/// The place where the CA of an identity provider is named.
const WEB_TRUSTSTORE: &str = "the option ssl.truststore.location of the listener's oauthbearer.sasl.jaas.config";

/// The configurations of one port for one content of its stores.
#[derive(Debug)]
pub(super) struct Configuration {
    pub stores: Snapshot,
    pub identity: Identity,
    pub verifier: Arc<Verifier>,
    pub server: Arc<ServerConfig>,
    pub client: Arc<ClientConfig>,
}

impl Configuration {
    pub fn new(settings: &TlsSettings, stores: &Snapshot) -> Result<Self, StoreError> {
        let (keystore, provider) = (&settings.keystore.main, provider(&settings.cipher_suites));
        let identity = stores.identity(&provider)?.ok_or_else(|| keystore.error("there is no keystore"))?;
        identity.exposure.clone().map_or(Ok(()), Err)?;
        let resolver = Arc::new(SingleCertAndKey::from(identity.certified.clone()));
        let mut verifier = Verifier::new(stores.trust_or(Trust::none)?, &provider);
        verifier.requires_client = settings.client_auth == ClientAuth::Required;
        verifier.defers_client = settings.client_auth == ClientAuth::Unverified;
        let (verifier, versions) = (Arc::new(verifier), settings.protocol_versions());
        let server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&versions)
            .map_err(|cause| keystore.error(cause))?;
        let mut server = match settings.client_auth {
            ClientAuth::None => server.with_no_client_auth(),
            _ => server.with_client_cert_verifier(verifier.clone()),
        }
        .with_cert_resolver(resolver.clone());
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .map_err(|cause| keystore.error(cause))?
            .dangerous()
            .with_custom_certificate_verifier(verifier.clone())
            .with_client_cert_resolver(resolver);
        // A resumed session skips the verification of the peer's certificate, which may have expired since.
        client.resumption = Resumption::disabled();
        if settings.client_auth != ClientAuth::None {
            server.send_tls13_tickets = 0;
            server.session_storage = Arc::new(NoServerSessionStorage {});
        }
        Ok(Self { stores: stores.clone(), identity, verifier, server: Arc::new(server), client: Arc::new(client) })
    }
}

/// Returns the configuration of an HTTPS client. Without a truststore it trusts the operating system's authorities.
pub(in crate::os::network) fn web_client(truststore: Option<&Store>) -> io::Result<Arc<ClientConfig>> {
    let (trust, provider) = (Snapshot::read(None, truststore).trust().map_err(io::Error::other)?, provider(&[]));
    let trust = trust.unwrap_or_else(Trust::system).named(WEB_TRUSTSTORE.to_owned());
    let verifier = Arc::new(Verifier::new(trust, &provider));
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(io::Error::other)?.dangerous().with_custom_certificate_verifier(verifier);
    Ok(Arc::new(builder.with_no_client_auth()))
}
