//! Named services in all three directions, their rules, and the log of an edge.

use std::{
    io::{Read, Write},
    net::Shutdown,
    thread,
};

use harness::{Process, eventually, free_address, until, wait::TIMEOUT};
use rdkafka::{
    ClientConfig, Message,
    consumer::{BaseConsumer, Consumer},
};

use super::{
    middlebox::{assert_reset, echo, greeted, serve},
    sites::*,
};
use crate::{program::cli, security::fixture::SecureBroker};

#[test]
fn a_forwarded_port_carries_every_byte_and_shows_a_break_as_a_reset() {
    let core = core("").start();
    let mut edge = join(&core, "a", &format!("--expose hmi={} --expose dead={}", echo(b'a'), free_address()));
    cli(&core, "edge forward a/ssh").fails_with("does not expose ssh");
    cli(&core, "edge forward a/kafka").fails_with("--expose kafka");
    cli(&core, "edge forward b/hmi").fails_with("no edge named b");
    cli(&core, "edge forward a/127.0.0.1:22").fails_with("is not a service");
    let (dead, address) = forward(core.kafka(), "a/dead");
    assert!(greeted(address).is_err());
    dead.await_text("cannot be reached at its site");

    let (process, address) = forward(core.kafka(), "a/hmi");
    let ((_, stream), mut received) = (greeted(address).unwrap(), Vec::new());
    let sent: Vec<u8> = (0..1_000_000_u32).flat_map(u32::to_be_bytes).collect();
    thread::scope(|scope| {
        scope.spawn(|| (&stream).write_all(&sent).and_then(|()| stream.shutdown(Shutdown::Write)).unwrap());
        (&stream).read_to_end(&mut received).unwrap();
    });
    assert!(received == sent);
    // More connections than the link has streams, one after another.
    (0..200).for_each(|_| drop(greeted(address).unwrap()));
    assert!(core.printed().contains("service opened") && edge.printed().contains("service reached"));

    let (_, open) = greeted(address).unwrap();
    edge.kill();
    assert_reset(open);
    until("the reason is shown", || greeted(address).is_err() && process.printed().contains("the edge a is offline"));
    let (_core, _edge) = (core.restart_in_place(), edge.restart());
    until("the same port works again", || greeted(address).is_ok());
}

#[test]
fn rules_decide_who_uses_a_service_and_providers_share_its_load() {
    let [ocr, named, erp, in_core] = [(); 4].map(|()| free_address());
    let core = core(&format!("--expose erp={} --import p-1/ocr={in_core}", echo(b'e'))).start();
    let provider = |name, service| join(&core, name, &format!("--expose ocr={service}"));
    let (first, _second, _broken) =
        (provider("p-1", echo(b'1')), provider("p-2", echo(b'2')), provider("p-3", free_address()));
    let user = join(
        &core,
        "u",
        &format!("--expose ocr={} --import ocr={ocr} --import u/ocr={named} --import core/erp={erp}", echo(b'u')),
    );
    assert_eq!(greeted(in_core).unwrap().0, '1');
    until("the refusal is logged", || {
        greeted(ocr).is_err() && user.printed().contains("no rule lets the edge u use ocr")
    });

    cli(&core, "edge service set ocr --providers p-* --consumers u").success();
    assert!(greeted(named).is_err() && greeted(erp).is_err());
    let mut open: Vec<_> = (0..6).map(|_| greeted(ocr).unwrap()).collect();
    open.sort_by_key(|(letter, _)| *letter);
    assert_eq!(open.iter().map(|(letter, _)| letter).collect::<String>(), "111222");
    drop(first);
    assert_eq!(greeted(ocr).unwrap().0, '2');
    cli(&core, "edge service set erp --providers core --consumers *").success();
    assert_eq!(greeted(erp).unwrap().0, 'e');
    await_output(&core, "edge service list", "p-2,p-3,u");
    cli(&core, "edge service set kafka --providers * --consumers *").fails_with("only the core");
    cli(&core, "edge service remove ocr").success();
    assert!(greeted(ocr).is_err());
    open.into_iter().for_each(|(_, stream)| assert_reset(stream));
}

