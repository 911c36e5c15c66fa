//! A blocking Kafka connection, with or without TLS, that sends exactly what a test tells it to.

use std::{
    io::{ErrorKind, Read, Write},
    net::{SocketAddr, TcpStream},
    sync::Arc,
};

use bytes::Bytes;
use harness::{connection::decode_response, encode_request, frame, wait::TIMEOUT};
use kafka_protocol::{
    messages::{
        DescribeAclsRequest, MetadataRequest, MetadataResponse, SaslAuthenticateRequest, SaslAuthenticateResponse,
        SaslHandshakeRequest,
    },
    protocol::Request,
};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned, SupportedProtocolVersion,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};

use super::authority::Authority;

pub const UNSUPPORTED_SASL_MECHANISM: i16 = 33;
pub const ILLEGAL_SASL_STATE: i16 = 34;
pub const SASL_AUTHENTICATION_FAILED: i16 = 58;

trait Socket: Read + Write {}
impl<T: Read + Write> Socket for T {}

pub struct Client(Box<dyn Socket>);

impl Client {
    pub fn plain(address: SocketAddr) -> Self {
        Self(Box::new(socket(address)))
    }

    /// The handshake happens with the first request.
    pub fn tls(address: SocketAddr, trusted: &Authority, keystore: Option<&str>) -> Self {
        Self::tls_with(address, "localhost", trusted, keystore, &rustls::version::TLS13)
    }

    pub fn tls_with(
        address: SocketAddr,
        name: &str,
        trusted: &Authority,
        keystore: Option<&str>,
        version: &'static SupportedProtocolVersion,
    ) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(trusted.pem.as_bytes()).unwrap()).unwrap();
        let builder = ClientConfig::builder_with_provider(crypto())
            .with_protocol_versions(&[version])
            .unwrap()
            .with_root_certificates(roots);
        let config = match keystore.map(parse_keystore) {
            Some((chain, key)) => builder.with_client_auth_cert(chain, key).unwrap(),
            None => builder.with_no_client_auth(),
        };
        Self::with_config(address, name, config)
    }

    pub fn with_config(address: SocketAddr, name: &str, config: ClientConfig) -> Self {
        let connection = ClientConnection::new(Arc::new(config), name.to_owned().try_into().unwrap()).unwrap();
        Self(Box::new(StreamOwned::new(connection, socket(address))))
    }

    /// Write errors are ignored, because the next read reports the closed connection.
    pub fn write(&mut self, bytes: &[u8]) {
        let _ = self.0.write_all(bytes).and_then(|()| self.0.flush());
    }

    /// Returns `None` if the connection is closed. A timeout fails the test.
    pub fn read(&mut self, len: usize) -> Option<Vec<u8>> {
        let mut bytes = vec![0; len];
        let result = self.0.read_exact(&mut bytes);
        result.inspect_err(|error| assert_ne!(error.kind(), ErrorKind::WouldBlock, "the broker is silent")).ok()?;
        Some(bytes)
    }

    pub fn read_frame(&mut self) -> Option<Bytes> {
        let len = u32::from_be_bytes(self.read(4)?.try_into().unwrap());
        self.read(len as usize).map(Bytes::from)
    }

    /// Waits and returns whether the broker closes the connection without sending another byte.
    pub fn is_closed(&mut self) -> bool {
        self.read(1).is_none()
    }

    pub fn send<R: Request>(&mut self, request: &R, version: i16) {
        self.write(&frame(&encode_request(request, version, 7)));
    }

    pub fn receive<R: Request>(&mut self, version: i16) -> Option<R::Response> {
        Some(decode_response::<R>(self.read_frame()?, version).unwrap().0)
    }

    pub fn call<R: Request>(&mut self, request: &R, version: i16) -> Option<R::Response> {
        self.send(request, version);
        self.receive::<R>(version)
    }

    pub fn metadata(&mut self) -> Option<MetadataResponse> {
        self.call(&MetadataRequest::default().with_topics(None), 12)
    }

    /// Returns whether the connection's principal is in `super.users`, on a broker without ACLs.
    pub fn is_super_user(&mut self) -> bool {
        let any = DescribeAclsRequest::default()
            .with_resource_type_filter(1)
            .with_pattern_type_filter(1)
            .with_operation(1)
            .with_permission_type(1);
        self.call(&any, 3).expect("the connection is open").error_code == 0
    }

    pub fn handshake(&mut self, mechanism: &str) -> i16 {
        self.call(&handshake_request(mechanism), 1).expect("the connection is open").error_code
    }

    pub fn authenticate(&mut self, message: impl AsRef<[u8]>) -> SaslAuthenticateResponse {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(Bytes::copy_from_slice(message.as_ref()));
        self.call(&request, 2).expect("the connection is open")
    }

    /// Sends the handshake and the first message of a mechanism.
    pub fn login(&mut self, mechanism: &str, message: impl AsRef<[u8]>) -> SaslAuthenticateResponse {
        assert_eq!(self.handshake(mechanism), 0);
        self.authenticate(message)
    }
}

pub fn handshake_request(mechanism: &str) -> SaslHandshakeRequest {
    SaslHandshakeRequest::default().with_mechanism(mechanism.to_owned().into())
}

#[allow(deprecated, reason = "ring is the provider that the program uses")]
pub fn crypto() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

pub fn parse_keystore(pem: &str) -> (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>) {
    (
        vec![CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()],
        PrivateKeyDer::from_pem_slice(pem.as_bytes()).unwrap(),
    )
}

fn socket(address: SocketAddr) -> TcpStream {
    let socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket.set_nodelay(true).unwrap();
    socket
}
