//! Accepts a TLS connection and derives the client's principal from its certificate.

use std::{io, sync::Arc};

use tokio::net::TcpStream;

use crate::{
    auth::{Certificate, Login, LoginError, MappingRules, audit},
    os::network::{Stream, TlsContext},
};

/// The name under which the audit log reports failed handshakes.
const MECHANISM: &str = "TLS";

/// The TLS side of a listener. Clones share the certificates and see their reloads.
#[derive(Debug, Clone)]
pub struct TlsAcceptor {
    /// The certificates.
    pub context: Arc<TlsContext>,
    /// The rules for client certificates.
    pub rules: Arc<MappingRules>,
}

impl TlsAcceptor {
    /// Performs the handshake, and returns a login if the client presented a certificate. The caller limits the
    /// duration.
    ///
    /// # Errors
    /// `InvalidData` if the client was rejected, which is written to the audit log; otherwise the socket's error.
    pub async fn accept(&self, socket: TcpStream) -> io::Result<(Stream, Option<Login>)> {
        let address = socket.peer_addr()?.ip().to_canonical();
        let stream = self.context.accept(socket).await.inspect_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                audit::login_failed(None, address, MECHANISM, error);
            }
        })?;
        let Some(der) = stream.tls().and_then(|tls| tls.peer_certificate()) else { return Ok((stream, None)) };
        let certificate = Certificate::parse(der);
        let login = self.login(certificate.as_ref()).map_err(|error| {
            let subject = certificate.as_ref().map(|certificate| certificate.subject.as_str());
            audit::login_failed(subject, address, MECHANISM, &error);
            io::Error::new(io::ErrorKind::InvalidData, error)
        })?;
        Ok((stream, Some(login)))
    }

    pub(super) fn login(&self, certificate: Option<&Certificate>) -> Result<Login, LoginError> {
        let certificate = certificate.ok_or(LoginError::Invalid("the certificate cannot be parsed"))?;
        let unmapped = LoginError::Invalid("no rule in ssl.principal.mapping.rules matches the certificate");
        Login::new(&self.rules.user_name(&certificate.subject).ok_or(unmapped)?, Some(certificate.not_after_ms))
    }
}
