//! Power cuts with `write.caching=true`. The tests kill a broker and change its stored boot id, which is how a broker
//! detects a lost page cache.

use harness::until;

use crate::brokers::{Place, ThreeBrokers};

/// Simulates a power cut of one broker.
pub fn cut_power(three: &mut ThreeBrokers, id: usize) {
    three.kill(id);
    let path = three.data(id).join("boot.properties");
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(text.contains("clean=false"), "{text}");
    let other = |line: &str| if line.starts_with("boot.id=") { "boot.id=another".to_owned() } else { line.to_owned() };
    std::fs::write(path, text.lines().map(other).collect::<Vec<_>>().join("\n") + "\n").unwrap();
}

pub fn damaged(three: &ThreeBrokers, topic: &str) -> usize {
    three.partitions(topic)[0]["damaged"].as_array().unwrap().len()
}

#[test]
fn a_replica_that_may_have_lost_records_is_refilled_and_never_votes() {
    let mut three = ThreeBrokers::start();
    three.run(&["topic", "create", "cached", "--replication-factor", "3", "--config", "write.caching=true"]).success();
    three.run(&["topic", "create", "synced", "--replication-factor", "3"]).success();
    for topic in ["cached", "synced"] {
        three.write(1, topic, 0..100);
    }
    let leader = three.partitions("cached")[0]["leader"].as_u64().unwrap() as usize;
    let (lost, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let cached = Place::of(three.data(lost).join("cached-0"));

    three.kill(lost);
    three.start_again(&[lost]);
    assert!(damaged(&three, "cached") == 0 && cached.is_as_it_was(), "kill -9 loses nothing");
    cut_power(&mut three, lost);
    three.write(other, "cached", 100..200);
    three.start_again(&[lost]);
    cached.await_refilled(&three, "cached", 3);
    assert_eq!(three.read(lost, "cached"), (0..200).collect::<Vec<_>>());

    (1..=3).for_each(|id| cut_power(&mut three, id));
    three.start_again(&[1, 2, 3]);
    until("all brokers report the loss", || damaged(&three, "cached") == 3);
    let status = three.run(&["cluster", "status"]).success();
    assert!(status.contains("cached-0: 3 of 3 replicas are down") && status.contains("cluster recover"), "{status}");
    three.write(lost, "synced", 100..200);
    assert_eq!(three.read(lost, "synced"), (0..200).collect::<Vec<_>>(), "all synced records survive");
    for id in 1..=3 {
        assert!(three.data(id).join("cached-0").exists(), "broker {id} keeps its records");
    }
}
