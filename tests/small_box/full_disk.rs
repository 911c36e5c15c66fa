//! What gives way on a full disk, and what does not.

use harness::{mqtt::QOS1, until};

use super::setup::{DISK_MB, check, film, flood, free_mb, on, small_disk};
use crate::{
    edge::sites::{await_output, await_state, core, invite},
    fleet::setup::{await_health, await_problem, follow_advice},
    mqtt::setup::{client, metric, resume},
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
fn as_root_another_program_and_a_noisy_topic_take_only_half_of_the_history() {
    let disk = small_disk();
    let broker = on(&disk, "").start();
    let mut camera = client(&broker);
    film(&mut camera, 40);
    let pictures = || cli(&broker, "consume mqtt --select key").out.lines().count();
    assert!(!flood(&broker, "bulk", DISK_MB, 8));
    assert!((180..300).contains(&pictures()), "{}", pictures());
    film(&mut camera, 40);
    assert!(!flood(&broker, "bulk", 5, 2) && pictures() >= 180);
    for _ in 0..5 {
        disk.fill();
        std::thread::sleep(std::time::Duration::from_secs(1));
        await_problem(&broker, "nearly full");
    }
    assert!(pictures() >= 180, "{}", pictures());
}
