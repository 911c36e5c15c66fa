//! HTTP requests that may fail, because the broker can be killed at any moment.

use std::{
    io::{BufRead, BufReader, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use serde_json::Value;

/// A response of which only the head has been read.
pub struct Response {
    pub status: u16,
    pub head: Vec<String>,
    pub body: BufReader<TcpStream>,
}

impl Response {
    pub fn json(self) -> Option<Value> {
        serde_json::from_reader(self.body).ok()
    }
}

/// Sends `METHOD PATH` over HTTP/1.0, whose responses have no chunks.
pub fn request(address: SocketAddr, line: &str, headers: &[&str], body: &str) -> Option<Response> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(20))).ok()?;
    let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
    let text = format!("{line} HTTP/1.0\r\nHost: test\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(text.as_bytes()).ok()?;
    let mut body = BufReader::new(stream);
    let head = block(&mut body)?;
    Some(Response { status: head.first()?.split(' ').nth(1)?.parse().ok()?, head, body })
}

/// Reads the lines up to an empty one, unless the connection ends first.
pub fn block(stream: &mut impl BufRead) -> Option<Vec<String>> {
    let mut lines = Vec::new();
    loop {
        match stream.lines().next()?.ok()? {
            line if line.is_empty() => return Some(lines),
            line => lines.push(line),
        }
    }
}
