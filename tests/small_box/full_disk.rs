//! What gives way on a full disk, and what does not.

use std::time::{Duration, Instant};

use harness::{
    Broker, BrokerOptions,
    mqtt::{Message, QOS1, RETAIN},
    until,
};

use super::setup::{DISK_MB, check, film, flood, free_mb, on, small_disk};
use crate::{
    brokers::ThreeBrokers,
    edge::sites::{await_output, await_state, core, invite},
    fleet::setup::{await_health, await_problem, follow_advice},
    mqtt::setup::{client, metric, resume, retain, with_ports},
    program::{cli, tidemark},
};

#[test]
#[ignore = "needs root to mount"]
fn as_root_a_camera_displaces_neither_alarms_nor_the_commands_of_a_sleeping_session() {
    let disk = small_disk();
    let mut broker = on(&disk, "").start();
    resume(&broker, "lamp").subscribed("lamp/#", 1).disconnect();
    let (mut camera, mut panel) = (client(&broker), client(&broker));
    let numbers = Vec::from_iter((0..30).map(|number| number.to_string()));
    for number in &numbers {
        panel.publish("alarm/door", number);
        panel.publish("lamp/set", number);
        film(&mut camera, DISK_MB / 10);
    }
    let checked = check(&broker);
    assert!(checked.code == Some(0) && checked.err.contains("deleted early"), "{checked:?}");
    assert!(metric(&broker, "records_deleted_early_total") > 1000);

    broker.kill();
    let broker = broker.restart();
    let alarms = tidemark(&broker, &["consume", "mqtt", "--where", "key = 'alarm/door'"]).out;
    assert_eq!(Vec::from_iter(alarms.lines()), numbers);
    resume(&broker, "lamp").gets(&numbers.join(" "));
    assert_eq!(client(&broker).subscribed("camera/#", QOS1).receive().payload.len(), 100_000);
}

#[test]
#[ignore = "needs root to mount"]
fn as_root_a_size_limit_holds_and_a_shorter_retention_frees_a_full_disk() {
    let disk = small_disk();
    let broker = on(&disk, "").start();
    cli(&broker, "topic create limited --config retention.bytes=8000000").success();
    assert!(flood(&broker, "limited", 2 * DISK_MB, 30));
    until("the topic has little more than its limit", || free_mb(&disk) > 45);

    cli(&broker, "topic create quiet").success();
    assert!(!flood(&broker, "bulk", DISK_MB, 2));
    await_problem(&broker, "nearly full");
    cli(&broker, "produce quiet alarm").success();
    cli(&broker, "topic config set bulk retention.bytes=0").success();
    await_health(&broker);
    assert!(flood(&broker, "limited", 10, 30));
}

#[test]
#[ignore = "needs root to mount"]
fn as_root_an_edge_gives_up_what_the_core_has_unless_a_group_waits_for_it() {
    let (disk, core) = (small_disk(), core("").start());
    let edge = on(&disk, &format!("--join {}", invite(&core, "a"))).start();
    await_state(&core, "a", "online");
    cli(&edge, "produce alarms first").success();
    assert!(flood(&edge, "sensors", 2 * DISK_MB, 60));
    await_output(&core, "consume a.sensors --last 1 --json", &format!("\"offset\":{}", 2 * DISK_MB * 100 - 1));
    assert_eq!(cli(&edge, "consume alarms").out, "first\n");
    await_health(&core);

    cli(&edge, "group reset slow --topic sensors --to latest --yes").success();
    assert!(!flood(&edge, "sensors", DISK_MB, 8));
    await_problem(&core, "nearly full");
    cli(&edge, "group delete slow").success();
    assert!(flood(&edge, "sensors", 10, 60));
    await_health(&core);
}

#[test]
#[ignore = "needs root to mount"]
fn as_root_messages_that_the_core_has_not_copied_are_a_loss_and_the_alarms_arrive() {
    let (disk, mut core) = (small_disk(), core("").start());
    let edge = on(&disk, &format!("--join {}", invite(&core, "a"))).start();
    await_state(&core, "a", "online");
    core.terminate();
    let mut device = client(&edge);
    device.publish("alarm/door", "open");
    film(&mut device, 2 * DISK_MB);
    let core = core.restart();
    let problem = await_problem(&core, "they had not reached the core");
    assert!(problem.contains("such as camera/picture"), "{problem}");
    await_output(&core, "consume a.mqtt --max 1", "open");
}

#[test]
#[ignore = "needs root to mount"]
fn as_root_an_older_cluster_refuses_until_its_operator_chooses() {
    let disk = small_disk();
    let broker = on(&disk, "").environment("TIDEMARK_TEST_LEVEL", "2").start();
    client(&broker).publish("a", "1");
    let note = check(&broker);
    assert!(note.code == Some(0) && note.err.contains("tidemark.disk.full=auto"), "{note:?}");
    assert!(cli(&broker, "cluster config").out.contains("tidemark.disk.full=refuse"));
    assert!(!flood(&broker, "mqtt", DISK_MB, 2));
    let problem = await_problem(&broker, "nearly full");
    assert_eq!(metric(&broker, "records_deleted_early_total"), 0);
    follow_advice(&broker, &problem, "cluster config set", "");
    film(&mut client(&broker), DISK_MB);
    await_health(&broker);
}

