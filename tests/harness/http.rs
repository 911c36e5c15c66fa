//! Just enough HTTP to send bytes and read a response.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
};

use serde_json::Value;

use crate::{Broker, wait::TIMEOUT};

/// An HTTP response.
#[derive(Debug)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// Names and values, in order.
    pub headers: Vec<(String, String)>,
    /// The complete body.
    pub body: Vec<u8>,
}

impl HttpResponse {
    /// The first header of this name.
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }

    /// Parses the body as JSON.
    ///
    /// # Panics
    /// Panics if it is not valid JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// The problem type of an error response.
    ///
    /// # Panics
    /// Panics if the response is not a problem document.
    pub fn problem(&self) -> String {
        assert_eq!(self.header("content-type"), Some("application/problem+json"), "{self:?}");
        self.json()["type"].as_str().unwrap().strip_prefix("/problems/").unwrap().to_owned()
    }
}

/// A persistent HTTP connection.
#[derive(Debug)]
pub struct Http(BufReader<TcpStream>);

impl Http {
    /// Connects.
    ///
    /// # Panics
    /// If the broker has no HTTP, or takes no connection.
    pub fn open(broker: &Broker) -> Self {
        Self::connect(broker.http().expect("started with HTTP"))
    }

    /// Connects to this address.
    ///
    /// # Panics
    /// If the connection is refused.
    pub fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        Self(BufReader::new(stream))
    }

    /// Sends a request without waiting.
    pub fn send(&mut self, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) {
        let mut request = format!("{method} {path} HTTP/1.1\r\nHost: test\r\n");
        for (name, value) in headers {
            request.push_str(&format!("{name}: {value}\r\n"));
        }
        if method == "POST" || !body.is_empty() {
            request.push_str(&format!("Content-Length: {}\r\n", body.len()));
        }
        let bytes = [request.as_bytes(), b"\r\n", body].concat();
        // A bridge that refuses may close before it has read all.
        let _ = self.0.get_mut().write_all(&bytes);
    }

    /// Sends a request whose body does not end.
    pub fn send_part(&mut self, path: &str, announced: usize, body: &[u8]) {
        let head = format!("POST {path} HTTP/1.1\r\nHost: test\r\nContent-Length: {announced}\r\n\r\n");
        let _ = self.0.get_mut().write_all(&[head.as_bytes(), body].concat());
    }

    /// Waits for the next response.
    ///
    /// # Panics
    /// Panics if none arrives or it is malformed.
    pub fn receive(&mut self) -> HttpResponse {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        let status = line.split(' ').nth(1).unwrap_or_else(|| panic!("{line:?}")).parse().unwrap();
        let mut response = HttpResponse { status, headers: Vec::new(), body: Vec::new() };
        loop {
            let mut line = String::new();
            self.0.read_line(&mut line).unwrap();
            let Some((name, value)) = line.trim_end().split_once(": ").or(line.trim_end().split_once(':')) else {
                break;
            };
            response.headers.push((name.to_owned(), value.to_owned()));
        }
        assert!(response.header("date").is_some(), "{response:?}");
        let length = response.header("content-length").map_or(0, |length| length.parse().unwrap());
        response.body.resize(length, 0);
        self.0.read_exact(&mut response.body).unwrap();
        response
    }

    /// Reads the chunked body that follows a response from [`Self::receive`].
    ///
    /// # Panics
    /// If the body is malformed or does not end.
    pub fn receive_chunks(&mut self) -> Vec<u8> {
        let mut body = Vec::new();
        loop {
            let mut line = String::new();
            self.0.read_line(&mut line).unwrap();
            let length = usize::from_str_radix(line.trim(), 16).unwrap();
            let mut chunk = vec![0; length + 2];
            self.0.read_exact(&mut chunk).unwrap();
            if length == 0 {
                return body;
            }
            body.extend_from_slice(&chunk[..length]);
        }
    }

    /// Sends a GET request.
    pub fn get(&mut self, path: &str) -> HttpResponse {
        self.get_with(path, &[])
    }

    /// Sends a GET request with headers.
    pub fn get_with(&mut self, path: &str, headers: &[(&str, &str)]) -> HttpResponse {
        self.send("GET", path, headers, b"");
        self.receive()
    }

    /// Sends an OPTIONS request.
    pub fn options(&mut self, path: &str, headers: &[(&str, &str)]) -> HttpResponse {
        self.send("OPTIONS", path, headers, b"");
        self.receive()
    }

    /// Writes a record.
    pub fn post(&mut self, topic: &str, headers: &[(&str, &str)], body: &[u8]) -> HttpResponse {
        self.send("POST", &format!("/v1/streams/{topic}/records"), headers, body);
        self.receive()
    }
}
