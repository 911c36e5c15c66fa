//! The clients of HTTP, MQTT, AMQP and STOMP. None of them retries or reconnects, so an error fails the run.

use std::time::Duration;

use harness::mqtt::{Connect, Message, PUBACK, QOS1, packet, text};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    time::sleep,
};
use turmoil::net::TcpStream;

use super::ledger::{Flow, Ledger, TOPIC};
use crate::{
    amqp_client::{self, ACCEPTED, Amqp},
    mqtt::read_packet,
    network::{AMQP_PORT, HTTP_PORT, MQTT_PORT, STOMP_PORT, address_of, connect},
};

pub const STOMP_TOPIC: &str = "stomp";

async fn open(broker: i32, port: u16, first: &[u8]) -> BufReader<TcpStream> {
    let mut stream = connect(address_of(broker, port)).await.unwrap();
    stream.write_all(first).await.unwrap();
    BufReader::new(stream)
}

/// Returns the status and the body.
pub async fn request(broker: i32, line: &str, body: &str) -> (u16, String) {
    let request =
        format!("{line} HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let mut response = String::new();
    open(broker, HTTP_PORT, request.as_bytes()).await.read_to_string(&mut response).await.unwrap();
    let (head, body) = response.split_once("\r\n\r\n").expect("the response is complete");
    (head[9..12].parse().unwrap(), body.to_owned())
}

async fn post(ledger: &Ledger, path: &str, body: Value) -> Value {
    let (status, body) = request(ledger.home, &format!("POST {path}"), &body.to_string()).await;
    assert!(status < 300, "{path} has failed with {status}: {body}");
    serde_json::from_str(&body).unwrap_or_default()
}

async fn keep_posting(ledger: &Ledger, flow: Flow) {
    let path = |partition| format!("/v1/streams/{TOPIC}/records?partition={partition}");
    ledger
        .repeat(flow, async |partition| drop(post(ledger, &path(partition), ledger.message(flow).into()).await))
        .await;
}

pub async fn event_stream(broker: i32) -> BufReader<TcpStream> {
    let request =
        format!("GET /v1/streams/{TOPIC}/records?offset=earliest HTTP/1.0\r\nAccept: text/event-stream\r\n\r\n");
    open(broker, HTTP_PORT, request.as_bytes()).await
}

pub async fn http(ledger: &Ledger) {
    let mut lines = event_stream(ledger.home).await.lines();
    tokio::join!(keep_posting(ledger, Flow::Http), async {
        loop {
            ledger
                .receive(Flow::Http, lines.next_line().await.unwrap().expect("the event stream stays open").as_bytes());
        }
    });
}

pub async fn queue(ledger: &Ledger) {
    let path = format!("/v1/groups/workers/queues/{TOPIC}/records");
    tokio::join!(keep_posting(ledger, Flow::Queue), async {
        loop {
            let received = post(ledger, &format!("{path}:receive"), json!({"max": 100, "wait": "20s"})).await;
            ledger.receive(Flow::Queue, received.to_string().as_bytes());
            let receipts: Vec<_> =
                received["records"].as_array().into_iter().flatten().map(|one| &one["receipt"]).collect();
            // A receipt from the former leader is refused, and its record returns.
            request(ledger.home, &format!("POST {path}:acknowledge"), &json!({"receipts": receipts}).to_string()).await;
        }
    });
}

pub async fn log_in(broker: i32, id: &str) -> TcpStream {
    let mut stream = open(broker, MQTT_PORT, &Connect::persistent(id).encode()).await.into_inner();
    assert_eq!(read_packet(&mut stream).await.expect("the login is answered").1[1], 0, "the login is refused");
    stream
}

/// Tries a broker until it accepts the client.
pub async fn log_in_at_last(broker: i32, id: &str) -> TcpStream {
    loop {
        if let Ok(mut stream) = connect(address_of(broker, MQTT_PORT)).await
            && stream.write_all(&Connect::persistent(id).encode()).await.is_ok()
            && read_packet(&mut stream).await.is_some_and(|(_, body)| body[1] == 0)
        {
            return stream;
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Sends CONNECT, and leaves after two seconds.
pub async fn give_up_login(mut stream: TcpStream, id: &str) {
    let _ = stream.write_all(&Connect::persistent(id).encode()).await;
    sleep(Duration::from_secs(2)).await;
}

pub async fn has_session(stream: &mut TcpStream) -> bool {
    stream.write_all(&packet(0xC0, &[])).await.is_ok()
        && read_packet(stream).await.is_some_and(|(first, _)| first == 0xD0)
}

pub async fn mqtt_logins(ledger: &Ledger) {
    ledger.repeat(Flow::MqttLogin, async |number| drop(log_in(ledger.home, &format!("guest-{number}")).await)).await;
}

pub async fn subscribe(broker: i32, id: &str) -> TcpStream {
    let mut subscriber = log_in(broker, id).await;
    subscriber.write_all(&packet(0x82, &[&[0, 1, 0], &text("a"), &[1]])).await.unwrap();
    read_packet(&mut subscriber).await.unwrap();
    subscriber
}

pub async fn mqtt(ledger: &Ledger) {
    let mut subscriber = subscribe(ledger.home, "subscriber").await;
    let mut publisher = log_in(ledger.home, "publisher").await;
    let publishing = ledger.repeat(Flow::Mqtt, async |_| {
        publisher.write_all(&Message::new(QOS1, "a", &ledger.message(Flow::Mqtt)).encode(false)).await.unwrap();
        let (first, body) = read_packet(&mut publisher).await.expect("the publisher stays connected");
        assert!(first == PUBACK && body.get(2) < Some(&0x80), "the publisher has got {}", body.escape_ascii());
    });
    tokio::join!(publishing, async {
        loop {
            let read = read_packet(&mut subscriber).await;
            let message = read.and_then(|read| Message::decode(&read, false)).expect("the subscriber stays connected");
            ledger.receive(Flow::Mqtt, message.payload.as_bytes());
            subscriber.write_all(&packet(PUBACK, &[&message.id.to_be_bytes()])).await.unwrap();
        }
    });
}

pub async fn amqp(ledger: &Ledger) {
    let open = async || {
        let mut client = Amqp::new(connect(address_of(ledger.home, AMQP_PORT)).await.unwrap(), "", "");
        client.patience = Duration::from_secs(60);
        client
    };
    let mut receiver = open().await;
    receiver.receiver(TOPIC, 100_000).await.unwrap();
    let mut sender = open().await;
    let link = sender.sender(TOPIC).await.unwrap();
    let send = async |_| sender.send(link, &amqp_client::text(&ledger.message(Flow::Amqp))).await.unwrap();
    tokio::join!(ledger.repeat(Flow::Amqp, send), async {
        loop {
            let delivery = receiver.receive().await.unwrap();
            ledger.receive(Flow::Amqp, &delivery.bytes);
            receiver.settle(&delivery, ACCEPTED);
        }
    });
}

pub async fn stomp(ledger: &Ledger) {
    let read = async |stream: &mut BufReader<TcpStream>, command: &str| {
        let mut frame = Vec::new();
        stream.read_until(0, &mut frame).await.unwrap();
        assert!(frame.trim_ascii_start().starts_with(command.as_bytes()), "STOMP has sent {}", frame.escape_ascii());
        frame
    };
    let log_in = async || {
        let mut stream = open(ledger.home, STOMP_PORT, b"CONNECT\naccept-version:1.2\n\n\0").await;
        read(&mut stream, "CONNECTED").await;
        stream
    };
    let mut receiver = log_in().await;
    receiver.write_all(format!("SUBSCRIBE\nid:0\ndestination:/queue/{STOMP_TOPIC}\n\n\0").as_bytes()).await.unwrap();
    let mut sender = log_in().await;
    let sending = ledger.repeat(Flow::Stomp, async |_| {
        let frame = format!("SEND\ndestination:/queue/{STOMP_TOPIC}\nreceipt:r\n\n{}\0", ledger.message(Flow::Stomp));
        sender.write_all(frame.as_bytes()).await.unwrap();
        read(&mut sender, "RECEIPT").await;
    });
    tokio::join!(sending, async {
        loop {
            ledger.receive(Flow::Stomp, &read(&mut receiver, "MESSAGE").await);
        }
    });
}
