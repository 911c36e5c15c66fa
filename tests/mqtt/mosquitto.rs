//! `--mosquitto-config`. `tests/compat/mqtt` compares ACL files, TLS and bridges with Mosquitto itself.

use std::{
    fs,
    io::{Read, Write},
    net::SocketAddr,
    os::unix::net::UnixStream,
    time::Duration,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use harness::{Broker, free_address, mqtt::*, until};
use ring::digest::{SHA512, digest};
use tempfile::TempDir;

use super::setup::{client, metric, power_cut, records, retain};
use crate::{
    edge::sites::{await_output, site},
    program::without_broker,
};

/// The files of one site. In their texts, `|` ends a line, `~` is the directory, and `OTHER` a second address.
struct Files {
    home: TempDir,
    other: SocketAddr,
}

impl Files {
    fn new(config: &str) -> Self {
        let files = Self { home: TempDir::new().unwrap(), other: free_address() };
        fs::create_dir(files.home.path().join("conf.d")).unwrap();
        files.write("mosquitto.conf", config);
        files.passwords(&["ann", "bob"]);
        files.write("acl", "topic read news|user ann|topic #|topic deny secret|pattern tele/%u/#");
        files
    }

    /// Saves a file as Notepad does.
    fn write(&self, name: &str, text: &str) {
        let text = text.replace('|', "\r\n").replace("OTHER", &format!("{} 127.0.0.1", self.other.port()));
        fs::write(
            self.home.path().join(name),
            "\u{feff}".to_owned() + &text.replace('~', self.home.path().to_str().unwrap()),
        )
        .unwrap();
    }

    fn passwords(&self, users: &[&str]) {
        let [salt, hash] =
            [b"salt", digest(&SHA512, b"secretsalt").as_ref()].map(|bytes| BASE64_STANDARD.encode(bytes));
        self.write("passwd", &users.iter().map(|user| format!("{user}:$6${salt}${hash}|")).collect::<String>());
    }

    fn flag(&self) -> String {
        format!("--mosquitto-config {}/mosquitto.conf", self.home.path().display())
    }

    fn start(&self) -> Broker {
        site(&self.flag()).http().environment("TIDEMARK_TEST_DISK", "cut").start()
    }
}

fn user(name: &str) -> Connect<'_> {
    Connect { is_v3: true, ..Connect::user(name, "secret") }
}

#[test]
fn passwords_and_acls_decide_for_each_listener_and_change_without_a_restart() {
    let files = Files::new("per_listener_settings true|listener 0 127.0.0.1|include_dir ~/conf.d");
    files.write("conf.d/a.conf", "password_file ~/passwd|acl_file ~/acl");
    files.write("conf.d/B.conf", "listener OTHER|allow_anonymous true|password_file ~/passwd");
    files.write("conf.d/README", "not a setting");
    let broker = files.start();
    let (port, mut all) = (broker.port("mqtt"), Connect::user("", "").to(files.other).subscribed("#", 1));
    let refused = [Connect::default(), Connect::user("ann", "wrong"), user("eve")];
    assert_eq!(refused.map(|connect| connect.try_to(port).unwrap_err()), [0x87, 0x87, 5].map(Some));
    let (mut ann, mut bob) = (user("ann").to(port), user("bob").to(port));
    let mut screen = user("bob").to(port).subscribed("#", 1);
    drop(Connect { id: "denied", will: Some(("tele/ann/will", 0)), ..user("bob") }.to(port));
    bob.publish("tele/ann/a", "dropped");
    ann.publish("secret", "dropped");
    ann.publish("tele/ann/a", "1");
    bob.publish("tele/bob/a", "2");
    all.gets("1 2");
    screen.gets("2");
    assert_eq!(metric(&broker, "mqtt_publishes_dropped_total"), 2);
    assert_eq!(
        ["$share/g/tele/#", "$share/g/tele/bob/+"].map(|filter| bob.try_subscribe(filter, 1)),
        [Some(0x80), Some(1)]
    );
    ann.publish("tele/bob/a", "3");
    bob.gets("3");

    // An empty file is probably being written, so the users stay.
    fs::write(files.home.path().join("passwd"), "").unwrap();
    broker.signal(rustix::process::Signal::USR1);
    files.write("acl", "user ann|topik #");
    await_output(&broker, "cluster status", "acl, line 2");
    files.write("acl", "user ann|topic #|user bob|topic read tele/ann/+");
    until("the ACLs are read", || broker.printed().contains("acl are in force"));
    ann.publish("tele/bob/a", "hidden");
    ann.publish("tele/ann/a", "4");
    screen.gets("3 4");
    files.passwords(&["eve", "ann"]);
    screen.end();
    user("eve").to(port);
    ann.publish("a", "still connected");

    let _open = Connect { id: "gone", will: Some(("will", 0)), ..user("ann") }.to(port);
    let broker = power_cut(broker);
    await_output(&broker, "consume mqtt", "gone");
    assert!(records(&broker, "mqtt").iter().all(|record| record["value"] != "denied" && record["value"] != "dropped"));
}

