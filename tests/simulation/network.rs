//! Connects brokers and clients through turmoil's TCP. The address `127.0.0.N` belongs to the host `hN`, because a broker
//! without logins listens only on loopback addresses.

use std::{
    future::poll_fn,
    io,
    net::SocketAddr,
    sync::atomic::{AtomicI32, Ordering::SeqCst},
    task::Poll,
    time::Duration,
};

use futures_util::future::BoxFuture;
use tidemark::assembly::Network;
use tidemark_client::Connector;
use tidemark_server::{
    os::network::{Listener, in_process},
    transport::{Dialer, Wire},
};
use tidemark_store::{SharedStore, StoreConfig, StoreError};
use tokio::io::copy_bidirectional_with_sizes;
use turmoil::net::{TcpListener, TcpStream};

pub const KAFKA_PORT: u16 = 9092;
pub const RAFT_PORT: u16 = 9093;
pub const MQTT_PORT: u16 = 1883;
pub const AMQP_PORT: u16 = 5672;
pub const STOMP_PORT: u16 = 61613;
pub const HTTP_PORT: u16 = 8080;
pub const LINK_PORT: u16 = 7443;
const BUFFER_BYTES: usize = 32 << 10;

/// The broker whose port for brokers passes nothing on, or 0.
pub static DEAF_BROKER: AtomicI32 = AtomicI32::new(0);

/// The network of every host.
#[derive(Debug, Clone, Copy)]
pub struct Simulated;

pub fn host_of(id: i32) -> String {
    format!("h{id}")
}

pub fn address_of(id: i32, port: u16) -> String {
    format!("127.0.0.{id}:{port}")
}

pub async fn connect(address: String) -> io::Result<TcpStream> {
    TcpStream::connect(address.replace("127.0.0.", "h")).await
}

/// Holds the work of a port while that is deaf.
async fn unless_deaf<T>(port: SocketAddr, work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    let is_deaf = || port == SocketAddr::from(([127, 0, 0, DEAF_BROKER.load(SeqCst) as u8], RAFT_PORT));
    loop {
        match poll_fn(|cx| if is_deaf() { Poll::Ready(None) } else { work.as_mut().poll(cx).map(Some) }).await {
            Some(result) => return result,
            None => tokio::time::sleep(Duration::from_millis(500)).await,
        }
    }
}

impl Dialer for Simulated {
    fn dial(&self, host: String, port: u16) -> BoxFuture<'static, io::Result<Box<dyn Wire>>> {
        Box::pin(async move { Ok(Box::new(connect(format!("{host}:{port}")).await?) as Box<dyn Wire>) })
    }
}

impl Network for Simulated {
    fn reserve(&self, address: SocketAddr) -> io::Result<Listener> {
        let (listener, inner) = in_process();
        tokio::spawn(async move {
            let port = TcpListener::bind(("0.0.0.0", address.port())).await.unwrap();
            while let Ok((mut outside, _)) = port.accept().await {
                let inner = inner.clone();
                tokio::spawn(unless_deaf(address, async move {
                    copy_bidirectional_with_sizes(&mut outside, &mut inner.connect().await?, BUFFER_BYTES, BUFFER_BYTES)
                        .await
                }));
            }
        });
        Ok(listener)
    }

    fn open_store(&self, _: &StoreConfig) -> Result<SharedStore, StoreError> {
        Ok(crate::store::BUCKET.get().expect("the run is tiered").clone())
    }

    fn connector(&self) -> Connector {
        Connector::new(connect)
    }
}
