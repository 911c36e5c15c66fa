//! Opens plaintext connections to other brokers, behind a trait that tests replace. `tls` opens encrypted ones.

use std::{fmt::Debug, io};

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::os::network::Stream;

/// A bidirectional byte stream: TCP, TLS or memory.
pub trait Wire: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Wire for T {}

/// Makes connections.
pub trait Dialer: Debug + Send + Sync {
    /// Opens a connection. The future is dropped after a timeout.
    fn dial(&self, host: String, port: u16) -> BoxFuture<'static, io::Result<Box<dyn Wire>>>;
}

/// Opens plain TCP connections.
#[derive(Debug, Clone, Copy, Default)]
pub struct TcpDialer;

impl Dialer for TcpDialer {
    fn dial(&self, host: String, port: u16) -> BoxFuture<'static, io::Result<Box<dyn Wire>>> {
        Box::pin(async move { Ok(Box::new(Stream::connect(&host, port).await?) as Box<dyn Wire>) })
    }
}