#[test]
fn a_listener_has_its_limits_and_its_mount_point() {
    let files = Files::new(
        "allow_anonymous true|message_size_limit 10|queue_qos0_messages true|listener 0 127.0.0.1|listener OTHER|mount_point hall/|\
         max_qos 1|max_connections 1|use_username_as_clientid true|accept_protocol_versions 5|listener 0 ~/socket",
    );
    let broker = power_cut(files.start());
    let (mut main, mounted) = (client(&broker), Connect { expiry_s: 60, ..Connect::user("ann", "any") });
    assert_eq!(
        [user("ann"), Connect::default()].map(|connect| connect.try_to(files.other).unwrap_err()),
        [Some(1), Some(0x87)]
    );
    let mut inside = mounted.to(files.other);
    assert_eq!(mounted.try_to(files.other).unwrap_err(), Some(0x89));
    retain(&mut inside, "own", "1");
    retain(&mut main, "outside", "hidden");
    assert_eq!((inside.try_subscribe("#", 2), &*inside.receive().topic), (Some(1), "own"));
    inside.send(&Message::new(QOS2, "a", "").encode(false));
    assert_eq!(inside.end(), Some(0x9B));
    main.send(&Message::new(0, "hall/a", "waited").encode(false));
    assert_eq!(main.try_publish(&Message::new(QOS1, "hall/a", "11 bytes...")), Some(0x83));
    mounted.to(files.other).gets("waited");
    assert_eq!(records(&broker, "mqtt")[0]["key"], "hall/own");

    let (mut local, mut answer) = (UnixStream::connect(files.home.path().join("socket")).unwrap(), [0; 4]);
    local.write_all(&user("ann").encode()).and_then(|()| local.read_exact(&mut answer)).unwrap();
    assert_eq!(answer, [0x20, 2, 0, 0]);
}

#[test]
fn a_queued_message_at_qos_0_arrives_if_it_is_stored_while_its_client_returns() {
    let files = Files::new("allow_anonymous true|queue_qos0_messages true|listener 0 127.0.0.1");
    let (broker, lamp) =
        (site(&files.flag()).set("tidemark.mqtt.qos0.delay.ms", "20").start(), Connect::persistent("lamp"));
    lamp.to(broker.port("mqtt")).subscribed("lamp/set", 1).disconnect();
    let mut panel = client(&broker);
    for number in (0..300).map(|number| number.to_string()) {
        panel.send(&Message::new(0, "lamp/set", &number).encode(false));
        let mut lamp = lamp.to(broker.port("mqtt"));
        lamp.gets(&number);
        lamp.disconnect();
    }
}

