//! Thousands of clients on one thread.

use std::net::SocketAddr;

use harness::mqtt::{Connect, Mqtt};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::rig::Failure;

pub fn client(address: SocketAddr) -> Mqtt {
    Connect { is_v3: true, keep_alive_s: 600, ..Connect::default() }.to(address)
}

pub fn asynchronous(client: Mqtt) -> Result<TcpStream, Failure> {
    let stream = client.into_stream();
    stream.set_nonblocking(true)?;
    Ok(TcpStream::from_std(stream)?)
}

/// Sends a request, and reads a short response that must begin with `expected`.
pub async fn exchange(stream: &mut TcpStream, request: &[u8], expected: &[u8]) -> Result<(), Failure> {
    let mut response = [0; 512];
    stream.write_all(request).await?;
    let len = stream.read(&mut response).await?;
    if response[..len].starts_with(expected) {
        Ok(())
    } else {
        Err(format!("the response is {}", response[..len].escape_ascii()).into())
    }
}
