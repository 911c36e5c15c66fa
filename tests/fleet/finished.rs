//! What the core knows to be finished is not delivered again.

use std::time::Duration;

use rdkafka::{
    ClientConfig, Message,
    consumer::{BaseConsumer, Consumer},
    producer::{BaseProducer, BaseRecord, Producer},
};
use rustix::process::Signal;

use super::setup::*;
use crate::{
    devices::setup::{Device, with_ports},
    queues::worker::{self, counts, offsets, receive, settle},
};

/// Runs a step, and waits until the core has a further report of work that names a text.
fn reported(core: &Broker, text: &str, step: impl FnOnce()) {
    let reports = || cli(core, "consume a.__mirror_state").success().matches(text).count();
    let before = reports();
    step();
    until("the work is reported", || reports() > before);
}

#[test]
fn a_command_that_a_device_has_fetched_reaches_it_from_no_later_machine() {
    let core = with_ports(core("")).start();
    let edge = with_ports(site(&format!("--join {}", invite(&core, "a")))).start();
    cli(&core, "tenant add acme --edge a").success();
    let [pump, valve] = ["acme pump", "acme valve"].map(|device| Device::add(&core, device));
    until("the edge knows the devices", || valve.post(&edge) == 202);
    let command = |line: &str| drop(cli(&core, &format!("device command acme {line} --ttl 1h")).success());
    ["valve open", "pump dose 5ml"].into_iter().for_each(command);
    await_output(&edge, "consume hono.remote_command.acme", "5ml");
    let (image, mut edge) = Image::of(edge);
    assert_eq!(pump.next_command(&edge, 30).as_deref(), Some("dose"));
    until("the command is settled", || edge.metrics().contains("tidemark_devices_commands_waiting 1"));
    edge.terminate();

    // The image has the command, and does not know that it was delivered.
    let mut edge = image.roll_back(edge);
    command("pump second");
    assert_eq!(pump.next_command(&edge, 30).as_deref(), Some("second"));
    until("the command is settled", || edge.metrics().contains("tidemark_devices_commands_waiting 1"));
    edge.terminate();

    let new = with_ports(successor(&core, edge)).start();
    await_output(&core, "cluster losses", "for the devices, offset 0;");
    command("pump third");
    until("the new machine knows the devices", || valve.post(&new) == 202);
    assert_eq!([&pump, &valve].map(|device| device.next_command(&new, 30).unwrap()), ["third", "open"]);
}

#[test]
fn queues_and_groups_get_only_unfinished_jobs_even_if_they_run_before_the_link() {
    let mut core = core("").start();
    let old = site(&format!("--join {}", invite(&core, "a"))).http().start();
    produce(&core, "to.a.t", "0 1 2 3 4");
    await_values(&old, "t", "0 1 2 3 4");
    let jobs = receive(&old, 4);
    settle(&old, "acknowledge", &[&jobs[..1], &jobs[2..]].concat());
    for group in ["late", "classic", "consumer"] {
        reported(&core, group, || drop(cli(&old, &format!("consume t --group {group} -n 3")).success()));
    }

    let new = successor(&core, old).http();
    core.terminate();
    let new = new.start();
    cli(&new, "topic create t").success();
    let early = ["classic", "consumer"].map(|protocol| {
        let settings = [
            ("bootstrap.servers", &*new.kafka().to_string()),
            ("group.id", protocol),
            ("group.protocol", protocol),
            ("auto.offset.reset", "earliest"),
        ];
        let consumer: BaseConsumer =
            ClientConfig::from_iter(settings.map(|(key, value)| (key.to_owned(), value.to_owned()))).create().unwrap();
        consumer.subscribe(&["t"]).unwrap();
        until("the consumer has its partition", || {
            consumer.poll(Duration::from_millis(100)).is_none() && consumer.assignment().unwrap().count() == 1
        });
        consumer
    });
    let core = core.restart();
    let mut firsts = [None; 2];
    until("both consumers have a record", || {
        for (consumer, first) in early.iter().zip(&mut firsts) {
            *first = first.or(consumer.poll(Duration::from_millis(50)).and_then(|record| Some(record.ok()?.offset())));
        }
        firsts.iter().all(Option::is_some)
    });
    assert_eq!(firsts, [Some(3); 2]);
    await_values(&new, "t", "0 1 2 3 4");
    assert_eq!(cli(&new, "consume t --group late -n 2").success(), "3\n4\n");
    assert_eq!(offsets(&receive(&new, 5)), [1, 4]);
    await_problem(&core, "for the queue \"q\", offsets 1, 4;");
}

