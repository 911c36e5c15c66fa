//! Reads the names and the validity period of an X.509 certificate. `os::network` verifies its signature.

use tidemark_tls::distinguished_name;
use x509_parser::extensions::GeneralName;

/// The fields of a certificate that the broker uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// The subject in RFC 2253 format as Java prints it, so that ACLs written for Kafka match.
    pub subject: String,
    /// The DNS names among the subject alternative names.
    pub dns_names: Vec<String>,
    /// The start of the validity period, in milliseconds since the epoch.
    pub not_before_ms: i64,
    /// The end of the validity period, in milliseconds since the epoch.
    pub not_after_ms: i64,
}

impl Certificate {
    /// Parses DER. Returns `None` if it is malformed.
    pub fn parse(der: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let extension = certificate.subject_alternative_name().ok()?;
        let names = extension.iter().flat_map(|extension| &extension.value.general_names);
        let dns_names = names.filter_map(|name| match name {
            GeneralName::DNSName(name) => Some((*name).to_owned()),
            _ => None,
        });
        Some(Self {
            subject: distinguished_name(certificate.subject())?,
            dns_names: dns_names.collect(),
            not_before_ms: certificate.validity().not_before.timestamp().saturating_mul(1000),
            not_after_ms: certificate.validity().not_after.timestamp().saturating_mul(1000),
        })
    }
}
