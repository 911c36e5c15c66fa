//! The same loads for Tidemark, which syncs each message, and for Mosquitto, which keeps nothing on the disk.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::{TryStreamExt, stream::FuturesUnordered};
use harness::{
    BrokerOptions, Process, block_on, free_address,
    mqtt::{Connect, Message, Mqtt, PUBACK, QOS1, QOS2, RETAIN, packet, text},
    until,
};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, pem::PemObject},
};

use crate::{
    broker, flows,
    rig::{Failure, Options, cpu_s, median, status_mb},
    row,
    wire::{asynchronous, client, exchange},
};

/// Gets the broker's address, its process and the duration.
type Load = fn(SocketAddr, u32, Duration) -> Result<f64, Failure>;

const LOADS: [(&str, Load); 9] = [
    ("1,000 pairs of publisher and subscriber at QoS 1, messages/s", flows::pairs),
    ("1,000 publishers into five shared subscribers at QoS 1, messages/s", flows::shared),
    ("one client's bursts of 500 at QoS 1, messages/s", |address, _, time| Ok(bursts(address, time, QOS1))),
    ("the same bursts retained, messages/s", |address, _, time| Ok(bursts(address, time, QOS1 | RETAIN))),
    ("1,000 publishers at QoS 1, messages/s", |address, pid, time| Ok(publishers(address, pid, time)?.per_second)),
    ("1,000 publishers at QoS 1, CPU µs/message", |address, pid, time| Ok(publishers(address, pid, time)?.cpu_micros)),
    ("1,000 subscribers at QoS 0, CPU ms/message", |address, pid, time| subscribers(address, pid, time, 0)),
    ("1,000 subscribers at QoS 1, CPU ms/message", |address, pid, time| subscribers(address, pid, time, 1)),
    ("10,000 idle connections with a subscription, KiB each", idle),
];

pub fn run(options: &Options) -> Result<(), Failure> {
    for (name, load) in LOADS.into_iter().filter(|(name, _)| options.wants(name)) {
        let (mut own, mut theirs, time) = (Vec::new(), Vec::new(), Duration::from_secs(options.seconds));
        for _ in 0..options.rounds {
            let (home, mut tidemark) = broker(options)?;
            client(tidemark.port("mqtt")).publish("first", "creates the topic");
            own.push(load(tidemark.port("mqtt"), tidemark.id(), time)?);
            tidemark.kill();
            let (address, file, mut command) =
                (free_address(), home.path().join("mosquitto.conf"), Command::new("mosquitto"));
            std::fs::write(
                &file,
                format!(
                    "listener {} 127.0.0.1\nallow_anonymous true\nlog_dest none\nset_tcp_nodelay true\n\
                     max_queued_messages 0\nmax_inflight_messages 32\n",
                    address.port()
                ),
            )?;
            command.arg("-c").arg(file);
            let mosquitto = Process::start(command);
            until("Mosquitto listens", || Mqtt::open(address).is_some());
            theirs.push(load(address, mosquitto.id(), time)?);
        }
        row(name, median(&own), "Mosquitto", median(&theirs));
    }
    if options.wants("tls") {
        idle_with_tls(options)?;
    }
    if options.wants("restart") {
        first_at_qos_2(options)?;
    }
    Ok(())
}

fn idle_with_tls(options: &Options) -> Result<(), Failure> {
    let (certs, mut roots) = (tempfile::tempdir()?, RootCertStore::empty());
    Command::new(&options.program).args(["cert", "init", "--node", "127.0.0.1"]).arg(certs.path()).output()?;
    roots.add(CertificateDer::from_pem_file(certs.path().join("ca.pem"))?)?;
    #[allow(deprecated, reason = "ring is the provider that the program uses")]
    let builder = ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
        .with_safe_default_protocol_versions()?;
    let config = Arc::new(builder.with_root_certificates(roots).with_no_client_auth());
    let broker = BrokerOptions::new(&options.program)
        .set("tidemark.mqtt.listeners", "mqtts://127.0.0.1:0")
        .set("listener.name.mqtt.ssl.keystore.type", "PEM")
        .set("listener.name.mqtt.ssl.keystore.location", &certs.path().join("127.0.0.1/server.pem").to_string_lossy())
        .try_start()?;
    let (address, before, mut all) = (broker.port("mqtt"), status_mb(&[broker.id()], "RssAnon")?, Vec::new());
    for number in 0..5000 {
        let socket = TcpStream::connect(address)?;
        socket.set_nodelay(true)?;
        let mut stream = StreamOwned::new(ClientConnection::new(config.clone(), address.ip().into())?, socket);
        stream.write_all(&Connect { is_v3: true, keep_alive_s: 600, ..Connect::default() }.encode())?;
        stream.write_all(&packet(0x82, &[&[0, 1], &text(&format!("plant/{number}/valve")), &[1]]))?;
        // These are CONNACK and SUBACK.
        stream.read_exact(&mut [0; 9])?;
        all.push(stream.sock);
    }
    let each = (status_mb(&[broker.id()], "RssAnon")? - before) * 1e6 / 1024.0 / all.len() as f64;
    row("5,000 idle connections with TLS, KiB each", each, "goal", 16.0);
    Ok(())
}