#[test]
fn a_group_that_was_moved_back_on_purpose_stays_there() {
    let mut core = core("").start();
    let edge = join(&core, "a", "");
    produce(&core, "to.a.t", "0 1");
    await_values(&edge, "t", "0 1");
    reported(&core, "replays", || drop(cli(&edge, "consume t --group replays -n 2").success()));
    core.terminate();
    harness::block_on(async {
        edge.client().await.admin().set_group_offsets("replays", &[("t", 0, 0)]).await.unwrap()
    });
    let (edge, core) = (edge.restart(), core.restart());
    produce(&core, "to.a.t", "2");
    await_values(&edge, "t", "0 1 2");
    assert_eq!(cli(&edge, "consume t --group replays -n 1").success(), "0\n");
    await_health(&core);
}

#[test]
fn applications_of_hono_reach_a_device_at_an_edge_also_after_a_replacement() {
    let core = with_ports(core("")).start();
    let mut edge = with_ports(site(&format!("--mirror-topics sensors --join {}", invite(&core, "a")))).start();
    cli(&core, "tenant add acme --edge a").success();
    let pump = Device::add(&core, "acme pump");
    let answer = |edge: &Broker, body: &str| {
        let request = pump.ask(edge, "GET /command?wait=30").header("hono-cmd-req-id").unwrap().to_owned();
        assert_eq!(
            pump.begin(
                edge,
                &format!("POST /command/res/{request}?hono-cmd-status=200"),
                &[("content-type", "text/plain")],
                body
            )
            .receive()
            .status,
            202
        );
    };
    for (id, all) in [("one", "one waited"), ("two", "one waited two waited")] {
        until("the edge knows the device", || pump.post(&edge) == 202);
        let headers =
            format!("-H device_id=pump -H subject=stop -H ttl=60000 -H response-required=true -H correlation-id={id}");
        cli(&core, &format!("produce hono.command.acme pump:x -k : {headers}")).success();
        answer(&edge, id);
        std::thread::scope(|scope| {
            scope.spawn(|| answer(&edge, "waited"));
            assert_eq!(cli(&core, "device command acme pump stop --ttl 1m --wait 50s").success(), "waited");
        });
        await_values(&core, "hono.command_response.acme", all);
        edge.terminate();
        edge = with_ports(successor(&core, edge)).start();
    }
    await_output(&core, "mirror status a.hono.command_response.acme", "mirroring");
    until("the edge knows the device", || pump.post(&edge) == 202);
    cli(&core, "mirror resume a.hono.command_response.acme --new-name a.responses").success();
    std::thread::scope(|scope| {
        scope.spawn(|| answer(&edge, "renamed"));
        assert_eq!(cli(&core, "device command acme pump stop --ttl 1m --wait 50s").success(), "renamed");
    });
    await_output(&core, "consume hono.command_response.acme", "renamed");
    assert!(
        cli(&edge, "topic describe hono.remote_command.acme").success().contains("2678400000"),
        "commands outlast their lifetime"
    );
}

#[test]
fn workers_that_start_with_an_older_image_wait_for_what_the_core_knows() {
    let core = core("").start();
    let home = tempfile::tempdir().unwrap();
    let options = site(&format!("--join {}", invite(&core, "a"))).http().data(home.path().join("data"));
    let edge = options.clone().start();
    produce(&core, "to.a.t", "0 1 2");
    await_values(&edge, "t", "0 1 2");
    let (image, mut edge) = Image::of(edge);
    cli(&edge, "consume t --group g -n 2").success();
    settle(&edge, "acknowledge", &receive(&edge, 1));
    settle(&edge, "reject", &receive(&edge, 1));
    edge.terminate();
    core.signal(Signal::STOP);
    let edge = image.roll_back(edge);
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(cli(&edge, "consume t --group g -n 1").success(), "2\n"));
        scope.spawn(|| {
            let first = || worker::post(&edge, "receive", &serde_json::json!({"max": 3, "wait": "1s"})).json();
            let mut records = Vec::new();
            until("the queue delivers", || {
                records.extend(first()["records"].as_array().into_iter().flatten().cloned());
                !records.is_empty()
            });
            assert_eq!(offsets(&records), [2]);
        });
        await_values(&edge, "t", "0 1 2");
        await_output(&edge, "edge status --json", "wait for the work");
        core.signal(Signal::CONT);
    });
    assert_eq!(counts(&edge, ["accepted", "dead"]), [1, 1]);

    produce(&core, "to.a.t", "3");
    await_values(&edge, "t", "0 1 2 3");
    core.signal(Signal::STOP);
    drop(edge);
    let edge = crate::edge::sites::with(options, "--set tidemark.edge.start.wait.ms=0").start();
    assert!(offsets(&receive(&edge, 5)).contains(&3));
}