#[test]
fn a_client_that_leaves_while_it_catches_up_misses_no_queued_message_at_qos_0() {
    let files = Files::new("allow_anonymous true|queue_qos0_messages true|listener 0 127.0.0.1");
    let (broker, lamp) =
        (site(&files.flag()).set("tidemark.mqtt.qos0.delay.ms", "20").start(), Connect::persistent("lamp"));
    lamp.to(broker.port("mqtt")).subscribed("lamp/set", 1).disconnect();
    let (mut panel, mut received) = (client(&broker), Vec::new());
    let sent = Vec::from_iter((0..1200).map(|number| number.to_string()));
    for (round, numbers) in sent.chunks(3).enumerate() {
        let mut lamp = lamp.to(broker.port("mqtt"));
        for number in numbers {
            panel.send(&Message::new(0, "lamp/set", number).encode(false));
            std::thread::sleep(Duration::from_micros(round as u64 % 20 * 100));
        }
        lamp.send(&[0xE0, 0]);
        received.extend(std::iter::from_fn(|| Message::decode(&lamp.read()?, false)).map(|message| message.payload));
    }
    panel.publish("lamp/set", "last");
    let mut lamp = lamp.to(broker.port("mqtt"));
    received.extend(std::iter::repeat_with(|| lamp.receive().payload).take_while(|payload| payload != "last"));
    assert_eq!(Vec::from_iter(sent.iter().filter(|number| !received.contains(number))), [""; 0]);
    assert_eq!(received.len(), sent.len());
}

#[test]
fn a_returning_client_gets_no_more_than_max_queued_messages() {
    let files = Files::new("allow_anonymous true|max_queued_messages 3|listener 0 127.0.0.1");
    let (broker, lamp) = (files.start(), Connect::persistent("lamp"));
    lamp.to(broker.port("mqtt")).subscribed("lamp/set", 1).disconnect();
    let mut panel = client(&broker);
    (1..=30).for_each(|number| panel.publish("lamp/set", &number.to_string()));
    let mut lamp = lamp.to(broker.port("mqtt"));
    lamp.gets("1 2 3");
    panel.publish("lamp/set", "new");
    lamp.gets("new");
}

#[test]
fn the_check_names_each_line_and_each_port_that_would_open_the_messages() {
    const ACLS: &str = "--set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let check = |config: &str, flags: &str| {
        let files = Files::new(config);
        without_broker(&Vec::from_iter(
            format!("server --check --allow-plaintext {} {flags}", files.flag()).split_whitespace(),
        ))
    };
    let checked = check("listener 1883|persistence true|auth_plugin /lib/auth.so|auth_opt_pass hunter2", "");
    assert!(checked.out.contains("persistence    harmless") && !checked.out.contains("hunter2"), "{}", checked.out);
    assert!(checked.error().contains("mosquitto.conf:3: plugin"));
    let (logins, kafka) =
        ("--http 0.0.0.0:0 --set tidemark.http.login.required=true", "--listen 0.0.0.0:0 --advertise a:1");
    for (config, flags, open) in [
        ("listener 1883|allow_anonymous true", kafka, ""),
        ("listener 1883|password_file ~/passwd", kafka, "Kafka"),
        ("", "--http 0.0.0.0:0", "HTTP"),
        ("listener 8080", "", ""),
        ("listener 1883|password_file ~/passwd", "--mqtt 0.0.0.0:0", "--mqtt"),
        ("listener 1883|password_file ~/passwd", logins, ""),
        ("listener 1883|acl_file ~/acl", logins, "HTTP"),
        ("listener 1883|acl_file ~/acl", &format!("{kafka} {ACLS}"), ""),
        ("listener 1883|acl_file ~/acl", &format!("{kafka} {ACLS} --set allow.everyone.if.no.acl.found=true"), "Kafka"),
    ] {
        match check(config, flags) {
            checked if open.is_empty() => drop(checked.success()),
            checked => assert!(checked.error().contains(&format!("the port for {open} at")), "{config} {flags}"),
        }
    }
}
