//! The certificates that revocation lists name.
//!
//! The operator vouches for the file, so neither the signature nor the date of a list counts. A site that nobody visits
//! would otherwise refuse all its clients once the list is old.

use std::collections::BTreeSet;

use rustls::{CertificateError, pki_types::CertificateDer};

use crate::{
    Content, Refusal, StoreError,
    certificate::{Certificate, comparable},
};

/// The issuer and the serial number of each revoked certificate.
#[derive(Debug, Default)]
pub(crate) struct Revocations {
    key: String,
    revoked: BTreeSet<(String, Vec<u8>)>,
    /// The subjects of the revoked CAs that the truststore has. A peer need not send them in its chain.
    authorities: BTreeSet<String>,
}

impl Revocations {
    pub fn load<'a>(content: &Content, trusted: impl Iterator<Item = &'a Vec<u8>>) -> Result<Self, StoreError> {
        let damaged =
            || content.store.error("the revocation list is missing or damaged; name a file of `openssl ca -gencrl`");
        let lists = content.entries()?.revocation_lists;
        lists.first().ok_or_else(damaged)?;
        let mut all = Self { key: content.store.key().to_owned(), ..Self::default() };
        for der in &lists {
            let (_, list) = x509_parser::parse_x509_crl(der).map_err(|_| damaged())?;
            let issuer = comparable(list.issuer());
            all.revoked
                .extend(list.iter_revoked_certificates().map(|one| (issuer.clone(), one.serial().to_bytes_be())));
        }
        let authorities = trusted.filter_map(|der| Certificate::parse(der)).filter(Certificate::may_issue);
        let mut valid: Vec<_> = authorities.collect();
        while let Some(place) = valid.iter().position(|own| all.names(own)) {
            all.authorities.insert(valid.swap_remove(place).subject);
        }
        Ok(all)
    }

    fn names(&self, own: &Certificate<'_>) -> bool {
        self.authorities.contains(&own.issuer)
            || self.revoked.contains(&(own.issuer.clone(), own.x509.serial.to_bytes_be()))
    }

    pub fn check<'a>(&self, chain: impl Iterator<Item = &'a CertificateDer<'a>>) -> Result<(), Refusal> {
        let mut chain = chain.take_while(|_| !self.revoked.is_empty()).filter_map(|der| Certificate::parse(der));
        let Some(own) = chain.find(|own| self.names(own)) else { return Ok(()) };
        let what = if self.authorities.contains(&own.issuer) { "comes from a CA that is" } else { "is" };
        Err(Refusal::new(CertificateError::Revoked, format!("{own} {what} revoked in {}; issue a new one", self.key)))
    }
}
