//! A seeded fuzz runner on stable Rust: damages good inputs and feeds them to plain functions that must return.
//!
//!     cargo test --test fuzz -- --seconds 60 --seed 7 --target segment
//!
//! The same seed gives the same inputs. An input that panics is printed with its seed and written to the temporary
//! directory; put it into `corpus/TARGET/` once the bug is fixed. Without arguments each target runs for a moment, so
//! that a plain `cargo test` sees whether they work at all.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests use the real clock, disk and network"
)]

mod amqp;
#[allow(dead_code, reason = "the fuzzer only builds frames")]
#[path = "../amqp/client.rs"]
mod amqp_client;
mod link;
mod mqtt;
mod mutation;
mod tables;
mod targets;

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use tidemark_system::Mutex;

use crate::{
    mutation::Random,
    targets::{TARGETS, Target},
};

/// The default duration per target.
const A_MOMENT: Duration = Duration::from_millis(100);
/// An input that takes longer is a finding too; generous, for an unoptimised build on a loaded machine.
const INPUT_MAX: Duration = Duration::from_secs(10);

struct Options {
    each: Duration,
    seed: u64,
    target: Option<String>,
}

/// Parses the options and ignores those that cargo passes to every test binary.
fn options() -> Options {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let value =
        |name: &str| arguments.iter().position(|argument| argument == name).and_then(|at| arguments.get(at + 1));
    let number = |name: &str| {
        value(name).map(|text| text.parse::<u64>().unwrap_or_else(|error| panic!("{name} {text}: {error}")))
    };
    Options {
        each: number("--seconds").map_or(A_MOMENT, Duration::from_secs),
        seed: number("--seed").unwrap_or(1),
        target: value("--target").cloned(),
    }
}

fn main() -> ExitCode {
    let options = options();
    let is_chosen = |target: &&Target| options.target.as_deref().is_none_or(|name| name == target.name);
    let waiting = Mutex::new(TARGETS.iter().filter(is_chosen));
    let next = || waiting.lock().next();
    let (sender, outcomes) = mpsc::channel();
    // Each core runs one target at a time.
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some(target) = next() {
                    sender.send(report(target, &options)).unwrap();
                }
            });
        }
    });
    let outcomes: Vec<bool> = outcomes.try_iter().collect();
    let passed = outcomes.iter().filter(|has_passed| **has_passed).count();
    let failed = outcomes.len() - passed;
    println!("{passed} passed, {failed} failed");
    if failed == 0 && passed > 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs a target, prints its outcome, and returns whether it has passed.
fn report(target: &Target, options: &Options) -> bool {
    let outcome = run(target, options);
    match &outcome {
        Ok(inputs) => println!("fuzz {:<14} seed {:<10} {inputs} inputs", target.name, options.seed),
        Err(finding) => println!("fuzz {:<14} seed {:<10} FAILED: {finding}", target.name, options.seed),
    }
    outcome.is_ok()
}

/// The corpus and the good inputs as they are, then damaged ones until time is up.
fn run(target: &Target, options: &Options) -> Result<u64, String> {
    let mut good = corpus(target.name);
    good.extend((target.good)());
    let mut random = Random::new(options.seed);
    let end = Instant::now() + options.each;
    let mut inputs = 0;
    for input in &good {
        feed(target, input)?;
        inputs += 1;
    }
    while Instant::now() < end {
        let input = random.damaged(&good);
        feed(target, &input)?;
        inputs += 1;
    }
    Ok(inputs)
}

fn feed(target: &Target, input: &[u8]) -> Result<(), String> {
    let began = Instant::now();
    let outcome = catch_unwind(AssertUnwindSafe(|| (target.feed)(input)));
    let took = began.elapsed();
    if outcome.is_ok() && took < INPUT_MAX {
        return Ok(());
    }
    let path = std::env::temp_dir().join(format!("tidemark-fuzz-{}-{}", target.name, std::process::id()));
    let kept = std::fs::write(&path, input).map_or_else(|error| error.to_string(), |()| path.display().to_string());
    let what = if outcome.is_err() { "a panic".to_owned() } else { format!("{took:?} for one input") };
    let shown = &input[..input.len().min(200)];
    Err(format!("{what}; {} bytes, kept in {kept}: {shown:02x?}", input.len()))
}

fn corpus(target: &str) -> Vec<Vec<u8>> {
    let dir: PathBuf = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fuzz/corpus").join(target);
    let Ok(entries) = std::fs::read_dir(&dir) else { return Vec::new() };
    let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths.iter().map(|path| std::fs::read(path).expect("a file of the corpus")).collect()
}
