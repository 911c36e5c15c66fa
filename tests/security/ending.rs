//! Every protocol with every way in which a user's access ends.

use std::{
    io::{ErrorKind, Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use harness::{Process, free_address, mqtt::Connect, until, wait::TIMEOUT};
use kafka_protocol::messages::SaslAuthenticateRequest;

use super::{fixture::SecureBroker, listeners::client::handshake_request};
use crate::{
    devices::setup::Device,
    edge::{
        middlebox::{echo, greeted},
        sites::site,
    },
};

const PASSWORD: &str = "a-long-password";
const SETTINGS: &str = "listeners=SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0
listener.name.sasl_plaintext.sasl.enabled.mechanisms=PLAIN
tidemark.http.listener=http://127.0.0.1:0
tidemark.http.login.required=true
tidemark.mqtt.listeners=mqtt://127.0.0.1:0
tidemark.amqp.listeners=amqp://127.0.0.1:0
tidemark.amqp.login.required=true
tidemark.stomp.listeners=stomp://127.0.0.1:0";

/// Each command, and whether it ends the connections. `T` is the tenant, and `T.u` its user.
const WAYS: [(&str, bool); 6] = [
    ("user password T.u", false),
    ("user password T.u --logout", true),
    ("user logout T.u", true),
    ("user delete T.u", true),
    ("tenant set T --enabled false", true),
    ("tenant delete T", true),
];

/// Sends bytes, and waits until the answer has a text.
fn exchange(address: SocketAddr, request: &[u8], expected: &str) -> TcpStream {
    let (mut stream, mut answer) = (TcpStream::connect(address).unwrap(), Vec::new());
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(request).unwrap();
    while !answer.windows(expected.len()).any(|part| part == expected.as_bytes()) {
        let mut byte = [0];
        stream.read_exact(&mut byte).unwrap_or_else(|error| panic!("{error} after {}", answer.escape_ascii()));
        answer.extend(byte);
    }
    stream
}

fn kafka(broker: &SecureBroker, user: &str) -> TcpStream {
    use harness::connection::{encode_request, frame};
    let login = SaslAuthenticateRequest::default().with_auth_bytes(format!("\0{user}\0{PASSWORD}").into());
    let metadata = kafka_protocol::messages::MetadataRequest::default();
    let all = [
        encode_request(&handshake_request("PLAIN"), 1, 1),
        encode_request(&login, 1, 2),
        encode_request(&metadata, 1, 3),
    ];
    exchange(broker.address("SASL_PLAINTEXT"), &all.map(|request| frame(&request)).concat(), "127.0.0.1")
}

fn amqp(broker: &SecureBroker, user: &str) -> TcpStream {
    let frame = |kind: u8, body: &[u8]| [&(8 + body.len() as u32).to_be_bytes()[..], &[2, kind, 0, 0], body].concat();
    let response = format!("\0{user}\0{PASSWORD}");
    let len = response.len() as u8;
    let login = [&[0, 0x53, 0x41, 0xc0, 10 + len, 2][..], b"\xa3\x05PLAIN", &[0xa0, len], response.as_bytes()].concat();
    let all =
        [&b"AMQP\x03\x01\0\0"[..], &frame(1, &login), b"AMQP\0\x01\0\0", &frame(0, b"\0\x53\x10\xc0\x04\x01\xa1\x01c")];
    exchange(broker.port("amqp"), &all.concat(), "\0\x53\x10")
}

fn events(broker: &SecureBroker, user: &str, topic: &str) -> TcpStream {
    let login = Device::with(user, PASSWORD).basic();
    let request = format!(
        "GET /v1/streams/{topic}/records HTTP/1.0\r\nAuthorization: {login}\r\nAccept: text/event-stream\r\n\r\n"
    );
    exchange(broker.https(), request.as_bytes(), " 200 ")
}

/// Returns a connection of each protocol, and the process that one of them needs.
fn connections(broker: &SecureBroker, tenant: &str) -> (Vec<(&'static str, TcpStream)>, Process) {
    let (user, address) = (format!("{tenant}.u"), free_address());
    let line = format!("edge forward a/hmi --listen {address} --client-config {user}.properties");
    let forward = Process::start(broker.workspace.command(&line));
    forward.await_text("listening on");
    let stomp = format!("CONNECT\naccept-version:1.2\nhost:h\nlogin:{user}\npasscode:{PASSWORD}\n\n\0");
    let all = vec![
        ("Kafka", kafka(broker, &user)),
        ("HTTP", events(broker, &user, &format!("hono.event.{tenant}"))),
        ("MQTT", Connect::user(&user, PASSWORD).to(broker.port("mqtt")).into_stream()),
        ("AMQP", amqp(broker, &user)),
        ("STOMP", exchange(broker.port("stomp"), stomp.as_bytes(), "CONNECTED")),
        ("edge forward", greeted(address).unwrap().1),
    ];
    (all, forward)
}

fn ends_within(stream: &mut TcpStream, limit: Duration) -> bool {
    stream.set_read_timeout(Some(limit)).unwrap();
    let began = std::time::Instant::now();
    while began.elapsed() < limit {
        match stream.read(&mut [0; 4096]) {
            Ok(1..) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return false,
            _ => return true,
        }
    }
    false
}

#[test]
fn every_protocol_ends_with_every_end_of_access_and_only_for_that_user() {
    let broker = SecureBroker::start(&format!("{SETTINGS}\ntidemark.edge.listener={}", free_address()));
    let _edge =
        site(&format!("--join {} --expose hmi={}", broker.run("edge invite a").success().trim(), echo(b'a'))).start();
    until("the edge is online", || broker.run("edge list").success().contains("online"));
    let mut spared = Vec::new();
    for (place, (line, ends)) in WAYS.into_iter().enumerate() {
        let tenant = format!("t{place}");
        broker.run(&format!("tenant create {tenant} --user {tenant}.u")).success();
        broker.add_user(&format!("{tenant}.u"), PASSWORD);
        broker.run(&format!("acl allow {tenant}.u alter service.a.hmi")).success();
        let (mut open, forward) = connections(&broker, &tenant);
        broker.workspace.run_with_input(&line.replace('T', &tenant), "another-long-password").success();
        for (protocol, stream) in open.iter_mut().filter(|_| ends) {
            assert!(ends_within(stream, TIMEOUT), "{protocol} goes on after `{line}`");
        }
        spared.extend((!ends).then_some((open, forward)));
    }
    for (protocol, stream) in spared.iter_mut().flat_map(|(open, _)| open) {
        assert!(!ends_within(stream, Duration::from_millis(100)), "{protocol} has ended without a reason");
    }
}

#[test]
fn a_user_changes_its_own_password_and_no_other() {
    let broker = SecureBroker::start("");
    ["ann", "bob"].iter().for_each(|user| broker.add_user(user, PASSWORD));
    let as_ann = |line: &str| {
        broker.workspace.run_with_input(&format!("{line} --client-config ann.properties"), "another-long-password")
    };
    ["user password bob", "user logout bob", "user delete ann", "user create eve"]
        .iter()
        .for_each(|line| drop(as_ann(line).failed()));
    as_ann("user password ann --logout").success();
    as_ann("topic list").failed();
    broker
        .workspace
        .write("ann.properties", &broker.workspace.read("ann.properties").replace(PASSWORD, "another-long-password"));
    as_ann("topic list").success();
}

#[test]
fn the_metrics_name_the_edges_only_after_a_login() {
    let broker = SecureBroker::start(&format!("{SETTINGS}\ntidemark.edge.listener={}", free_address()));
    let _edge = site(&format!("--join {}", broker.run("edge invite plant-7").success().trim())).start();
    broker.add_user("watcher", PASSWORD);
    broker.run("acl allow watcher describe --cluster").success();
    let page = |headers: &[(&str, &str)]| {
        let response = harness::http::Http::connect(broker.https()).get_with("/metrics", headers);
        String::from_utf8(response.body.to_vec()).unwrap()
    };
    until("the edge is shown", || {
        page(&[("Authorization", &Device::with("watcher", PASSWORD).basic())]).contains("plant-7")
    });
    assert!(page(&[]).contains("tidemark_") && !page(&[]).contains("plant-7"));
}
