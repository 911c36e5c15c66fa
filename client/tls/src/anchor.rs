//! Verifies a client's chain after the handshake, against a CA of which only the name and the key are known.

use std::time::Duration;

use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, KeyUsage};
use x509_parser::asn1_rs::{Any, FromDer};

use crate::{Role, certificate::Certificate, distinguished_name, trusted};

/// The fields of a certificate by which it is registered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    /// The subject in the format of RFC 2253.
    pub subject: String,
    /// The issuer in the same format.
    pub issuer: String,
    /// The SubjectPublicKeyInfo.
    pub key: Vec<u8>,
    /// The first and the last moment of its validity, in milliseconds since 1970.
    pub validity_ms: [i64; 2],
}

impl Summary {
    /// Parses DER.
    pub fn of(der: &[u8]) -> Option<Self> {
        let x509 = Certificate::parse(der)?.x509;
        Some(Self {
            subject: distinguished_name(x509.subject())?,
            issuer: distinguished_name(x509.issuer())?,
            key: x509.public_key().raw.to_vec(),
            validity_ms: [x509.validity().not_before, x509.validity().not_after]
                .map(|time| time.timestamp().saturating_mul(1000)),
        })
    }
}

/// Whether the first certificate is valid for a client, and `key` has signed the one at `top`, to which it leads.
pub fn leads_to(chain: &[Vec<u8>], top: usize, key: &[u8], now_ms: i64) -> bool {
    let now = UnixTime::since_unix_epoch(Duration::from_millis(now_ms.max(0) as u64));
    let algorithms = webpki::ALL_VERIFICATION_ALGS;
    let verify = || {
        let signed = Certificate::parse(chain.get(top)?)?;
        if top == 0 {
            // webpki would refuse a certificate of version 1, and one that is its own CA. Devices have both.
            return trusted::verify(&signed, Role::Client, now).ok().filter(|()| signed.is_signed_by(key));
        }
        let content = |der| Any::from_der(der).ok().map(|(_, sequence)| sequence.data.into());
        let anchor = TrustAnchor {
            subject: content(signed.x509.issuer().as_raw())?,
            subject_public_key_info: content(key)?,
            name_constraints: None,
        };
        let chain: Vec<_> = chain.iter().map(|der| CertificateDer::from(&der[..])).collect();
        EndEntityCert::try_from(&chain[0])
            .ok()?
            .verify_for_usage(algorithms, &[anchor], &chain[1..], now, KeyUsage::client_auth(), None, None)
            .map(drop)
            .ok()
    };
    verify().is_some()
}
