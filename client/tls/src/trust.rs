//! The certificates of a truststore.

use std::collections::{BTreeMap, BTreeSet};

use rustls::{DistinguishedName, RootCertStore};

use crate::{Content, StoreError, certificate::Certificate, revocations::Revocations};

/// Java accepts a handshake message of 32 KiB.
const ISSUERS_BYTES_MAX: usize = 30_000;

/// The trusted certificates. Each one is trusted as itself, and that of a CA also for those which it has signed.
#[derive(Debug)]
pub struct Trust {
    pub(crate) roots: RootCertStore,
    exact: BTreeSet<Vec<u8>>,
    pub(crate) certificates: BySubject,
    /// The CAs that are in the store, but are not trusted.
    pub(crate) chain_only: BySubject,
    /// The issuers that a server asks for. Java and Go present no certificate of another issuer.
    pub(crate) issuers: Vec<DistinguishedName>,
    /// The setting that names the store, or that could name one.
    pub(crate) key: String,
    pub(crate) is_system: bool,
    pub(crate) is_lenient: bool,
    pub(crate) revoked: Revocations,
}

/// Certificates by their subjects. A peer that has not logged in must not make a broker search a large store.
#[derive(Debug, Default)]
pub(crate) struct BySubject(BTreeMap<String, Vec<u8>>);

impl BySubject {
    fn add(&mut self, certificate: &Certificate<'_>) {
        self.0.insert(certificate.subject.clone(), certificate.der.to_vec());
    }

    /// Returns a certificate that has the name of the issuer.
    pub fn issuer_of(&self, own: &Certificate<'_>) -> Option<Certificate<'_>> {
        Certificate::parse(self.0.get(&own.issuer)?)
    }
}

impl Trust {
    /// Trusts the CAs of the operating system.
    pub fn system() -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        Self { is_system: true, ..Self::of(roots, "ssl.truststore.location") }
    }

    /// Trusts nobody.
    pub fn none() -> Self {
        Self::of(RootCertStore::empty(), "the truststore")
    }

    /// Reads a truststore. A certificate that cannot be parsed is skipped, as in a bundle of public CAs.
    pub(crate) fn load(content: &Content) -> Result<Self, StoreError> {
        let entries = content.entries()?;
        let (mut trust, mut issuers) = (Self::of(RootCertStore::empty(), content.store.key()), BTreeSet::new());
        for certificate in entries.certificates.iter().filter_map(|der| Certificate::parse(der)) {
            // Otherwise a device whose own certificate is trusted could sign one with the name of an administrator.
            let is_root = certificate.may_issue() && trust.roots.add(certificate.der.into()).is_ok();
            let issuer = if is_root { certificate.x509.subject() } else { certificate.x509.issuer() };
            issuers.insert(issuer.as_raw().to_vec());
            trust.exact.insert(certificate.der.to_vec());
            trust.certificates.add(&certificate);
        }
        if trust.exact.is_empty() {
            return Err(content.store.error(match entries.certificates.is_empty() {
                true => entries.lack("certificate", "name the certificate of the CA, as PEM, DER, PKCS12 or JKS"),
                false => "the certificate is damaged; copy it again".to_owned(),
            }));
        }
        entries.chain_only.iter().filter_map(|der| Certificate::parse(der)).for_each(|own| trust.chain_only.add(&own));
        // Too long a list would not fit into the handshake. Without one, clients present what they have.
        if issuers.iter().map(|name| name.len() + 2).sum::<usize>() <= ISSUERS_BYTES_MAX {
            trust.issuers = issuers.into_iter().map(Into::into).collect();
        }
        trust.is_lenient = content.store.is_lenient;
        Ok(trust)
    }

    pub(crate) fn without(self, revocations: &Content) -> Result<Self, StoreError> {
        Ok(Self { revoked: Revocations::load(revocations, self.exact.iter())?, ..self })
    }

    /// Sets the place where errors advise adding a CA, such as an option of a login module.
    #[must_use]
    pub fn named(self, key: String) -> Self {
        Self { key, ..self }
    }

    pub(crate) fn holds(&self, der: &[u8]) -> bool {
        self.exact.contains(der)
    }

    fn of(roots: RootCertStore, key: &str) -> Self {
        let (exact, certificates, chain_only, issuers, revoked) = Default::default();
        Self {
            roots,
            exact,
            certificates,
            chain_only,
            issuers,
            key: key.to_owned(),
            is_system: false,
            is_lenient: false,
            revoked,
        }
    }
}
