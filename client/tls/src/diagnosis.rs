//! Finds the cause of a refusal. webpki reports the first check that failed, which often hides what has to change: an
//! unknown self-signed certificate, for example, is reported as a CA that is used by a server.

use std::net::IpAddr;

use rustls::{
    CertificateError, Error,
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use x509_parser::extensions::GeneralName;

use crate::{
    Refusal, Role, Trust,
    certificate::{Certificate, printable},
    defects,
};

/// webpki follows at most six intermediate CAs. A peer that has not logged in can send hundreds.
const ISSUERS_MAX: usize = 8;
const HOSTS_SHOWN_MAX: usize = 8;

/// Follows the names from a certificate to the truststore, and lists what is wrong on the way.
pub(crate) fn chain(
    error: &webpki::Error,
    (own, issuers): (&CertificateDer<'_>, &[CertificateDer<'_>]),
    trust: &Trust,
    role: Role,
    now: UnixTime,
) -> Refusal {
    let Some(own) = Certificate::parse(own) else {
        return Refusal::new(CertificateError::BadEncoding, "the certificate is damaged; issue it again".to_owned());
    };
    let mut issuers: Vec<_> = issuers.iter().take(ISSUERS_MAX).filter_map(|der| Certificate::parse(der)).collect();
    // A defective CA is the cause only if the peer has sent no better one with its name.
    issuers.sort_by_cached_key(|issuer| defects::of_issuer(issuer, now).len());
    let mut problems: Vec<_> = defects::validity(&own, now).into_iter().chain(defects::of_own(&own, role)).collect();
    let mut last = &own;
    let mut unused: Vec<_> = issuers.iter().collect();
    while !is_issued_by_root(last, trust)
        && !last.is_self_issued()
        && let Some(place) = unused.iter().position(|issuer| last.is_issued_by(issuer))
    {
        last = unused.remove(place);
        if !last.is_self_issued() {
            problems.extend(defects::of_issuer(last, now).into_iter().chain(defects::purpose(last, role)));
        }
    }
    let distrust = distrust(error, &own, last, trust);
    let code = if distrust.is_some() { CertificateError::UnknownIssuer } else { code(error) };
    let problems: Vec<_> = distrust.into_iter().chain(problems).collect();
    if problems.is_empty() { unexplained(error, &own) } else { Refusal::new(code, problems.join(". Also, ")) }
}

/// Returns whether a trusted CA has the name of the issuer.
fn is_issued_by_root(own: &Certificate<'_>, trust: &Trust) -> bool {
    let issuer = <der::AnyRef<'_> as der::Decode>::from_der(own.x509.issuer().as_raw());
    issuer.is_ok_and(|issuer| trust.roots.roots.iter().any(|root| *root.subject == *issuer.value()))
}

/// Explains why the truststore does not vouch for `last`, with which the chain of `own` ends.
fn distrust(error: &webpki::Error, own: &Certificate<'_>, last: &Certificate<'_>, trust: &Trust) -> Option<String> {
    let (key, issuer) = (&trust.key, last.issuer_name());
    let namesake = trust.certificates.issuer_of(last);
    let add = |what: &str| match trust.is_system {
        true => format!("set {key} to a file with {what}"),
        false => format!("add {what} to {key}"),
    };
    let cause = if own.is_self_issued() {
        let same_name = if namesake.is_some() { ", and differs from the trusted one" } else { "" };
        format!("it is self-signed{same_name}; {}", add("this very certificate"))
    } else if is_issued_by_root(last, trust) {
        if let Some(defect) = namesake.as_ref().and_then(defects::key) {
            return Some(defect);
        }
        if !matches!(error, webpki::Error::InvalidSignatureForPublicKey)
            && !matches!(error, webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_))
        {
            return None;
        }
        format!("a trusted CA has the name {issuer}, but another key; {}", add("the CA that has signed it"))
    } else if let Some(found) = namesake {
        match found.may_issue() {
            true => format!("its issuer {issuer} is spelled or encoded differently in the CA; issue it again"),
            false => format!(
                "its issuer {issuer} is in {key}, but lacks CA:TRUE; create the CA's certificate again, with the same \
                 key and subject: `openssl req -x509 -key ca.key -subj SUBJECT -days 3650`"
            ),
        }
    } else if trust.chain_only.issuer_of(last).is_some() {
        format!("{key} has {issuer} only in the chain of a key; add it as an entry with `keytool -importcert`")
    } else if last.is_self_issued() {
        format!("its chain ends at {issuer}; {}", add("that CA"))
    } else {
        format!(
            "its issuer {issuer} is unknown; {}, unless it is an intermediate CA, which belongs in the keystore \
             beside the certificate",
            add("that CA")
        )
    };
    Some(format!("{own} is not signed by a trusted CA: {cause}"))
}

