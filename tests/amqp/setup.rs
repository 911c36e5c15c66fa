//! Brokers with AMQP and STOMP, for which `kill -9` is a power cut.

use std::net::SocketAddr;

use harness::{Broker, BrokerOptions};
use tokio::net::TcpStream;

pub use super::client::*;
pub use crate::program::cli;
use crate::{brokers::ThreeBrokers, edge::sites::with, program::broker};

pub type Client = Amqp<TcpStream>;
pub const PORTS: &str = "--amqp 127.0.0.1:0 --stomp 127.0.0.1:0 --device-amqp 127.0.0.1:0";

pub fn with_ports(options: BrokerOptions) -> BrokerOptions {
    with(options, PORTS).http().environment("TIDEMARK_TEST_DISK", "cut")
}

pub fn start() -> Broker {
    with_ports(broker()).start()
}

pub fn three() -> ThreeBrokers {
    ThreeBrokers::start_with(|_, options| with_ports(options))
}

pub async fn log_in(port: SocketAddr, user: &str, password: &str) -> Result<Client> {
    let stream = TcpStream::connect(port).await.map_err(|error| error.to_string())?;
    let _ = stream.set_nodelay(true);
    Ok(Amqp::new(stream, user, password))
}

pub async fn connect(broker: &Broker) -> Client {
    log_in(broker.port("amqp"), "", "").await.unwrap()
}

/// Returns a connection whose link 0 receives.
pub async fn listen(broker: &Broker, address: &str, credit: u32) -> Client {
    let mut client = connect(broker).await;
    client.receiver(address, credit).await.unwrap();
    client
}

/// Settles the next message, and returns it.
pub async fn answer(client: &mut Client, outcome: Field<'_>) -> Delivery {
    let delivery = client.receive().await.unwrap();
    client.settle(&delivery, outcome);
    client.flush().await;
    delivery
}

pub fn counts<const N: usize>(broker: &Broker, queue: &str, names: [&str; N]) -> [i64; N] {
    let described = cli(broker, &format!("queue describe {queue} --json")).json();
    names.map(|name| described[name].as_i64().unwrap_or(-1))
}

#[track_caller]
pub fn assert_fails<T: std::fmt::Debug>(result: Result<T>, words: &str) {
    let error = result.unwrap_err();
    assert!(error.contains(words), "{error}");
}