#[test]
fn a_promotion_after_a_break_has_the_work_of_both_machines() {
    let core = core("").http().start();
    let old = site(&format!("--join {}", invite(&core, "a"))).http().start();
    produce(&old, "t", "0 1 2");
    settle(&old, "acknowledge", &receive(&old, 2));
    cli(&old, "consume t --group busy -n 2").success();
    cli(&old, "consume t --group idle -n 1").success();
    await_output(&core, "consume a.__mirror_state -k :", "group/idle");
    let new = successor(&core, old).http().start();
    produce(&new, "t", "3 4");
    settle(&new, "acknowledge", &receive(&new, 1));
    cli(&new, "consume t --group busy -n 1").success();
    await_values(&core, "a.t", "0 1 2 3 4");
    let promoted = cli(&core, &format!("mirror promote a.t --to {} --from {}", core.kafka(), new.kafka()));
    assert!((promoted.out + &promoted.err).contains("\"busy\" skips offset 2 of"));
    let next = ["--group idle -n 1", "--group busy -n 1", "--queue q -n 2"]
        .map(|worker| cli(&core, &format!("consume a.t {worker}")).success());
    assert_eq!(next, ["1\n", "4\n", "2\n4\n"]);
}

#[test]
fn a_command_that_the_core_cannot_or_must_not_pass_on_gets_a_failure() {
    let options = core("");
    let old = options.clone().start();
    let edge = with_ports(site(&format!("--join {}", invite(&old, "a")))).start();
    cli(&old, "tenant add acme --edge a").success();
    let pump = Device::add(&old, "acme pump");
    let headers = "-k : -H device_id=pump -H ttl=600000 -H response-required=true -H correlation-id=c";
    let send = |core: &Broker, name: &str, bytes| {
        produce(core, &format!("hono.command.acme {headers} -H subject={name}"), &format!("pump:{}", "x".repeat(bytes)))
    };
    send(&old, "first", 1);
    until("the edge knows the device", || pump.post(&edge) == 202);
    assert_eq!(pump.next_command(&edge, 30).as_deref(), Some("first"));
    cli(&old, "topic config set to.a.hono.remote_command.acme max.message.bytes=1000").success();
    send(&old, "large", 2000);
    await_output(&old, "consume hono.command_response.acme", "cannot be passed on");

    // The open transaction keeps the next command in the core until the backup has it.
    let settings = [("bootstrap.servers", old.kafka().to_string()), ("transactional.id", "t".to_owned())];
    let blocker: BaseProducer =
        ClientConfig::from_iter(settings.map(|(key, value)| (key.to_owned(), value))).create().unwrap();
    blocker.init_transactions(TIMEOUT).and_then(|()| blocker.begin_transaction()).unwrap();
    blocker.send(BaseRecord::to("hono.command.acme").key("pump").payload("")).unwrap();
    blocker.flush(TIMEOUT).unwrap();
    send(&old, "dose", 1);
    let backups = Backups::of(&old);
    blocker.abort_transaction(TIMEOUT).unwrap();
    assert_eq!(pump.next_command(&edge, 30).as_deref(), Some("dose"));
    let core = replaced(options, &backups, old);
    await_output(&core, "consume hono.command_response.acme", "may or may not");
    send(&core, "last", 1);
    assert_eq!(pump.next_command(&edge, 50).as_deref(), Some("last"));
}
