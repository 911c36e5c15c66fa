//! Clients of MQTT 3.1.1 on a fake broker, for what depends on time or on the moment of a commit.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, stream};
use tidemark_devices::{DeviceService, DevicesConfig, TopicTemplate};
use tidemark_server_gateway::{ByteStream, LocalBroker, Logins, Permission, fake::FakeBroker};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    sync::mpsc,
    time::{Instant, sleep, timeout},
};

use crate::{MqttConfig, Rules, serve};

/// The flags of CONNECT.
const CLEAN: u8 = 2;
const WILL: u8 = 4;
const PUBACK: u8 = 0x40;
const KEEP_ALIVE_S: u8 = 200;

struct Site {
    broker: Arc<FakeBroker>,
    port: mpsc::UnboundedSender<DuplexStream>,
}

struct Client(DuplexStream);

fn text(text: &str) -> Vec<u8> {
    [&[0, text.len() as u8], text.as_bytes()].concat()
}

impl Site {
    async fn start() -> Self {
        let (broker, (port, mut accepted)) = (FakeBroker::new(), mpsc::unbounded_channel::<DuplexStream>());
        let logins: Arc<dyn Logins> = broker.clone();
        let incoming = stream::poll_fn(move |context| accepted.poll_recv(context)).map(move |stream| {
            let accepted = (Box::new(stream) as Box<dyn ByteStream>, logins.clone());
            (FakeBroker::user("").address, async { Ok(accepted) }.boxed())
        });
        let topics = TopicTemplate::parse("hono.{kind}").unwrap();
        let devices = DevicesConfig { topics, payload_bytes_max: 0, body_bytes_max: 0, ack_timeout: Duration::ZERO };
        let config = MqttConfig {
            rules: Rules::parse(&[]).unwrap(),
            connections_max: 10,
            keep_alive_max_s: 600,
            receive_max: 10,
            packet_bytes_max: 1000,
            aliases_max: 0,
            session_expiry_s: 3600,
            sessions_bytes_max: 1 << 20,
            retained_bytes_max: 1 << 20,
        };
        broker.create("mqtt");
        broker.spawn(
            true,
            serve(broker.cluster().await, DeviceService::new(broker.clone(), devices), config, incoming.boxed()),
        );
        Self { broker, port }
    }

    async fn connect(&self, user: &str, flags: u8) -> Client {
        let (ours, theirs) = tokio::io::duplex(1 << 16);
        self.port.send(theirs).unwrap();
        let (mut client, will) =
            (Client(ours), if flags & WILL == 0 { vec![] } else { [text("will"), text("gone")].concat() });
        client
            .send(
                0x10,
                &[&text("MQTT"), &[4, 0xC0 | flags, 0, KEEP_ALIVE_S], &text(user), &will, &text(user), &text("secret")],
            )
            .await;
        assert_eq!(client.read().await.map(|(first, body)| (first, body[1])), Some((0x20, 0)));
        client
    }

    async fn subscriber(&self, flags: u8, filter: &str) -> Client {
        let mut client = self.connect("reader", flags).await;
        client.subscribe(filter).await;
        assert_eq!(client.read().await, Some((0x90, vec![0, 1, 1])));
        client
    }

    async fn publish(&self, messages: &[(&str, &str)]) {
        let mut client = self.connect("writer", CLEAN).await;
        for (name, payload) in messages {
            client.publish(name, payload).await;
            assert_eq!(client.read().await.unwrap().0, PUBACK);
        }
    }
}

impl Client {
    async fn send(&mut self, first: u8, parts: &[&[u8]]) {
        self.0.write_all(&[&[first, parts.concat().len() as u8], &*parts.concat()].concat()).await.unwrap();
    }

    async fn publish(&mut self, name: &str, payload: &str) {
        self.send(0x32, &[&text(name), &[0, 1], payload.as_bytes()]).await;
    }

    async fn subscribe(&mut self, filter: &str) {
        self.send(0x82, &[&[0, 1], &text(filter), &[1]]).await;
    }

    /// Returns `None` at the end of the connection, or after ten silent seconds.
    async fn read(&mut self) -> Option<(u8, Vec<u8>)> {
        let first = timeout(Duration::from_secs(10), self.0.read_u8()).await.ok()?.ok()?;
        let mut body = vec![0; self.0.read_u8().await.unwrap().into()];
        self.0.read_exact(&mut body).await.unwrap();
        Some((first, body))
    }

    /// Returns the payloads of all messages until the broker is silent. It acknowledges none.
    async fn payloads(&mut self) -> Vec<String> {
        let mut payloads = Vec::new();
        while let Some((first, body)) = self.read().await {
            payloads
                .extend((first >> 4 == 3).then(|| String::from_utf8_lossy(&body[usize::from(body[1]) + 4..]).into()));
        }
        payloads
    }
}

#[tokio::test(start_paused = true)]
async fn puback_waits_for_the_commit() {
    let site = Site::start().await;
    let mut client = site.connect("writer", CLEAN).await;
    site.broker.state().holds_commits = true;
    client.publish("a", "1").await;
    assert_eq!(client.read().await, None);
    site.broker.state().holds_commits = false;
    assert_eq!(client.read().await, Some((PUBACK, vec![0, 1])));
    assert_eq!(site.broker.values("mqtt"), ["1"]);
}

