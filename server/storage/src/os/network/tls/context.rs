//! The certificates of one port, which can be replaced while it serves, and the handshakes that use them.

use std::{io, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use rustls::pki_types::UnixTime;
use tidemark_system::Mutex;
use tidemark_tls::{Role, Snapshot, StoreError, validity_problem};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};

use super::{
    configuration::Configuration,
    revocation::RevocationWatch,
    settings::{ClientAuth, TlsSettings},
    stream::{TlsStream, handshake},
};
use crate::os::{blocking::off_runtime, network::Stream};

/// The content type of the record that starts every TLS connection.
const HANDSHAKE_RECORD: u8 = 0x16;

/// The TLS configuration of one port. A reload affects open connections only if it revokes their certificates.
#[derive(Debug)]
pub struct TlsContext {
    settings: TlsSettings,
    current: Arc<ArcSwap<Configuration>>,
    /// The last attempts with new revocation lists and with new stores. An unchanged store is not decrypted again.
    attempts: Mutex<[Option<Attempt>; 2]>,
}

type Attempt = (Snapshot, Result<Arc<Configuration>, StoreError>);

impl TlsContext {
    /// Reads the stores.
    ///
    /// # Errors
    /// A store cannot be read, or the key does not belong to the certificate.
    pub fn load(settings: TlsSettings) -> Result<Self, StoreError> {
        let stores = Snapshot::read(Some(&settings.keystore), settings.truststore.as_ref())
            .with_revocations(settings.revocations.as_ref());
        let current = Arc::new(ArcSwap::from_pointee(Configuration::new(&settings, &stores)?));
        Ok(Self { settings, current, attempts: Mutex::default() })
    }

    /// Returns whether a handshake without a client certificate fails.
    pub fn requires_client_certificate(&self) -> bool {
        self.settings.client_auth == ClientAuth::Required
    }

    /// Returns whether the handshake asks the client for a certificate.
    pub fn asks_for_client_certificate(&self) -> bool {
        self.settings.client_auth != ClientAuth::None
    }

    /// Reads the stores again and returns whether they have changed. A new certificate must be valid at `now_ms`, and
    /// `check` may reject it.
    ///
    /// # Errors
    /// Some new content is unusable, so the previous one stays in use. The revocation lists and the stores are replaced
    /// separately, and neither holds up the other.
    pub fn reload(&self, now_ms: i64, check: impl FnOnce(&[u8]) -> Result<(), String>) -> Result<bool, StoreError> {
        let [of_lists, of_stores] = &mut *self.attempts.lock();
        let used = self.current.load_full();
        let read = used.stores.read_again();
        if read == used.stores {
            return Ok(false);
        }
        let lists = self.replace(used.stores.with_revocations_of(&read), of_lists, |_| Ok(()));
        let stores =
            self.replace(read.with_revocations_of(&self.current.load_full().stores), of_stores, |certificate| {
                validity_problem(certificate, unix_time(now_ms)).map_or_else(|| check(certificate), Err)
            });
        Ok(stores? | lists?)
    }

    fn replace(
        &self,
        stores: Snapshot,
        attempt: &mut Option<Attempt>,
        check: impl FnOnce(&[u8]) -> Result<(), String>,
    ) -> Result<bool, StoreError> {
        let current = self.current.load_full();
        if stores == current.stores {
            return Ok(false);
        }
        attempt.take_if(|(tried, _)| *tried != stores);
        let (_, result) = attempt.get_or_insert_with(|| {
            // Decrypting a store can take seconds.
            let result = off_runtime(|| Configuration::new(&self.settings, &stores));
            (stores, result.map(Arc::new))
        });
        let new = result.clone()?;
        if new.identity.certificate() != current.identity.certificate() {
            check(new.identity.certificate()).map_err(|problem| self.settings.keystore.main.error(problem))?;
        }
        *attempt = None;
        self.current.store(new);
        Ok(true)
    }

