//! Routine operations must not log warnings, so that a warning always needs attention.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use rdkafka::{
    ClientConfig,
    producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer},
};

use crate::brokers::ThreeBrokers;

/// Writes to a topic until `over` is set, ignoring errors after the topic's deletion.
fn write(three: &ThreeBrokers, topic: &str, over: &AtomicBool) {
    let addresses: Vec<_> = three.all_running().map(|broker| broker.kafka().to_string()).collect();
    let producer: ThreadedProducer<DefaultProducerContext> = ClientConfig::new()
        .set("bootstrap.servers", addresses.join(","))
        .set("acks", "all")
        .set("linger.ms", "1")
        .set("message.timeout.ms", "1000")
        .create()
        .unwrap();
    while !over.load(Ordering::Relaxed) {
        for _ in 0..100 {
            let _ = producer.send(BaseRecord::<(), str>::to(topic).payload("a line of a file"));
        }
        let _ = producer.flush(Duration::from_secs(1));
    }
    producer.purge(rdkafka::producer::PurgeConfig::default().queue().inflight());
}

fn warnings(output: &str) -> Vec<&str> {
    output.lines().filter(|line| [" WARN ", " ERROR "].iter().any(|level| line.contains(level))).collect()
}

#[test]
fn routine_operations_log_no_warnings() {
    // A producer would make a topic again that is gone.
    let mut three = ThreeBrokers::start_with(|_, options| options.set("auto.create.topics.enable", "false"));
    for (name, factor) in [("kept", "3"), ("solo", "1")] {
        three.run(&["topic", "create", name, "-p", "4", "--replication-factor", factor]).success();
        three.write(1, name, 0..500);
    }
    for _ in 0..4 {
        three.run(&["topic", "create", "busy", "-p", "24", "--replication-factor", "3"]).success();
        let over = AtomicBool::new(false);
        thread::scope(|scope| {
            let writes = scope.spawn(|| write(&three, "busy", &over));
            three.run(&["consume", "busy", "--group", "readers", "-n", "500"]).success();
            three.run(&["topic", "delete", "busy"]).success();
            over.store(true, Ordering::Relaxed);
            writes.join().unwrap();
        });
    }
    for (topic, to) in [("kept", "2"), ("solo", "1,2,3"), ("kept", "3,1"), ("solo", "3"), ("kept", "1,2,3")] {
        let moved = three.run(&["partition", "move", topic, "--to", to]).success();
        assert_eq!(moved.matches(": done, on ").count(), 4, "{moved}");
    }
    three.run(&["partition", "elect"]).success();
    assert_eq!(three.read(2, "kept"), (0..500).collect::<Vec<_>>());
    let stopped = three.stop(2);
    three.write(1, "kept", 500..600);
    three.start_again(&[2]);
    let output: Vec<String> = [stopped].into_iter().chain((1..=3).map(|id| three.stop(id))).collect();
    let warnings: Vec<_> = output.iter().flat_map(|output| warnings(output)).collect();
    assert!(warnings.is_empty(), "{}\n\nThe brokers printed:\n{}", warnings.join("\n"), output.join("\n"));
}
