//! Verifies a certificate that the truststore holds byte for byte. `verifier` checks its host name.

use rustls::{
    CertificateError, DigitallySignedStruct, Error,
    client::danger::HandshakeSignatureValid,
    crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
    pki_types::{SubjectPublicKeyInfoDer, UnixTime},
};
use webpki::{EndEntityCert, RawPublicKeyEntity};

use crate::{Refusal, Role, certificate::Certificate, defects, diagnosis};

/// Checks everything that webpki checks in a certificate that a CA has signed, apart from that signature.
pub(crate) fn verify(own: &Certificate<'_>, role: Role, now: UnixTime) -> Result<(), Refusal> {
    if let Some(problem) = defects::validity(own, now) {
        return Err(Refusal::new(CertificateError::Expired, problem));
    }
    if let Some(problem) = defects::purpose(own, role) {
        return Err(Refusal::new(CertificateError::InvalidPurpose, problem));
    }
    // The parser refuses critical extensions that it does not know.
    match EndEntityCert::try_from(&own.der.into()) {
        Err(error) if own.is_version_3() => Err(diagnosis::unexplained(&error, own)),
        _ => Ok(()),
    }
}

/// Verifies the signature of a handshake with the bare key, because webpki cannot parse a certificate of version 1.
pub(crate) fn verify_signature(
    message: &[u8],
    own: &Certificate<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
    is_tls13: bool,
) -> Result<HandshakeSignatureValid, Error> {
    let key = SubjectPublicKeyInfoDer::from(own.x509.public_key().raw);
    if is_tls13 {
        return verify_tls13_signature_with_raw_key(message, &key, signed, algorithms);
    }
    let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
    let schemes = algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
    let mut algorithms = schemes.flat_map(|(_, algorithms)| *algorithms);
    match algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signed.signature()).is_ok()) {
        true => Ok(HandshakeSignatureValid::assertion()),
        false => Err(CertificateError::BadSignature.into()),
    }
}
