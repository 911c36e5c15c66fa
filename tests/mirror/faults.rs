//! The link between edge and core is cut, delayed and left half-open, and either side is killed, while records flow.
//!
//! `MIRROR_FAULTS` sets the number of faults (default: one of each kind), and `MIRROR_SEED` their order and timing.

use std::{collections::BTreeSet, io::Write, process::Stdio, sync::mpsc, thread, time::Duration};

use harness::{
    BrokerOptions,
    rig::{Condition, Network, OUTSIDE, ProxyAddress, Random},
    transactions::{UNVERIFIED, end, latest, produce, within},
    until,
    wait::TIMEOUT,
};

use super::{
    pair::{Pair, cli, numbers, values, write},
    sources::delete_below,
    transactions::committed,
};
use crate::program::{BINARY, CommandOutput, command};

const CORE: usize = 0;

#[derive(Debug, Clone, Copy)]
enum Fault {
    Cut,
    Delay,
    /// Requests arrive and responses are lost, until the mirror gives up the connection by itself.
    HalfOpen,
    KillCore,
    KillEdge,
    /// Requests of the killed edge reach the core only after the edge has restarted.
    KillEdgeWithRequestsInFlight,
    /// The edge deletes records during an outage.
    Gap,
}

const FAULTS: [Fault; 7] = {
    use Fault::*;
    [Cut, Delay, HalfOpen, KillCore, KillEdge, KillEdgeWithRequestsInFlight, Gap]
};

/// Starts a core that clients reach only through a proxy.
pub fn core_behind(network: &Network) -> (harness::Broker, ProxyAddress) {
    let front = network.front(CORE);
    let options = BrokerOptions::new(BINARY).set("log.retention.ms", "-1");
    let core = options.argument("--advertise").argument(&front.address().to_string()).start();
    front.set_target(core.kafka());
    (core, front)
}

#[test]
fn after_cuts_delays_and_kills_the_copy_is_equal_except_for_the_declared_gaps() {
    let variable = |name| std::env::var(name).ok().map(|value| value.parse::<u64>().expect(name));
    let (count, seed) = (variable("MIRROR_FAULTS").unwrap_or(7) as usize, variable("MIRROR_SEED").unwrap_or(1));
    let (network, random) = (Network::start(), Random::seeded(seed));
    let (core, front) = core_behind(&network);
    let mut settings = tempfile::NamedTempFile::new().unwrap();
    writeln!(settings, "request.timeout.ms=1500").unwrap();
    let edge = BrokerOptions::new(BINARY)
        .set(UNVERIFIED.0, UNVERIFIED.1)
        .set("log.retention.ms", "-1")
        .set("tidemark.mirror.to", &front.address().to_string())
        .set("tidemark.mirror.to.config", settings.path().to_str().unwrap())
        .set("tidemark.mirror.prefix", "copy.")
        .start();
    for topic in ["stream -p 3", "transactions -p 1", "t -p 1"] {
        cli(&edge, &format!("topic create {topic}")).success();
    }
    write(&edge, &["t"], numbers(0..1)).success();
    let mut pair = Pair { edge: edge.restart_in_place(), core };
    pair.await_equal(".*");
    let (stop, producer) = produce_until_stopped(&pair);
    for round in 0..count {
        let fault = FAULTS.get(round).copied().unwrap_or_else(|| FAULTS[random.below(FAULTS.len() as u64) as usize]);
        println!("seed {seed}, fault {round}: {fault:?}");
        // A transaction is open during each fault. Every other one is aborted.
        assert_eq!(produce(&mut pair.edge.connect(), "transactions", within(round as i64, 0, &round.to_string())).0, 0);
        pair = inject(pair, &network, fault, Duration::from_millis(random.between(20, 200)));
        front.set_target(pair.core.kafka());
        network.heal();
        assert_eq!(end(&mut pair.edge.connect(), "transactions", (round as i64, 0), round % 2 == 0, 0), 0);
        // Some faults hit a mirror that has not recovered from the previous one.
        if round < FAULTS.len() || round % 4 != 0 {
            await_progress(&pair);
        }
    }
    drop(stop);
    let written = producer.join().unwrap();
    let compared = pair.await_equal(".*");

    let mut copied = values(&pair.core, "copy.stream");
    copied.sort_unstable();
    assert!(copied.iter().copied().eq(0..written), "{written} were written, {} were copied", copied.len());
    let expected: Vec<String> = numbers(0..count).step_by(2).collect();
    let read = committed(&pair.core, "copy.transactions", expected.last().unwrap());
    assert_eq!(read.into_iter().map(|(_, value)| value).collect::<Vec<_>>(), expected);
    // In topic `t`, each value is its own offset.
    let present = cli(&pair.core, "consume copy.t --allow-missed").success();
    let present: BTreeSet<usize> = present.lines().map(|line| line.parse().unwrap()).collect();
    let missing = (0..latest(&mut pair.edge.connect(), "t", false) as usize).filter(|offset| !present.contains(offset));
    let declared = compared["gaps"].as_array().unwrap().iter().flat_map(|gap| {
        assert_eq!(gap["topic"], "copy.t");
        gap["from"].as_u64().unwrap() as usize..gap["to"].as_u64().unwrap() as usize
    });
    assert_eq!(declared.collect::<Vec<_>>(), missing.collect::<Vec<_>>());
    println!("{count} faults, {written} records, {} gaps", compared["gaps"].as_array().unwrap().len());
}

