//! The fields of a certificate that decide about its use. `defects` judges them.

use std::fmt;

use rustls::pki_types::CertificateDer;
use x509_parser::{
    asn1_rs::Oid,
    certificate::X509Certificate,
    extensions::GeneralName,
    objects::oid_registry,
    x509::{X509Name, X509Version},
};

/// A name from a peer that has not logged in is cut to this length in messages.
const NAME_CHARS_MAX: usize = 100;
const OID_BYTES_MAX: usize = 32;

/// The side of a connection that presents a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The side that accepts the connection.
    Server,
    /// The side that opens it.
    Client,
}

/// A parsed certificate. `Display` names it by its subject.
pub(crate) struct Certificate<'a> {
    pub der: &'a [u8],
    pub x509: X509Certificate<'a>,
    /// The two names in lower case, so that differently encoded names are equal, as they are for OpenSSL and Java.
    pub subject: String,
    pub issuer: String,
}

pub(crate) fn comparable(name: &X509Name<'_>) -> String {
    text(name).to_lowercase()
}

/// Returns the first common name of a certificate in DER, which is the one that OpenSSL finds.
pub fn first_common_name(der: &[u8]) -> Option<String> {
    Some(Certificate::parse(der)?.x509.subject().iter_common_name().next()?.as_str().ok()?.to_owned())
}

impl<'a> Certificate<'a> {
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let ([], x509) = x509_parser::parse_x509_certificate(der).ok()? else { return None };
        let [subject, issuer] = [x509.subject(), x509.issuer()].map(comparable);
        Some(Self { der, x509, subject, issuer })
    }

    pub fn parse_all(ders: &'a [CertificateDer<'a>]) -> Result<Vec<Self>, String> {
        let parse = |(index, der): (usize, &'a CertificateDer<'a>)| {
            Self::parse(der).ok_or_else(|| format!("certificate number {} is damaged; copy it again", index + 1))
        };
        ders.iter().enumerate().map(parse).collect()
    }

    pub fn is_version_3(&self) -> bool {
        self.x509.version() == X509Version::V3
    }

    /// Compares the names only.
    pub fn is_issued_by(&self, other: &Certificate<'_>) -> bool {
        self.issuer == other.subject
    }

    /// Verifies the signature with a SubjectPublicKeyInfo.
    pub fn is_signed_by(&self, key: &[u8]) -> bool {
        let (key, signed, signature) =
            (key.into(), self.x509.tbs_certificate.as_ref(), &self.x509.signature_value.data);
        webpki::RawPublicKeyEntity::try_from(&key).is_ok_and(|key| {
            webpki::ALL_VERIFICATION_ALGS
                .iter()
                .any(|algorithm| key.verify_signature(*algorithm, signed, signature).is_ok())
        })
    }

    pub fn is_self_issued(&self) -> bool {
        self.issuer == self.subject
    }

    pub fn is_ca(&self) -> bool {
        self.x509.is_ca()
    }

    /// Returns whether the certificate vouches for others when it is in a truststore. Old root CAs have version 1, or
    /// only a key usage.
    pub fn may_issue(&self) -> bool {
        match self.x509.basic_constraints() {
            _ if !self.is_version_3() => self.is_self_issued(),
            Ok(Some(constraints)) => constraints.value.ca,
            Ok(None) => matches!(self.x509.key_usage(), Ok(Some(usage)) if usage.value.key_cert_sign()),
            Err(_) => false,
        }
    }

    /// Returns false if the certificate has an extended key usage without this role.
    pub fn allows(&self, role: Role) -> bool {
        match (self.x509.extended_key_usage(), role) {
            (Ok(None), _) => true,
            (Ok(Some(usage)), Role::Server) => usage.value.server_auth,
            (Ok(Some(usage)), Role::Client) => usage.value.client_auth,
            (Err(_), _) => false,
        }
    }

    /// Returns whether there is a DNS name or an IP address among the subject alternative names.
    pub fn has_hosts(&self) -> bool {
        let is_host = |name: &GeneralName<'_>| matches!(name, GeneralName::DNSName(_) | GeneralName::IPAddress(_));
        match self.x509.subject_alternative_name() {
            Ok(names) => names.is_some_and(|names| names.value.general_names.iter().any(is_host)),
            Err(_) => true,
        }
    }

    /// Returns the last, and so the most specific, common name.
    pub fn common_name(&self) -> Option<&str> {
        self.x509.subject().iter_common_name().last()?.as_str().ok()
    }

    pub fn issuer_name(&self) -> String {
        quoted(self.x509.issuer())
    }
}

impl fmt::Display for Certificate<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the certificate {}", quoted(self.x509.subject()))
    }
}

/// The parser cannot print a name with a value in Latin-1 or UTF-16, and gives the same text for all of them.
fn text(name: &X509Name<'_>) -> String {
    let is_printable = name.iter_attributes().all(|attribute| !dotted(attribute.attr_type()).is_empty());
    is_printable.then(|| name.to_string_with_registry(oid_registry()).ok()).flatten().unwrap_or_else(|| {
        let letters = |value: &[u8]| value.iter().filter(|byte| **byte != 0).map(|byte| char::from(*byte)).collect();
        name.iter_attributes().map(|attribute| letters(attribute.as_slice())).collect::<Vec<String>>().join(", ")
    })
}

/// Returns an OID as text, or nothing for a long one, whose conversion would take quadratic time.
pub(crate) fn dotted(oid: &Oid<'_>) -> String {
    if oid.as_bytes().len() <= OID_BYTES_MAX { oid.to_id_string() } else { String::new() }
}

fn quoted(name: &X509Name<'_>) -> String {
    format!("'{}'", printable(&text(name)))
}

/// Shortens text from a peer, and removes what could forge a log line or control a terminal.
pub(crate) fn printable(text: &str) -> String {
    text.chars().take(NAME_CHARS_MAX).map(|next| if next.is_control() { '?' } else { next }).collect()
}
