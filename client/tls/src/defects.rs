//! Describes what is wrong with one certificate, and how to make a good one. Nothing here decides about a peer.

use rustls::pki_types::UnixTime;
use x509_parser::{public_key::PublicKey, time::ASN1Time};

use crate::certificate::{Certificate, Role, dotted};

pub(crate) const NEW_KEY: &str = "create a key with `openssl genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:3072` or \
                                  `keytool -genkeypair -keyalg RSA -keysize 3072`, and a certificate for it";

/// Returns the reasons for which a certificate in DER is refused in any role, apart from its validity period.
pub fn defects(der: &[u8]) -> Vec<String> {
    let Some(own) = Certificate::parse(der) else { return Vec::new() };
    let version = version(&own, if own.has_hosts() { Role::Server } else { Role::Client });
    [key(&own), version, signature(&own)].into_iter().flatten().collect()
}

/// Describes a certificate in DER that has expired or is not valid yet.
pub fn validity_problem(der: &[u8], now: UnixTime) -> Option<String> {
    validity(&Certificate::parse(der)?, now)
}

/// Returns the defects of the first certificate of a chain, apart from its validity period.
pub(crate) fn of_own(own: &Certificate<'_>, role: Role) -> Vec<String> {
    let is_ca = (own.is_ca() && !own.is_self_issued()).then(|| {
        format!("{own} is that of a CA (CA:TRUE), and cannot identify a client or a server; {}", sign_again(role))
    });
    // The same command adds the version and the names.
    let form = version(own, role).or_else(|| hosts(own).filter(|_| role == Role::Server && !own.is_self_issued()));
    [key(own), form, signature(own), purpose(own, role), is_ca].into_iter().flatten().collect()
}

/// Returns the defects of an intermediate CA.
pub(crate) fn of_issuer(issuer: &Certificate<'_>, now: UnixTime) -> Vec<String> {
    let no_ca = (!issuer.is_ca()).then(|| {
        format!(
            "{issuer} has signed another one, but lacks CA:TRUE; sign its request again with `openssl x509 -req … \
             -extfile <(echo basicConstraints=CA:TRUE)`"
        )
    });
    [validity(issuer, now), key(issuer), signature(issuer), no_ca].into_iter().flatten().collect()
}

pub(crate) fn validity(own: &Certificate<'_>, now: UnixTime) -> Option<String> {
    let (period, now) = (own.x509.validity(), i64::try_from(now.as_secs()).unwrap_or(i64::MAX));
    let (start, end) = (period.not_before.timestamp(), period.not_after.timestamp());
    if now > end {
        let (end, now) = (date(end), date(now));
        Some(format!("{own} has expired: it was valid until {end}, and this machine's clock shows {now}; renew it"))
    } else if now < start {
        let (start, now) = (date(start), date(now));
        Some(format!(
            "{own} is not valid yet: it begins at {start}, and this machine's clock shows {now}; check the clocks of \
             this machine and of the CA"
        ))
    } else {
        None
    }
}

pub(crate) fn purpose(own: &Certificate<'_>, role: Role) -> Option<String> {
    let usage = if role == Role::Server { "serverAuth" } else { "clientAuth" };
    (!own.allows(role)).then(|| {
        format!(
            "the extended key usage of {own} lacks {usage}; issue it again with \
             `extendedKeyUsage=serverAuth,clientAuth` in the -extfile of `openssl x509 -req`"
        )
    })
}

pub(crate) fn hosts(own: &Certificate<'_>) -> Option<String> {
    (!own.has_hosts()).then(|| {
        let advice = sign_again(Role::Server);
        format!("{own} has no subject alternative name, and a host name in its CN does not count; {advice}")
    })
}

pub(crate) fn key(own: &Certificate<'_>) -> Option<String> {
    let key = own.x509.public_key();
    let curve = key.algorithm.parameters.as_ref().and_then(|curve| curve.as_oid().ok()).map(|oid| dotted(&oid));
    let kind = match (dotted(&key.algorithm.algorithm).as_str(), curve.as_deref()) {
        ("1.2.840.113549.1.1.1", _) => {
            let Ok(PublicKey::RSA(rsa)) = key.parsed() else { return None };
            match rsa.modulus.iter().skip_while(|byte| **byte == 0).count() * 8 {
                2048..=4096 => return None,
                // Signatures of larger keys can be verified, but not made.
                4097..=8192 if own.is_ca() => return None,
                bits => format!("an RSA key of {bits} bits"),
            }
        }
        ("1.2.840.10045.2.1", Some("1.2.840.10045.3.1.7" | "1.3.132.0.34")) | ("1.3.101.112", _) => return None,
        ("1.2.840.10045.2.1", Some("1.3.132.0.35")) => "a key on the curve P-521".to_owned(),
        ("1.2.840.10045.2.1", Some(_)) => "a key on an unusual curve".to_owned(),
        ("1.2.840.10045.2.1", None) => "a key with explicit curve parameters".to_owned(),
        ("1.2.840.10040.4.1", _) => "a DSA key".to_owned(),
        ("1.2.840.113549.1.1.10", _) => "an RSA-PSS key".to_owned(),
        ("1.3.101.113", _) => "an Ed448 key".to_owned(),
        _ => "a key of an unknown kind".to_owned(),
    };
    Some(format!("{own} has {kind}, and only RSA of 2048 to 4096 bits, P-256, P-384 and Ed25519 work; {NEW_KEY}"))
}

/// A self-signed certificate is trusted as a whole, so its version and its signature do not matter.
fn version(own: &Certificate<'_>, role: Role) -> Option<String> {
    (!own.is_version_3() && !own.is_self_issued()).then(|| {
        format!(
            "{own} has X.509 version 1, which Tidemark accepts only if the truststore holds this very certificate; {}",
            sign_again(role)
        )
    })
}

fn signature(own: &Certificate<'_>) -> Option<String> {
    let algorithm = match dotted(&own.x509.signature_algorithm.algorithm).as_str() {
        _ if own.is_self_issued() => return None,
        "1.2.840.113549.1.1.4" => "MD5, which is too weak",
        "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" | "1.3.14.3.2.29" => "SHA-1, which is too weak",
        "1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1" => "SHA-224, which is not supported",
        "1.2.840.10045.4.3.4" => "ECDSA and SHA-512, which is not supported",
        _ => return None,
    };
    Some(format!("{own} is signed with {algorithm}; sign its request again with `openssl x509 -req -sha256 …`"))
}

fn sign_again(role: Role) -> String {
    let extension = if role == Role::Server { "subjectAltName=DNS:HOST" } else { "basicConstraints=CA:FALSE" };
    format!(
        "sign its request again with `openssl x509 -req -in REQUEST -CA ca.pem -CAkey ca.key -CAcreateserial -days 365 \
         -extfile <(echo {extension})`"
    )
}

fn date(seconds: i64) -> String {
    let Ok(time) = ASN1Time::from_timestamp(seconds).map(|time| time.to_datetime()) else { return seconds.to_string() };
    format!("{}T{:02}:{:02}:{:02}Z", time.date(), time.hour(), time.minute(), time.second())
}
