//! Opens plaintext connections to other brokers, behind a trait that tests replace. `tls` opens encrypted ones.

use std::{fmt::Debug, io};

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

use super::abandon::{Abandonable, IsBroken};
use crate::os::network::Stream;

/// A bidirectional byte stream: TCP, TLS or memory.
pub trait Wire: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Wire for T {}

/// Makes connections.
pub trait Dialer: Debug + Send + Sync {
    /// Opens a connection. The future is dropped after a timeout.
    fn dial(&self, host: String, port: u16) -> BoxFuture<'static, io::Result<Box<dyn Wire>>>;

    /// Like [`Self::dial`]. If the way is broken when the connection is dropped, its unsent bytes must not arrive later.
    #[doc(hidden)]
    fn dial_broker(&self, host: String, port: u16, _: IsBroken) -> BoxFuture<'static, io::Result<Box<dyn Wire>>> {
        self.dial(host, port)
    }
}

/// Opens plain TCP connections.
#[derive(Debug, Clone, Copy, Default)]
pub struct TcpDialer;

#[deny(clippy::missing_trait_methods)]
impl Dialer for TcpDialer {
    fn dial(&self, host: String, port: u16) -> BoxFuture<'static, io::Result<Box<dyn Wire>>> {
        Box::pin(async move { Ok(Box::new(Stream::connect(&host, port).await?) as Box<dyn Wire>) })
    }

    #[doc(hidden)]
    fn dial_broker(
        &self,
        host: String,
        port: u16,
        is_broken: IsBroken,
    ) -> BoxFuture<'static, io::Result<Box<dyn Wire>>> {
        Box::pin(
            async move { Ok(Box::new(Abandonable { stream: Stream::connect(&host, port).await?, is_broken }) as _) },
        )
    }
}