fn inject(mut pair: Pair, network: &Network, fault: Fault, duration: Duration) -> Pair {
    match fault {
        Fault::Cut => network.cut(OUTSIDE, CORE),
        Fault::Delay => {
            network.set(OUTSIDE, CORE, Condition::Delayed(duration / 2));
            network.set(CORE, OUTSIDE, Condition::Delayed(duration));
        }
        Fault::HalfOpen => {
            let calls = network.calls();
            network.set(CORE, OUTSIDE, Condition::Cut);
            until("the mirror reconnects", || network.calls() > calls);
        }
        Fault::KillCore => pair.core = pair.core.restart(),
        Fault::KillEdge => pair.edge = pair.edge.restart_in_place(),
        Fault::KillEdgeWithRequestsInFlight => {
            network.set(OUTSIDE, CORE, Condition::Stalled);
            thread::sleep(duration);
            pair.edge = pair.edge.restart_in_place();
        }
        Fault::Gap => {
            network.cut(OUTSIDE, CORE);
            let first = latest(&mut pair.edge.connect(), "t", false) as usize;
            write(&pair.edge, &["t"], numbers(first..first + 10)).success();
            delete_below(&pair, first as i64 + 10);
            write(&pair.edge, &["t"], numbers(first + 10..first + 15)).success();
        }
    }
    thread::sleep(duration);
    pair
}

/// Waits until the core has a record that the edge does not have yet.
fn await_progress(pair: &Pair) {
    let (end, mut core) = (latest(&mut pair.edge.connect(), "stream", false), pair.core.connect());
    let since = std::time::Instant::now();
    while latest(&mut core, "copy.stream", false) <= end {
        assert!(since.elapsed() < TIMEOUT, "the copy does not pass offset {end}:\n{}", pair.edge.printed());
        thread::sleep(Duration::from_millis(10));
    }
}

/// Produces consecutive numbers until the sender is dropped. The thread returns how many were acknowledged.
fn produce_until_stopped(pair: &Pair) -> (mpsc::Sender<()>, thread::JoinHandle<usize>) {
    let arguments = ["produce", "stream", "--key-separator", ":", "--bootstrap", &pair.edge.kafka().to_string()];
    let mut producer = command(&arguments).stdin(Stdio::piped()).spawn().unwrap();
    let (stop, stopped) = mpsc::channel();
    let thread = thread::spawn(move || {
        let (mut pipe, mut written) = (producer.stdin.take().unwrap(), 0);
        while stopped.recv_timeout(Duration::from_millis(20)) == Err(mpsc::RecvTimeoutError::Timeout) {
            let lines: String = numbers(written..written + 20).map(|number| format!("{number}:{number}\n")).collect();
            pipe.write_all(lines.as_bytes()).unwrap();
            written += 20;
        }
        drop(pipe);
        CommandOutput::of(producer.wait_with_output().unwrap()).success();
        written
    });
    (stop, thread)
}