    /// Returns the certificate that this port presents, in DER.
    pub fn certificate(&self) -> Vec<u8> {
        self.current.load().identity.certificate().to_vec()
    }

    /// Returns when the first CA above this port's certificate expires, if the stores have any of them.
    #[doc(hidden)]
    pub fn issuers_end_ms(&self) -> Option<i64> {
        let current = self.current.load();
        current.verifier.issuers_end_ms(&current.identity.certified.cert)
    }

    /// Returns the reasons for which peers may refuse this port's certificate in any of the roles, and what else the
    /// operator should know about the keystore. The expiry of the certificate is not among them.
    pub fn warnings(&self, roles: &[Role], now_ms: i64) -> Vec<String> {
        let (identity, now) = (&self.current.load().identity, unix_time(now_ms));
        let mut all = identity.notes.clone();
        for defect in roles.iter().flat_map(|role| identity.defects(*role, now)) {
            all.extend((!all.contains(&defect)).then_some(defect));
        }
        all
    }

    /// Describes this port's certificate if it has expired or is not valid yet.
    pub fn validity_problem(&self, now_ms: i64) -> Option<String> {
        validity_problem(self.current.load().identity.certificate(), unix_time(now_ms))
    }

    /// Verifies the client certificate of an open connection again, with the current truststore.
    ///
    /// # Errors
    /// A new handshake with this certificate would fail.
    pub fn verify_client(&self, stream: &TlsStream, now_ms: i64) -> io::Result<()> {
        let (certificate, chain) = stream.peer_chain().split_first().ok_or(io::ErrorKind::InvalidData)?;
        let verifier = &self.current.load().verifier;
        verifier.verify_chain(certificate, chain, Role::Client, unix_time(now_ms)).map_err(io::Error::other)
    }

    /// Performs the server's side of the handshake. The caller limits its duration.
    ///
    /// # Errors
    /// `InvalidData` if the peer does not use TLS or the handshake fails; otherwise the socket's error.
    pub async fn accept(&self, socket: TcpStream) -> io::Result<Stream> {
        // No alert is sent: a Java client without TLS reads its first bytes as a length of 352 MB and runs out of
        // memory.
        if !starts_with_handshake(&socket).await? {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the peer sent plain text to a TLS port"));
        }
        let used = self.current.load_full();
        Ok(self.watched(Box::pin(TlsStream::accept(used.server.clone(), socket)).await?, used))
    }

    /// Connects to a server whose certificate must be valid for `name`, and presents this port's certificate.
    ///
    /// # Errors
    /// `InvalidData` if the handshake fails; otherwise the socket's error.
    pub async fn connect(&self, host: &str, port: u16, name: &str) -> io::Result<Stream> {
        let used = self.current.load_full();
        Ok(self.watched(Box::pin(TlsStream::connect(used.client.clone(), host, port, name)).await?, used))
    }

    /// Like [`Self::connect`], over a stream that another broker forwards. That broker notices a later revocation.
    ///
    /// # Errors
    /// The handshake failed.
    #[doc(hidden)]
    pub async fn connect_over<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        name: &str,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Unpin + use<S>> {
        Box::pin(handshake(self.current.load().client.clone(), stream, name)).await
    }

    fn watched(&self, mut stream: Stream, checked: Arc<Configuration>) -> Stream {
        if let (Stream::Tls(tls), Some(_)) = (&mut stream, &self.settings.revocations) {
            let chain = tls.peer_chain().to_vec();
            tls.watch(RevocationWatch { chain, current: self.current.clone(), checked });
        }
        stream
    }
}

/// Waits for the first byte of a connection, without consuming it, and returns whether it starts a TLS handshake.
///
/// # Errors
/// `UnexpectedEof` if the peer closes the connection first.
pub async fn starts_with_handshake(socket: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    match socket.peek(&mut first).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(first == [HANDSHAKE_RECORD]),
    }
}

fn unix_time(ms: i64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_millis(ms.max(0).unsigned_abs()))
}