#[test]
fn the_core_reads_the_log_of_an_edge_and_writes_only_where_that_is_exposed() {
    let core = core("").start();
    for (name, may_write) in [("r", false), ("w", true)] {
        let flags = format!(
            "--expose kafka={} --set group.initial.rebalance.delay.ms=0",
            if may_write { "write" } else { "read" }
        );
        let edge = join(&core, name, &flags);
        produce(&edge, "t", "1");
        let (_process, address) = forward(core.kafka(), &format!("{name}/kafka"));
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", address.to_string())
            .set("group.id", "core.g")
            .set("auto.offset.reset", "earliest");
        let consumer: BaseConsumer = config.create().unwrap();
        assert_eq!(consumer.fetch_metadata(None, TIMEOUT).unwrap().brokers()[0].port(), i32::from(address.port()));
        consumer.subscribe(&["t"]).unwrap();
        assert_eq!(
            eventually("a record", TIMEOUT, || consumer.poll(TIMEOUT)?.ok()?.payload().map(<[u8]>::to_vec)),
            b"1"
        );

        let run = |line: &str| cli(&core, &format!("{line} -b {address}"));
        assert_eq!(run("produce t 2").code == Some(0), may_write);
        for line in [
            "consume __tidemark_link",
            "consume t --group local",
            "topic delete t",
            "topic config set t retention.ms=1",
            "quota set x --produce 1MB",
            "route add r --from t --to u",
        ] {
            assert!(run(line).failed().contains("AUTHORIZATION_FAILED"), "{line}");
        }
        run("edge status").fails_with("The edge link does not allow");
    }
}

#[test]
fn a_secured_core_applies_its_acls_to_edges_services_and_protected_topics() {
    let core = SecureBroker::start(&format!("tidemark.edge.listener={}", free_address()));
    let token = core.run("edge invite a --json").json()["token"].as_str().unwrap().to_owned();
    let edge = site(&format!("--join {token} --expose hmi={}", echo(b'a'))).start();
    produce(&edge, "t", "1");
    until("the edge needs no ACL", || core.run("consume a.t").out == "1\n");
    for line in
        ["list", "status a", "set a --disk 1TB", "service set x --providers a", "service list", "service remove x"]
    {
        core.run(&format!("edge {line} --json")).success();
    }

    core.add_user("ann", "a long enough password");
    let as_ann = |line: &str| format!("{line} --client-config ann.properties");
    core.run("acl allow ann read,write,create,delete *").success();
    core.run(&as_ann("consume a.t")).success();
    for line in [
        "consume __tidemark_edges",
        "produce __tidemark_edges x",
        "topic delete __tidemark_edges",
        "topic create x.__tidemark_y",
        "edge list",
        "edge invite b",
        "edge revoke a",
    ] {
        assert!(core.run(&as_ann(line)).failed().contains("allow"), "{line}");
    }
    let address = free_address();
    let forward = as_ann(&format!("edge forward a/hmi --listen {address}"));
    core.run(&forward).fails_with("Alter on the topic name service.a.hmi");
    core.run("acl allow ann alter service.a.hmi").success();
    let process = Process::start(core.workspace.command(&forward));
    process.await_text("listening on");
    let (_, open) = greeted(address).unwrap();
    core.run("acl remove ann alter service.a.hmi").success();
    assert_reset(open);
}

#[test]
fn a_reply_arrives_although_a_reset_follows_it() {
    const REPLY: &[u8] = b"413 too large";
    // A socket that is closed with unread bytes sends a reset.
    let service = serve(|mut client| client.read_exact(&mut [0]).and_then(|()| client.write_all(REPLY)));
    let core = core("").start();
    let _edge = join(&core, "a", &format!("--expose api={service}"));
    let (_process, address) = forward(core.kafka(), "a/api");
    let ask = || {
        let (mut stream, mut reply) = (std::net::TcpStream::connect(address).unwrap(), [0; REPLY.len()]);
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(&[0; 20_000]).unwrap();
        stream.read_exact(&mut reply).unwrap();
        assert_eq!(reply, REPLY);
    };
    thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(|| (0..25).for_each(|_| ask())))));
}

#[test]
fn a_silent_provider_is_passed_over_and_a_dead_backend_is_reported() {
    let (port, backend) = (free_address(), free_address());
    let core = core(&format!("--import ocr={port}")).start();
    let frozen = join(&core, "p-1", &format!("--expose ocr={}", echo(b'1')));
    let _second = join(&core, "p-2", &format!("--expose ocr={} --expose hmi={backend}", echo(b'2')));
    cli(&core, "edge service set ocr --providers p-* --consumers u").success();
    frozen.signal(rustix::process::Signal::STOP);
    let mut open = Vec::new();
    for _ in 0..5 {
        // Without a second attempt, the core waits 12 s for the first.
        let mut stream = std::net::TcpStream::connect(port).unwrap();
        stream.set_read_timeout(Some(std::time::Duration::from_secs(10))).unwrap();
        stream.read_exact(&mut [0]).unwrap();
        open.push(stream);
    }

    let (_process, address) = forward(core.kafka(), "p-2/hmi");
    assert!(greeted(address).is_err());
    await_output(&core, "cluster status", "the exposed service hmi cannot be reached");
    let _listener = std::net::TcpListener::bind(backend).unwrap();
    until("the report ends", || !cli(&core, "edge status p-2").success().contains("cannot be reached"));
}
