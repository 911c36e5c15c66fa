//! Describes a failure of TLS with its next step. `tidemark_tls` describes the refusal of a server's certificate.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
};

use rustls::{
    AlertDescription as Alert,
    Error::{AlertReceived, InvalidMessage, PeerIncompatible},
};
use tidemark_tls::Refusal;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::stream::Stream;

const REJECTED: &str = "the server rejected the client certificate";

/// The server has rejected a client certificate whose defects the client knows.
#[derive(Debug, thiserror::Error)]
#[error("{REJECTED} ({alert}); the probable cause is that {defects}")]
struct Rejection {
    defects: String,
    alert: io::Error,
}

pub(super) fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// Describes a TLS failure that a retry cannot fix, with the next step. Returns `None` for network errors.
pub(crate) fn explain(error: &io::Error) -> Option<String> {
    match error.get_ref()? {
        inner if inner.is::<Refusal>() => return Some(format!("the server cannot be verified: {inner}")),
        inner if inner.is::<Rejection>() => return Some(inner.to_string()),
        _ => {}
    }
    let error = tls_error(error)?;
    let advice = match error {
        AlertReceived(Alert::InternalError) => return None,
        AlertReceived(Alert::CertificateRequired) => {
            "the server requires a client certificate; set ssl.keystore.location"
        }
        AlertReceived(Alert::CertificateExpired) => {
            "by the server's clock, the client certificate has expired or is not valid yet; check that clock"
        }
        AlertReceived(Alert::HandshakeFailure | Alert::ProtocolVersion) | PeerIncompatible(_) => {
            "the server accepts none of the offered options; check ssl.enabled.protocols and ssl.cipher.suites, \
             whether it requires a client certificate, and that its key is RSA of at least 2048 bits, P-256, P-384 or \
             Ed25519"
        }
        AlertReceived(Alert::UnknownCA) => &format!(
            "{REJECTED}, because it does not trust its issuer; add the CA or the self-signed certificate to the \
             server's truststore, and intermediate CAs to the client's keystore"
        ),
        AlertReceived(_) => &format!("{REJECTED}; the server's log names the cause"),
        InvalidMessage(_) => "the server does not use TLS on this port; check the port and security.protocol",
        _ => return None,
    };
    Some(format!("{advice} ({error})"))
}

/// Adds the defects of the client's certificate to an alert about it. Only the client can tell them to its user,
/// because an alert has no text.
pub(super) fn with_defects(error: io::Error, defects: &[String]) -> io::Error {
    let is_about_certificate = matches!(
        tls_error(&error),
        Some(AlertReceived(
            Alert::BadCertificate
                | Alert::UnsupportedCertificate
                | Alert::CertificateUnknown
                | Alert::CertificateExpired
        ))
    );
    if defects.is_empty() || !is_about_certificate {
        return error;
    }
    io::Error::new(error.kind(), Rejection { defects: defects.join(". Also, "), alert: error })
}

/// A connection on which the client has presented a certificate with defects. In TLS 1.3, the server rejects it only
/// after the client's handshake has ended.
pub(super) struct StreamWithDefects {
    pub stream: Box<dyn Stream>,
    pub defects: Vec<String>,
}

impl AsyncRead for StreamWithDefects {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, out).map_err(|error| with_defects(error, &self.defects))
    }
}

impl AsyncWrite for StreamWithDefects {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
