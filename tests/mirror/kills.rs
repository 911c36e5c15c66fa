//! Edge, core and mirror are killed while records flow. In the end the copy is equal.

use std::{
    io::Write,
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use rustix::process::Signal;

use super::pair::Pair;
use crate::program::{CommandOutput, command};

#[test]
fn edge_core_and_mirror_are_killed_while_records_flow_and_the_copy_is_equal() {
    let mut pair = Pair::start();
    super::pair::run(&pair.edge, &["topic", "create", "a", "-p", "2"]).success();
    let mut mirror = pair.mirror("a");
    let over = Arc::new(AtomicBool::new(false));
    let writing = {
        let (over, address) = (over.clone(), pair.edge.kafka().to_string());
        let mut producing = command(&["produce", "a", "--bootstrap", &address]).stdin(Stdio::piped()).spawn().unwrap();
        thread::spawn(move || {
            let mut pipe = producing.stdin.take().unwrap();
            let mut written = 0;
            while !over.load(Ordering::Relaxed) {
                (0..50).for_each(|place| writeln!(pipe, "{}", written + place).unwrap());
                written += 50;
                thread::sleep(Duration::from_millis(5));
            }
            drop(pipe);
            (written, CommandOutput::of(producing.wait_with_output().unwrap()))
        })
    };
    for round in 0..3 {
        pair.await_progress();
        pair.core = pair.core.restart_in_place();
        pair.await_progress();
        pair.edge = pair.edge.restart_in_place();
        pair.await_progress();
        if round == 1 {
            mirror.signal(Signal::KILL);
            mirror = pair.mirror("a");
        }
    }
    over.store(true, Ordering::Relaxed);
    let (written, output) = writing.join().unwrap();
    output.success();
    let compared = pair.await_equal("a");
    assert!(compared["offsets"].as_i64() >= Some(written), "{compared}: {written} were written");
    assert_eq!(compared["gaps"], serde_json::json!([]));
    drop(mirror);
}

impl Pair {
    /// Waits until the copy has grown.
    fn await_progress(&self) {
        let end = || {
            let described = super::pair::run(&self.core, &["topic", "describe", "copy.a", "--json"]);
            let described: serde_json::Value = serde_json::from_str(&described.out).ok()?;
            let partitions = described["partitions"].as_array()?;
            Some(partitions.iter().filter_map(|partition| partition["latest"].as_i64()).sum::<i64>())
        };
        let before = harness::eventually("the copy is described", harness::wait::TIMEOUT, end);
        harness::eventually("the copy grows", harness::wait::TIMEOUT, || end().filter(|now| *now > before + 200));
    }
}