/// A new leader reads the stamps of the partition's last day before it accepts such a message.
fn first_at_qos_2(options: &Options) -> Result<(), Failure> {
    let ((_home, mut tidemark), time) = (broker(options)?, Duration::from_secs(20));
    let count = publishers(tidemark.port("mqtt"), tidemark.id(), time)?.per_second * time.as_secs_f64();
    tidemark.kill();
    let tidemark = tidemark.restart();
    let mut publisher = Connect::persistent("p").to(tidemark.port("mqtt"));
    let [first, second] = [1, 2].map(|id| {
        let began = Instant::now();
        let answer = publisher.try_publish(&Message { id, ..Message::new(QOS2, "a", "") });
        if answer == Some(0) { began.elapsed().as_secs_f64() * 1000.0 } else { f64::NAN }
    });
    row(&format!("the first message at QoS 2 after a restart with {count:.0} records, ms"), first, "the next", second);
    Ok(())
}

struct Published {
    per_second: f64,
    /// The broker's time for one message.
    cpu_micros: f64,
}

/// Each publisher has one message of 100 bytes in flight.
fn publishers(address: SocketAddr, pid: u32, time: Duration) -> Result<Published, Failure> {
    let clients: Vec<_> = (0..1000).map(|_| client(address)).collect();
    let (before, began) = (cpu_s(&[pid])?, Instant::now());
    let publish = async move |number: u32, client| {
        let (mut stream, mut count) = (asynchronous(client)?, 0.0);
        let message = Message::new(QOS1, &format!("plant/{number}/temp"), &"x".repeat(100)).encode(true);
        while began.elapsed() < time {
            exchange(&mut stream, &message, &[PUBACK]).await?;
            count += 1.0;
        }
        Ok::<f64, Failure>(count)
    };
    let all: FuturesUnordered<_> = (0..).zip(clients).map(|(number, client)| publish(number, client)).collect();
    let counts: Vec<_> = block_on(tokio::task::unconstrained(all.try_collect()))?;
    let count: f64 = counts.iter().sum();
    Ok(Published {
        per_second: count / began.elapsed().as_secs_f64(),
        cpu_micros: (cpu_s(&[pid])? - before) * 1e6 / count,
    })
}

/// Each burst has 500 names, and follows the last acknowledgement of the one before.
fn bursts(address: SocketAddr, time: Duration, flags: u8) -> f64 {
    let message =
        |id| Message { id, ..Message::new(flags, &format!("plant/{id}/state"), &"x".repeat(100)) }.encode(true);
    let (burst, mut publisher, began, mut count) =
        (Vec::from_iter((1..=500).flat_map(message)), client(address), Instant::now(), 0.0);
    while began.elapsed() < time {
        publisher.send(&burst);
        (0..500).for_each(|_| _ = publisher.expect(PUBACK));
        count += 500.0;
    }
    count / began.elapsed().as_secs_f64()
}

/// A message is published when all subscribers have the one before it, so no broker can combine writes.
fn subscribers(address: SocketAddr, pid: u32, time: Duration, qos: u8) -> Result<f64, Failure> {
    let (mut all, mut publisher): (Vec<_>, _) =
        ((0..1000).map(|_| client(address).subscribed("news/#", qos)).collect(), client(address));
    let (before, began, mut count) = (cpu_s(&[pid])?, Instant::now(), 0.0);
    while began.elapsed() < time {
        publisher.publish("news/a", &"x".repeat(100));
        all.iter_mut().for_each(|subscriber| drop(subscriber.receive()));
        count += 1.0;
    }
    Ok((cpu_s(&[pid])? - before) * 1000.0 / count)
}

fn idle(address: SocketAddr, pid: u32, _: Duration) -> Result<f64, Failure> {
    let before = status_mb(&[pid], "RssAnon")?;
    let all: Vec<_> = (0..10_000)
        .map(|number| client(address).subscribed(&format!("plant/{number}/valve"), 1).into_stream())
        .collect();
    Ok((status_mb(&[pid], "RssAnon")? - before) * 1e6 / 1024.0 / all.len() as f64)
}
