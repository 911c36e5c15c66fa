//! Describes a handshake that the peer has ended, or that could not begin. `tidemark_tls` describes the refusal of a
//! peer's certificate.

use std::io;

use rustls::{AlertDescription as Alert, Error};

/// Adds the cause and the next step to an error of rustls. Other errors stay as they are.
pub(super) fn explain(error: io::Error) -> io::Error {
    let advice = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(Error::NoCertificatesPresented) => {
            "this port requires a client certificate; a client may hold its own back if the chain does not lead to this \
             port's truststore, or if the key is not RSA, P-256, P-384 or Ed25519"
        }
        Some(Error::AlertReceived(Alert::UnknownCA)) => {
            "the peer does not trust the certificate of this port; give it the CA, and keep intermediate CAs in this \
             port's keystore"
        }
        Some(Error::AlertReceived(Alert::CertificateExpired)) => {
            "by the peer's clock, the certificate of this port or one of its CAs has expired or is not valid yet"
        }
        Some(Error::AlertReceived(
            Alert::BadCertificate | Alert::CertificateUnknown | Alert::UnsupportedCertificate | Alert::DecryptError,
        )) => "the peer has refused the certificate of this port, and its own error names the cause",
        Some(Error::PeerIncompatible(_)) => {
            "the peer offers no version of TLS, cipher suite or signature algorithm that this port can use"
        }
        _ => return error,
    };
    io::Error::new(error.kind(), format!("{advice} ({error})"))
}
