//! An HTTPS client that opens one connection for each request.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    path::PathBuf,
    sync::Arc,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use harness::{http::HttpResponse, wait::TIMEOUT};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};

#[derive(Clone)]
pub struct Https {
    pub address: SocketAddr,
    pub truststore: PathBuf,
    pub keystore: Option<PathBuf>,
    pub headers: String,
}

impl Https {
    pub fn header(&self, name: &str, value: &str) -> Self {
        Self { headers: format!("{}{name}: {value}\r\n", self.headers), ..self.clone() }
    }

    pub fn basic(&self, user: &str, password: &str) -> Self {
        self.header("Authorization", &format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}"))))
    }

    pub fn bearer(&self, token: &str) -> Self {
        self.header("Authorization", &format!("Bearer {token}"))
    }

    fn config(&self) -> ClientConfig {
        let certificates = |path| CertificateDer::pem_file_iter(path).unwrap().map(Result::unwrap);
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(&self.truststore));
        let builder = ClientConfig::builder_with_provider(crate::security::listeners::client::crypto())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        match &self.keystore {
            Some(path) => builder
                .with_client_auth_cert(certificates(path).collect(), PrivateKeyDer::from_pem_file(path).unwrap())
                .unwrap(),
            None => builder.with_no_client_auth(),
        }
    }

    /// Sends `METHOD PATH` over HTTP/1.0, whose responses have no chunks.
    pub fn send(&self, line: &str, body: &str) -> HttpResponse {
        self.try_send(line, body).unwrap()
    }

    pub fn try_send(&self, line: &str, body: &str) -> std::io::Result<HttpResponse> {
        let Self { address, headers, .. } = self;
        let socket = TcpStream::connect(address).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.set_nodelay(true).unwrap();
        let mut stream =
            StreamOwned::new(ClientConnection::new(Arc::new(self.config()), address.ip().into()).unwrap(), socket);
        let media_type = if line.contains(" /topics") { "vnd.kafka.json.v2+json" } else { "json" };
        let content = format!("Content-Type: application/{media_type}\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{line} HTTP/1.0\r\nHost: test\r\n{headers}{content}\r\n\r\n{body}").as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        let headers =
            head.lines().filter_map(|line| line.split_once(": ")).map(|(name, value)| (name.into(), value.into()));
        Ok(HttpResponse {
            status: head.split(' ').nth(1).unwrap().parse().unwrap(),
            headers: headers.collect(),
            body: body.into(),
        })
    }

    #[track_caller]
    pub fn expect(&self, status: u16, line: &str, body: &str) -> HttpResponse {
        let response = self.send(line, body);
        assert_eq!(response.status, status, "{line}: {}", String::from_utf8_lossy(&response.body));
        response
    }
}