/// Explains a certificate that does not have the host name.
pub(crate) fn host(error: Error, own: &CertificateDer<'_>, host: &ServerName<'_>, is_trusted_itself: bool) -> Refusal {
    let Some(own) = Certificate::parse(own) else { return Refusal::new(error.clone(), error.to_string()) };
    let names = own.x509.subject_alternative_name().ok().flatten();
    let names = names.iter().flat_map(|names| &names.value.general_names).filter_map(|name| match *name {
        GeneralName::DNSName(name) => Some(format!("DNS:{}", printable(name))),
        GeneralName::IPAddress(&[a, b, c, d]) => Some(format!("IP:{}", IpAddr::from([a, b, c, d]))),
        GeneralName::IPAddress(bytes) => Some(format!("IP:{}", IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?))),
        _ => None,
    });
    let names = names.take(HOSTS_SHOWN_MAX).collect::<Vec<_>>().join(", ");
    let wanted = format!("{}:{}", if matches!(host, ServerName::IpAddress(_)) { "IP" } else { "DNS" }, host.to_str());
    let message = match defects::hosts(&own) {
        Some(defect) if !is_trusted_itself => defect.replace("DNS:HOST", &wanted),
        _ => format!(
            "{own} is not valid for {}, but for {}; connect by a host name that it lists, or issue it again with \
             `subjectAltName={wanted}`",
            host.to_str(),
            if names.is_empty() { "its CN" } else { &names },
        ),
    };
    Refusal::new(error, message)
}

/// Explains a handshake whose signature cannot be verified.
pub(crate) fn signature(error: Error, own: &CertificateDer<'_>) -> Refusal {
    let defect = Certificate::parse(own).as_ref().and_then(defects::key);
    let message =
        defect.unwrap_or_else(|| format!("the peer has not signed with the key of its certificate ({error})"));
    Refusal::new(error, message)
}

/// Describes an error for which no field of the chain shows a cause.
pub(crate) fn unexplained(error: &webpki::Error, own: &Certificate<'_>) -> Refusal {
    use webpki::Error::{
        NameConstraintViolation, PathLenConstraintViolated, UnsupportedCriticalExtension,
        UnsupportedSignatureAlgorithmContext,
    };
    let cause = match error {
        UnsupportedCriticalExtension => "it has an unknown critical extension; issue it without that".to_owned(),
        webpki::Error::ExtensionValueInvalid => {
            "an extension is invalid or appears twice, which -addext of OpenSSL 1.1 can cause; use -extfile".to_owned()
        }
        NameConstraintViolation => "the name constraints of its CA do not permit its names".to_owned(),
        PathLenConstraintViolated => "its chain is longer than the pathlen of a CA permits".to_owned(),
        UnsupportedSignatureAlgorithmContext(_) => {
            "its chain has a signature of an unsupported kind; sign it with `openssl x509 -req -sha256 …`".to_owned()
        }
        other => format!("{}; `openssl verify -x509_strict` may show more", printable(&other.to_string())),
    };
    Refusal::new(code(error), format!("{own} cannot be verified: {cause}"))
}

/// Chooses the error from which rustls derives the alert for the peer.
fn code(error: &webpki::Error) -> CertificateError {
    match error {
        webpki::Error::CertExpired { .. } | webpki::Error::InvalidCertValidity => CertificateError::Expired,
        webpki::Error::CertNotValidYet { .. } => CertificateError::NotValidYet,
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
        webpki::Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        _ => CertificateError::BadEncoding,
    }
}