#[tokio::test(start_paused = true)]
async fn a_replaced_connection_finishes_its_messages_although_a_commit_is_slow() {
    let site = Site::start().await;
    let mut first = site.connect("device", CLEAN | WILL).await;
    site.broker.state().holds_commits = true;
    for _ in 0..500 {
        first.send(0x30, &[&text("a"), b"x"]).await;
    }
    first.send(0xE0, &[]).await;
    let commit = sleep(Duration::from_secs(3)).map(|()| site.broker.state().holds_commits = false);
    tokio::join!(site.connect("device", CLEAN), commit);
    sleep(Duration::from_secs(5)).await;
    assert_eq!(site.broker.values("mqtt"), ["x"; 500]);
}

#[tokio::test(start_paused = true)]
async fn a_write_that_keeps_failing_ends_the_connection_without_puback() {
    let site = Site::start().await;
    let mut client = site.connect("writer", CLEAN).await;
    site.broker.state().produce_error = tidemark_client::KafkaError::KAFKA_STORAGE_ERROR;
    client.publish("a", "1").await;
    assert!(timeout(Duration::from_secs(30), client.0.read_u8()).await.unwrap().is_err());
    assert_eq!(site.broker.state().metrics["tidemark_mqtt_publishes_refused_total"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_gets_nothing_while_it_lacks_read() {
    let site = Site::start().await;
    let mut reader = site.subscriber(CLEAN, "#").await;
    for (denied, expected) in [(vec![], 1), (vec![("reader", Permission::Read("mqtt"))], 0), (vec![], 1)] {
        site.broker.state().denied = denied;
        site.publish(&[("a", "1")]).await;
        assert_eq!(reader.payloads().await.len(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn quotas_slow_both_directions_and_lose_nothing() {
    let site = Site::start().await;
    drop(site.subscriber(0, "#").await);
    site.broker.state().pause = Duration::from_secs(4);
    let began = Instant::now();
    site.publish(&[("a", "1"), ("a", "2"), ("a", "3")]).await;
    assert_eq!(began.elapsed().as_secs(), 8);
    assert_eq!(site.connect("reader", 0).await.payloads().await, ["1", "2", "3"]);
    assert_eq!(began.elapsed().as_secs(), 8 + 8 + 10);
}

#[tokio::test(start_paused = true)]
async fn a_returning_session_gets_its_unacknowledged_messages_and_then_those_that_it_missed() {
    let site = Site::start().await;
    let mut reader = site.subscriber(0, "own/#").await;
    site.publish(&[("own/a", "1")]).await;
    assert_eq!(reader.payloads().await, ["1"]);
    drop(reader);
    site.publish(&[("other", "x"), ("own", "2"), ("own/b/c", "3")]).await;
    assert_eq!(site.connect("reader", 0).await.payloads().await, ["1", "2", "3"]);
}

#[tokio::test(start_paused = true)]
async fn the_will_of_a_silent_client_needs_the_permission_at_that_time() {
    for (denied, expected) in [(vec![], &["gone"][..]), (vec![("device", Permission::Write("mqtt"))], &[])] {
        let site = Site::start().await;
        let _silent = site.connect("device", CLEAN | WILL).await;
        site.broker.state().denied = denied;
        sleep(Duration::from_secs(u64::from(KEEP_ALIVE_S) * 3 / 2 - 1)).await;
        assert!(site.broker.values("mqtt").is_empty());
        sleep(Duration::from_secs(5)).await;
        assert_eq!(site.broker.values("mqtt"), expected);
        assert_eq!(site.broker.state().metrics["tidemark_mqtt_connections"], 0);
    }
}

#[tokio::test(start_paused = true)]
async fn each_repeated_subscription_gets_all_retained_messages() {
    let site = Site::start().await;
    let mut writer = site.connect("writer", CLEAN).await;
    for name in ["a", "b", "c"] {
        writer.send(0x33, &[&text(name), &[0, 1], name.as_bytes()]).await;
        assert_eq!(writer.read().await.unwrap().0, PUBACK);
    }
    // The pause keeps the first subscription from finishing before the second arrives.
    site.broker.state().pause = Duration::from_secs(1);
    let mut reader = site.subscriber(CLEAN, "#").await;
    reader.subscribe("#").await;
    assert_eq!(reader.payloads().await, ["a", "b", "c", "a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_retained_after_a_subscription_behind_a_backlog_arrives_once() {
    let site = Site::start().await;
    drop(site.subscriber(0, "#").await);
    site.publish(&[("a", "1"), ("a", "2"), ("a", "3")]).await;
    site.broker.state().pause = Duration::from_secs(2);
    let mut reader = site.connect("reader", 0).await;
    reader.subscribe("#").await;
    sleep(Duration::from_secs(1)).await;
    let mut writer = site.connect("writer", CLEAN).await;
    writer.send(0x33, &[&text("b"), &[0, 1], b"4"]).await;
    assert_eq!(reader.payloads().await, ["1", "2", "3", "4"]);
}
