//! The key of a site with its self-signed certificate, and the sealing of secrets that are stored in a topic.

use std::sync::Arc;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use rcgen::{CertificateParams, DnType, KeyPair, PKCS_ECDSA_P256_SHA256};
use ring::{
    digest::SHA256,
    rand::{SecureRandom, SystemRandom},
};
use rustls::{pki_types::PrivateKeyDer, sign::CertifiedKey};
use serde::{Deserialize, Serialize};
use tidemark_client::wire::Secret;

use crate::error::{Result, refused, temporary};

/// The name in every certificate of the link. It proves nothing, and only tells another core from a proxy in an error.
pub(crate) const CERTIFICATE_NAME: &str = "tidemark-link.invalid";

pub(crate) fn to_text(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

pub(crate) fn from_text(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text).ok()
}

/// Returns the SHA-256 digest as text.
pub(crate) fn digest(bytes: &[u8]) -> String {
    to_text(ring::digest::digest(&SHA256, bytes).as_ref())
}

pub(crate) fn random_bytes<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| temporary("the operating system provides no random numbers"))?;
    Ok(bytes)
}

/// Encrypts under a key that is derived from the cluster's secret, so that reading a topic is not enough to get a key.
pub(crate) struct Sealer(pub Secret);

impl Sealer {
    pub fn seal(&self, secret: &[u8]) -> Result<String> {
        self.0.seal(secret).ok_or_else(|| temporary("the operating system provides no random numbers"))
    }

    pub fn open(&self, sealed: &str) -> Result<Vec<u8>> {
        self.0.open(sealed).ok_or_else(|| refused("a stored key of the link was sealed by another cluster"))
    }
}

/// A key as it is stored.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredKey {
    /// The digest of the certificate, by which the other side knows the key.
    pub pin: String,
    certificate: String,
    sealed: String,
}

impl StoredKey {
    pub fn generate(sealer: &Sealer) -> Result<Self> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(temporary)?;
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::OrganizationalUnitName, CERTIFICATE_NAME);
        let certificate = params.self_signed(&key).map_err(temporary)?;
        Ok(Self {
            pin: digest(certificate.der()),
            certificate: to_text(certificate.der()),
            sealed: sealer.seal(key.serialized_der())?,
        })
    }

    pub fn open(&self, sealer: &Sealer) -> Result<Arc<CertifiedKey>> {
        let key = PrivateKeyDer::Pkcs8(sealer.open(&self.sealed)?.into());
        let key = rustls::crypto::ring::sign::any_ecdsa_type(&key).map_err(temporary)?;
        Ok(Arc::new(CertifiedKey::new(vec![from_text(&self.certificate).unwrap_or_default().into()], key)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_cluster_that_sealed_a_key_opens_it() {
        let [own, other] = ["one", "two"].map(|secret| Sealer(secret.into()));
        let key = StoredKey::generate(&own).unwrap();
        assert_eq!(digest(&key.open(&own).unwrap().cert[0]), key.pin);
        assert!(key.open(&other).is_err() && own.open("").is_err());
    }
}
