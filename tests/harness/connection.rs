//! A raw Kafka connection: bytes out, frames in. Requests can be typed, or any bytes at all.

use std::{
    io::{self, Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    messages::{RequestHeader, ResponseHeader},
    protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes},
};

use crate::wait::TIMEOUT;

/// The largest response that a test accepts.
const FRAME_BYTES_MAX: i32 = 256 << 20;

/// One socket.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    correlation_id: i32,
}

/// Adds the length prefix.
pub fn frame(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_be_bytes(), body].concat()
}

/// Encodes a request's header and body without the length prefix.
///
/// # Panics
/// Panics if the request cannot be encoded in this version.
pub fn encode_request<R: Request>(request: &R, version: i16, correlation_id: i32) -> Bytes {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(StrBytes::from_static_str("tidemark-tests")));
    let mut out = BytesMut::new();
    header.encode(&mut out, R::header_version(version)).expect("the request header can be encoded");
    let encoded = request.encode(&mut out, version);
    encoded.unwrap_or_else(|error| panic!("request {} v{version} cannot be encoded: {error}", R::KEY));
    out.freeze()
}

/// Decodes a response and returns it with any trailing bytes.
///
/// # Errors
/// Returns the decoder's error.
pub fn decode_response<R: Request>(mut bytes: Bytes, version: i16) -> Result<(R::Response, Bytes), String> {
    let header = ResponseHeader::decode(&mut bytes, R::Response::header_version(version));
    header.map_err(|error| format!("response header: {error}"))?;
    let response = R::Response::decode(&mut bytes, version).map_err(|error| format!("response body: {error}"))?;
    Ok((response, bytes))
}

impl Connection {
    /// Connects.
    ///
    /// # Panics
    /// If the connection is refused.
    pub fn open(address: SocketAddr) -> Self {
        Self::try_open(address).unwrap_or_else(|error| panic!("cannot connect to {address}: {error}"))
    }

    /// Connects to a broker.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn try_open(address: SocketAddr) -> io::Result<Self> {
        Self::over(TcpStream::connect_timeout(&address, TIMEOUT)?)
    }

    /// Connects from another loopback address, which ACLs and quotas treat as another host.
    ///
    /// # Panics
    /// If the connection fails.
    pub fn open_from(source: Ipv4Addr, address: SocketAddr) -> Self {
        let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).expect("a socket");
        socket.bind(&SocketAddr::from((source, 0)).into()).expect("a loopback address");
        socket.connect(&address.into()).unwrap_or_else(|error| panic!("cannot connect to {address}: {error}"));
        Self::over(socket.into()).expect("socket options")
    }

    fn over(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(Self { stream, correlation_id: 0 })
    }

    /// How long a read may wait before it is an error.
    pub fn set_timeout(&self, limit: Duration) {
        self.stream.set_read_timeout(Some(limit)).expect("a limit above zero");
    }

    /// Sends raw bytes.
    ///
    /// # Errors
    /// Fails on a socket error, for example if the peer has closed the connection.
    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// The next frame without its length; `None` if the peer closed instead.
    ///
    /// # Errors
    /// Time ran out, or the response's length is absurd.
    pub fn read_frame(&mut self) -> io::Result<Option<Bytes>> {
        let mut length = [0; 4];
        match self.stream.read_exact(&mut length) {
            Ok(()) => {}
            Err(error) if is_close(&error) => return Ok(None),
            Err(error) => return Err(error),
        }
        let length = i32::from_be_bytes(length);
        if !(0..=FRAME_BYTES_MAX).contains(&length) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("the response has {length} bytes")));
        }
        let mut body = vec![0; length as usize];
        self.stream.read_exact(&mut body)?;
        Ok(Some(body.into()))
    }

    /// Sends a frame and reads the response; `None` if the peer closes instead.
    ///
    /// # Errors
    /// Neither came in time.
    pub fn exchange(&mut self, body: &[u8]) -> io::Result<Option<Bytes>> {
        match self.send(&frame(body)) {
            Err(error) if is_close(&error) => return Ok(None),
            sent => sent?,
        }
        self.read_frame()
    }

    /// Sends a request and decodes the response.
    ///
    /// # Panics
    /// Panics if there is no response, or if it is malformed or has trailing bytes.
    pub fn ask<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        self.correlation_id += 1;
        let result = self.exchange(&encode_request(request, version, self.correlation_id));
        let result = result.unwrap_or_else(|error| panic!("request {} v{version}: {error}", R::KEY));
        let bytes = result.unwrap_or_else(|| panic!("request {} v{version}: the broker closed the connection", R::KEY));
        assert_eq!(bytes.get(..4), Some(self.correlation_id.to_be_bytes().as_slice()), "correlation id");
        let (response, rest) = decode_response::<R>(bytes, version).unwrap_or_else(|error| panic!("{error}"));
        assert!(rest.is_empty(), "{} bytes follow the response to request {} v{version}", rest.len(), R::KEY);
        response
    }

    /// Waits until the peer closes; answers on the way are dropped.
    ///
    /// # Errors
    /// It did not close in time.
    pub fn await_close(&mut self) -> io::Result<()> {
        let mut sink = [0; 4096];
        loop {
            match self.stream.read(&mut sink) {
                Ok(0) => return Ok(()),
                Ok(_) => {}
                Err(error) if is_close(&error) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    /// Shuts down the sending half of the connection.
    pub fn finish_sending(&self) {
        let _ = self.stream.shutdown(std::net::Shutdown::Write);
    }
}

/// Whether the peer has closed or reset the connection.
fn is_close(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | ConnectionAborted | BrokenPipe)
}
