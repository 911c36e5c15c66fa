//! A raw connection for timing a server's first response, which a client library's own startup would hide.

use std::{
    io::{Read, Write},
    net::{Ipv4Addr, TcpStream},
    time::{Duration, Instant},
};

use tidemark_record::BatchBuilder;

use super::{Failure, Server};

const PRODUCE: i16 = 0;
const LIST_OFFSETS: i16 = 2;
const METADATA: i16 = 3;
const CREATE_TOPICS: i16 = 19;
/// The error codes for a partition that does not exist or has no leader yet.
const NOT_YET: [i16; 3] = [3, 5, 6];

/// A connection.
#[derive(Debug)]
pub struct Raw(TcpStream);

impl Raw {
    /// Connects as soon as the port is open.
    pub fn connect(server: &Server) -> Result<Self, Failure> {
        Self::connect_to(server, 0)
    }

    /// Connects to the node with this index.
    pub fn connect_to(server: &Server, place: usize) -> Result<Self, Failure> {
        let since = Instant::now();
        loop {
            match TcpStream::connect((Ipv4Addr::LOCALHOST, server.port_of(place))) {
                Ok(stream) => {
                    stream.set_nodelay(true)?;
                    stream.set_read_timeout(Some(Duration::from_secs(120)))?;
                    return Ok(Self(stream));
                }
                Err(error) if since.elapsed() > Duration::from_secs(120) => return Err(error.into()),
                Err(_) => std::thread::sleep(Duration::from_micros(200)),
            }
        }
    }

    /// Produces one record to partition 0 until it is acknowledged. The topic is created automatically.
    pub fn first_ack(&mut self, topic: &str) -> Result<(), Failure> {
        let since = Instant::now();
        loop {
            match self.write(topic, 0)? {
                0 => return Ok(()),
                code if NOT_YET.contains(&code) && since.elapsed() < Duration::from_secs(60) => {
                    let mut body = 1_i32.to_be_bytes().to_vec();
                    string(&mut body, topic);
                    self.call(METADATA, 1, &body)?;
                }
                code => return Err(format!("the first produce was answered with error {code}").into()),
            }
        }
    }

    /// Produces one record with `acks=all`, and returns the error code.
    pub fn write(&mut self, topic: &str, partition: i32) -> Result<i16, Failure> {
        let mut batch = BatchBuilder::new();
        batch.append_plain(harness::now_ms(), None, Some(b"first"));
        let batch = batch.build()?;
        let mut body = Vec::new();
        body.extend_from_slice(&(-1_i16).to_be_bytes());
        body.extend_from_slice(&(-1_i16).to_be_bytes());
        body.extend_from_slice(&30_000_i32.to_be_bytes());
        one_partition(&mut body, topic, partition);
        body.extend_from_slice(&(batch.len() as i32).to_be_bytes());
        body.extend_from_slice(&batch);
        error_code(&self.call(PRODUCE, 7, &body)?, topic)
    }

    /// Creates a topic with one partition.
    pub fn create_topic(&mut self, topic: &str) -> Result<(), Failure> {
        let mut body = 1_i32.to_be_bytes().to_vec();
        string(&mut body, topic);
        body.extend_from_slice(&1_i32.to_be_bytes());
        body.extend_from_slice(&1_i16.to_be_bytes());
        // No assignments, no configs, timeout.
        for number in [0, 0, 30_000_i32] {
            body.extend_from_slice(&number.to_be_bytes());
        }
        self.call(CREATE_TOPICS, 0, &body)?;
        Ok(())
    }

    /// The end of partition 0.
    pub fn end_offset(&mut self, topic: &str) -> Result<i64, Failure> {
        const LATEST: i64 = -1;
        let mut body = (-1_i32).to_be_bytes().to_vec();
        one_partition(&mut body, topic, 0);
        body.extend_from_slice(&LATEST.to_be_bytes());
        let response = self.call(LIST_OFFSETS, 1, &body)?;
        let code = error_code(&response, topic)?;
        let offset = response.last_chunk().copied().map(i64::from_be_bytes).ok_or("no offset")?;
        if code == 0 { Ok(offset) } else { Err(format!("ListOffsets was answered with error {code}").into()) }
    }

    fn call(&mut self, key: i16, version: i16, body: &[u8]) -> Result<Vec<u8>, Failure> {
        let mut frame = vec![0; 4];
        frame.extend_from_slice(&key.to_be_bytes());
        frame.extend_from_slice(&version.to_be_bytes());
        frame.extend_from_slice(&7_i32.to_be_bytes());
        string(&mut frame, "bench");
        frame.extend_from_slice(body);
        let len = (frame.len() - 4) as i32;
        frame[..4].copy_from_slice(&len.to_be_bytes());
        self.0.write_all(&frame)?;
        let mut len = [0; 4];
        self.0.read_exact(&mut len)?;
        let mut response = vec![0; i32::from_be_bytes(len).clamp(0, 1 << 24) as usize];
        self.0.read_exact(&mut response)?;
        Ok(response)
    }
}

fn string(out: &mut Vec<u8>, text: &str) {
    out.extend_from_slice(&(text.len() as i16).to_be_bytes());
    out.extend_from_slice(text.as_bytes());
}

/// Encodes a topic array that holds one partition.
fn one_partition(out: &mut Vec<u8>, topic: &str, partition: i32) {
    out.extend_from_slice(&1_i32.to_be_bytes());
    string(out, topic);
    out.extend_from_slice(&1_i32.to_be_bytes());
    out.extend_from_slice(&partition.to_be_bytes());
}

/// Reads the error code that follows the correlation id, topic count, name, partition count and index.
fn error_code(response: &[u8], topic: &str) -> Result<i16, Failure> {
    let place = 4 + 4 + 2 + topic.len() + 4 + 4;
    let code = response.get(place..place + 2).ok_or("the response is too short")?;
    Ok(i16::from_be_bytes(code.try_into()?))
}
