//! Loads that count a message when its subscriber has it.

use std::{
    cell::Cell,
    net::SocketAddr,
    time::{Duration, Instant},
};

use futures_util::{FutureExt, TryStreamExt, future::LocalBoxFuture, stream::FuturesUnordered};
use harness::{
    block_on,
    mqtt::{Message, Mqtt, PUBACK, QOS1},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{
    rig::Failure,
    wire::{asynchronous, client, exchange},
};

const PUBLISHERS: u32 = 1000;
const PAYLOAD_BYTES: usize = 100;

/// All messages have the same length.
fn message(number: u32) -> Vec<u8> {
    Message::new(QOS1, &format!("plant/{number:04}/temp"), &"x".repeat(PAYLOAD_BYTES)).encode(true)
}

struct Receiver {
    stream: TcpStream,
    input: Vec<u8>,
    message_bytes: usize,
}

impl Receiver {
    fn new(client: Mqtt) -> Result<Self, Failure> {
        Ok(Self { stream: asynchronous(client)?, input: Vec::with_capacity(32 << 10), message_bytes: message(0).len() })
    }

    /// Acknowledges the messages that have arrived, and returns their number, which is at least one.
    async fn take(&mut self) -> Result<usize, Failure> {
        while self.input.len() < self.message_bytes {
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err("the broker has closed the connection of a subscriber".into());
            }
        }
        let (messages, id) = (self.input.chunks_exact(self.message_bytes), self.message_bytes - PAYLOAD_BYTES - 2);
        let count = messages.len();
        let answers: Vec<_> = messages.flat_map(|one| [PUBACK, 2, one[id], one[id + 1]]).collect();
        self.input.drain(..count * self.message_bytes);
        self.stream.write_all(&answers).await?;
        Ok(count)
    }
}

type Clients<'a> = FuturesUnordered<LocalBoxFuture<'a, Result<(), Failure>>>;

/// Runs clients that never finish, and returns the messages per second.
fn rate(clients: Clients<'_>, time: Duration, received: &Cell<usize>) -> Result<f64, Failure> {
    let began = Instant::now();
    let all = tokio::task::unconstrained(clients.try_collect::<()>());
    block_on(async { tokio::time::timeout(time, all).await }).unwrap_or(Ok(()))?;
    Ok(received.get() as f64 / began.elapsed().as_secs_f64())
}

/// A publisher sends its next message when its subscriber has the last one.
pub fn pairs(address: SocketAddr, _: u32, time: Duration) -> Result<f64, Failure> {
    let received = &Cell::new(0);
    let pair = |number| {
        let (publisher, subscriber) = (client(address), client(address).subscribed(&format!("plant/{number:04}/#"), 1));
        async move {
            let (mut publisher, mut subscriber, message) =
                (asynchronous(publisher)?, Receiver::new(subscriber)?, message(number));
            loop {
                exchange(&mut publisher, &message, &[PUBACK]).await?;
                let count = subscriber.take().await?;
                received.set(received.get() + count);
            }
        }
        .boxed_local()
    };
    rate((0..PUBLISHERS).map(pair).collect(), time, received)
}

/// Each publisher has one message in flight. Those that still wait for a subscriber at the end do not count.
pub fn shared(address: SocketAddr, _: u32, time: Duration) -> Result<f64, Failure> {
    let received = &Cell::new(0);
    let receive = |subscriber| async move {
        let mut subscriber = Receiver::new(subscriber)?;
        loop {
            let count = subscriber.take().await?;
            received.set(received.get() + count);
        }
    };
    let publish = |publisher, message: Vec<u8>| async move {
        let mut publisher = asynchronous(publisher)?;
        loop {
            exchange(&mut publisher, &message, &[PUBACK]).await?;
        }
    };
    let subscribers: Clients<'_> =
        (0..5).map(|_| receive(client(address).subscribed("$share/workers/plant/#", 1)).boxed_local()).collect();
    let publishers: Vec<_> = (0..PUBLISHERS).map(|_| client(address)).collect();
    // The subscribers have a thread of their own, so that they do not wait for the turns of all publishers.
    std::thread::scope(|scope| {
        let publishing = scope.spawn(move || {
            let all = (0..).zip(publishers).map(|(number, one)| publish(one, message(number)).boxed_local());
            rate(all.collect(), time, &Cell::new(0)).map_err(|failure| failure.to_string())
        });
        let rate = rate(subscribers, time, received);
        publishing.join().map_err(|_| "the publishers have panicked")??;
        rate
    })
}