#[test]
#[ignore = "needs root to mount"]
fn as_root_another_program_takes_only_half_of_the_history_and_the_broker_starts_without_a_free_byte() {
    let disk = small_disk();
    let mut broker = on(&disk, "").start();
    film(&mut client(&broker), 40);
    for _ in 0..5 {
        disk.fill();
        std::thread::sleep(Duration::from_secs(1));
        await_problem(&broker, "nearly full");
    }
    assert!(pictures(&broker) >= 180, "{}", pictures(&broker));
    for _ in 0..3 {
        broker.terminate();
        disk.fill();
        broker = broker.restart();
        let mut screen = client(&broker).subscribed("light", 0);
        client(&broker).send(&Message::new(0, "light", "on").encode(false));
        screen.gets("on");
    }
}

#[test]
#[ignore = "needs root to mount"]
fn as_root_history_gives_way_to_another_topic_and_live_messages_go_on() {
    let disk = small_disk();
    let broker = on(&disk, "").start();
    let mut camera = client(&broker);
    film(&mut camera, 40);
    assert!(flood(&broker, "bulk", 30, 30) && !flood(&broker, "bulk", DISK_MB, 8));
    assert!(pictures(&broker) < 150, "{}", pictures(&broker));
    film(&mut camera, 40);
}

#[test]
#[ignore = "needs root to mount"]
fn as_root_every_acknowledged_retained_message_survives_and_their_table_leaves_room() {
    let disk = small_disk();
    let mut broker = on(&disk, "").start();
    let (mut camera, picture) = (client(&broker), "p".repeat(100_000));
    let mut is_taken = |number| camera.try_publish(&Message::new(QOS1 | RETAIN, &format!("snap/{number}"), &picture));
    let count = (0..1000).take_while(|number| is_taken(*number) == Some(0)).count();
    assert!((40..100).contains(&count) && check(&broker).out.contains("retained.bytes.max"), "{count}");
    let mut camera = client(&broker);
    (0..2 * DISK_MB * 10).for_each(|number| retain(&mut camera, &format!("snap/{}", number % count), &picture));
    broker.terminate();
    let broker = broker.restart();
    let mut screen = client(&broker).subscribed("snap/#", 0);
    (0..count).for_each(|_| assert_eq!(screen.receive().payload.len(), picture.len()));
}

#[test]
#[ignore = "needs root to mount"]
fn as_root_small_messages_pass_the_refused_pictures_of_a_topic_that_must_keep_its_history() {
    let disk = small_disk();
    let broker = on(&disk, "").start();
    cli(&broker, "topic create mqtt --config retention.ms=86400000").success();
    assert!(!flood(&broker, "mqtt", DISK_MB, 6));
    let picture = Message::new(QOS1, "camera", &"p".repeat(100_000));
    for _ in 0..20 {
        let began = Instant::now();
        assert_ne!(client(&broker).try_publish(&picture), Some(0));
        client(&broker).publish("light", "on");
        assert!(began.elapsed() < Duration::from_secs(10), "the picture has waited in the queue");
    }
    assert!(broker.printed().contains("the disk of the broker is full"));
}

#[test]
#[ignore = "needs root to mount"]
fn as_root_an_edge_keeps_its_alarms_among_copied_pictures_and_its_copy_verifies() {
    let (disk, core) = (small_disk(), core("").start());
    let edge = on(&disk, &format!("--join {} --expose kafka", invite(&core, "a"))).start();
    await_state(&core, "a", "online");
    let mut device = client(&edge);
    device.publish("alarm/door", "open");
    for round in 1..=DISK_MB / 4 {
        film(&mut device, 4);
        await_output(&core, "consume a.mqtt --last 1 --select offset", &(40 * round).to_string());
    }
    assert_eq!(cli(&edge, "consume mqtt --max 1").out, "open\n");
    let verified = cli(&core, &format!("mirror verify --from a/kafka --to {} --topics mqtt --prefix a.", core.kafka()));
    assert!(
        verified.code == Some(0) && format!("{verified:?}").contains("the source has deleted them"),
        "{verified:?}"
    );
}

#[test]
#[ignore = "needs root to mount"]
fn as_root_a_follower_makes_room_while_it_catches_up() {
    let disk = small_disk();
    let on_disk = |id, options: BrokerOptions| if id == 3 { options.data(disk.path().join("data")) } else { options };
    let mut cluster = ThreeBrokers::start_with(|id, options| with_ports(on_disk(id, options)));
    cli(cluster.broker(1), "topic create mqtt --replication-factor 3").success();
    film(&mut client(cluster.broker(1)), DISK_MB * 2 / 3);
    for _ in 0..2 {
        cluster.stop(3);
        film(&mut client(cluster.broker(1)), DISK_MB / 3);
        cluster.start_again(&[3]);
        await_health(cluster.broker(1));
        assert!(free_mb(&disk) > 1);
    }
}

#[test]
#[ignore = "needs root to mount"]
fn as_root_the_check_names_a_lack_of_inodes() {
    let disk = small_disk();
    let broker = on(&disk, "").start();
    let mut limit = std::process::Command::new("mount");
    assert!(limit.args(["-o", "remount,nr_inodes=200"]).arg(disk.path()).status().unwrap().success());
    assert!((0..200).any(|index| std::fs::write(disk.path().join(index.to_string()), "").is_err()));
    until("the check fails", || check(&broker).out.contains("no free inodes"));
}

fn pictures(broker: &Broker) -> usize {
    cli(broker, "consume mqtt --select key").out.lines().count()
}
