//! An established TLS connection.

use std::{io, pin::Pin, sync::Arc};

use bytes::BytesMut;
use rustls::{
    ClientConfig, ServerConfig,
    client::verify_server_name,
    pki_types::{CertificateDer, ServerName},
    server::ParsedCertificate,
};
use tidemark_tls::explained;
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::{failure::explain, read_ahead::ReadAhead, revocation::RevocationWatch};
use crate::os::network::{Stream, stream::connect_tcp};

/// Encrypted bytes that may wait for the socket. One write of a response fits, so it takes one system call.
const SEND_BUFFER_BYTES: usize = 132 * 1024;

/// A TLS connection whose handshake is complete. Written data may stay in its buffer until it is flushed.
#[derive(Debug)]
pub struct TlsStream(tokio_rustls::TlsStream<ReadAhead>);

impl TlsStream {
    pub(super) async fn accept(config: Arc<ServerConfig>, socket: TcpStream) -> io::Result<Stream> {
        let mut stream = explained(TlsAcceptor::from(config).accept(ReadAhead::new(socket))).await.map_err(explain)?;
        stream.get_mut().1.set_buffer_limit(Some(SEND_BUFFER_BYTES));
        Ok(Stream::Tls(Box::new(Self(stream.into()))))
    }

    pub(in crate::os::network) async fn connect(
        config: Arc<ClientConfig>,
        host: &str,
        port: u16,
        name: &str,
    ) -> io::Result<Stream> {
        let stream = handshake(config, ReadAhead::new(connect_tcp(host, port).await?), name).await?;
        Ok(Stream::Tls(Box::new(Self(stream.into()))))
    }

    /// Returns the peer's verified certificate in DER, if it presented one.
    pub fn peer_certificate(&self) -> Option<&[u8]> {
        self.peer_chain().first().map(AsRef::as_ref)
    }

    /// Returns the host name that the client has asked for.
    pub fn server_name(&self) -> Option<&str> {
        match &self.0 {
            tokio_rustls::TlsStream::Server(stream) => stream.get_ref().1.server_name(),
            tokio_rustls::TlsStream::Client(_) => None,
        }
    }

    /// Returns the certificates that the peer has presented.
    pub fn peer_chain(&self) -> &[CertificateDer<'static>] {
        self.0.get_ref().1.peer_certificates().unwrap_or_default()
    }

    /// Returns whether the peer's certificate is valid for a DNS name.
    pub fn peer_has_name(&self, name: &str) -> bool {
        let Some(der) = self.peer_certificate().map(CertificateDer::from) else { return false };
        match (ParsedCertificate::try_from(&der), ServerName::try_from(name)) {
            (Ok(certificate), Ok(name)) => verify_server_name(&certificate, &name).is_ok(),
            _ => false,
        }
    }

    pub(super) fn watch(&mut self, watch: RevocationWatch) {
        self.0.get_mut().0.watch = Some(watch);
    }

    pub(in crate::os::network) fn socket(&self) -> &TcpStream {
        &self.0.get_ref().0.socket
    }

    pub(in crate::os::network) fn pinned(&mut self) -> Pin<&mut (impl AsyncRead + AsyncWrite)> {
        Pin::new(&mut self.0)
    }

    /// Implements [`Stream::read_fresh`]: `buf` grows only after decrypted bytes are available.
    pub(in crate::os::network) async fn read_fresh(&mut self, buf: &mut BytesMut, max: usize) -> io::Result<usize> {
        let available = match self.0.fill_buf().await {
            // Many clients close without a close_notify alert. Frames carry their length, so truncation is detected.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(0),
            available => available?,
        };
        let len = available.len().min(max);
        buf.reserve(max);
        buf.extend_from_slice(&available[..len]);
        self.0.consume(len);
        Ok(len)
    }
}

/// Runs the client's side of a handshake.
pub(super) async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    config: Arc<ClientConfig>,
    stream: S,
    name: &str,
) -> io::Result<tokio_rustls::client::TlsStream<S>> {
    let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
    explained(TlsConnector::from(config).connect(name, stream)).await.map_err(explain)
}
