//! Runs many seeds, each in a process of its own and as many at once as the machine has cores.

use std::{
    collections::BTreeMap,
    process::Command,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    time::Instant,
};

use tidemark_system::Mutex;

use crate::trace::MOMENTS;

/// The seeds that have found a bug, each with its description after it.
const KEPT: &str = include_str!("seeds.txt");
const KEPT_OF_FLEET: &str = include_str!("fleet/seeds.txt");
const SEEDS_USUAL: u64 = 40;
/// Every planted bug must be found by one of this many seeds.
const PLANTED_WITHIN: u64 = 1000;
/// One in this many seeds runs twice, to compare the traces.
const REPEATED_ONE_IN: u64 = 16;
/// A shorter series need not reach every moment, and leaves out the seeds of `seeds.txt`.
const COMPLETE_FROM: u64 = 40;

/// What a run simulates.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Story {
    Cluster,
    Fleet,
    Tiered,
    History,
    Lasting,
    SmallBox,
}

/// Returns the line that the run printed, or its failure with the command that repeats it.
fn run_seed(story: Story, seed: u64, bug: Option<&str>) -> Result<String, String> {
    let seed = seed.to_string();
    let word = match story {
        Story::Cluster => None,
        Story::Fleet => Some("fleet"),
        Story::Tiered => Some("tiered"),
        Story::History => Some("history"),
        Story::Lasting => Some("lasting"),
        Story::SmallBox => Some("small"),
    };
    let arguments: Vec<&str> = word.into_iter().chain(["seed", &seed]).chain(bug).collect();
    let output =
        Command::new(std::env::current_exe().unwrap()).args(&arguments).env("RUST_BACKTRACE", "0").output().unwrap();
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let mut cause: Vec<_> =
        String::from_utf8_lossy(&output.stderr).trim().lines().take(30).map(str::to_owned).collect();
    if output.status.code().is_none() {
        cause.push(format!(
            "The run has ended with {}.\nIt was killed for its CPU time if some task never waits.",
            output.status
        ));
    }
    let profile = if cfg!(debug_assertions) { "" } else { " --profile long" };
    Err(format!(
        "{}\nRepeat it with: cargo test --workspace --test simulation{profile} -- {} --log",
        cause.join("\n"),
        arguments.join(" ")
    ))
}

/// Calls `each` for the seeds in order, in parallel, until it returns false.
fn in_parallel(seeds: &[u64], each: impl Fn(u64) -> bool + Sync) {
    let (next, stops) = (AtomicUsize::new(0), AtomicBool::new(false));
    let cores = rustix::thread::sched_getaffinity(None).unwrap();
    std::thread::scope(|scope| {
        for core in (0..rustix::thread::CpuSet::MAX_CPU).filter(|core| cores.is_set(*core)) {
            let (next, stops, each) = (&next, &stops, &each);
            scope.spawn(move || {
                // The threads of a run take turns, which is much faster on one core. Its process inherits this.
                let mut one = rustix::thread::CpuSet::new();
                one.set(core);
                rustix::thread::sched_setaffinity(None, &one).unwrap();
                while let Some(seed) = seeds.get(next.fetch_add(1, SeqCst)).filter(|_| !stops.load(SeqCst)) {
                    stops.fetch_or(!each(*seed), SeqCst);
                }
            });
        }
    });
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}

/// Runs the kept seeds and those that the environment names. Returns whether all have passed.
pub fn run(story: Story) -> bool {
    let (from, count, began) =
        (number("SEEDS_FROM").unwrap_or(0), number("SEEDS").unwrap_or(SEEDS_USUAL), Instant::now());
    let kept = match story {
        Story::Cluster if count >= COMPLETE_FROM => KEPT,
        Story::Fleet => KEPT_OF_FLEET,
        Story::Cluster | Story::Tiered | Story::History | Story::Lasting | Story::SmallBox => "",
    };
    let kept = kept.lines().filter_map(|line| line.split_whitespace().next()?.parse().ok());
    let seeds: Vec<u64> = kept.filter(|seed| !(from..from + count).contains(seed)).chain(from..from + count).collect();
    let (totals, failed, done) =
        (Mutex::new(BTreeMap::<String, u64>::new()), Mutex::new(Vec::new()), AtomicUsize::new(0));
    in_parallel(&seeds, |seed| {
        let repeated = |line: String| match seed.is_multiple_of(REPEATED_ONE_IN) && run_seed(story, seed, None)? != line
        {
            true => Err("The seed has given two different traces.".to_owned()),
            false => Ok(line),
        };
        match run_seed(story, seed, None).and_then(repeated) {
            Ok(line) => line.split_whitespace().filter_map(|word| word.split_once('=')).for_each(|(name, count)| {
                *totals.lock().entry(name.to_owned()).or_default() += count.parse::<u64>().unwrap();
            }),
            Err(failure) => {
                eprintln!("\nSeed {seed} has failed.\n{failure}");
                failed.lock().push(seed);
            }
        }
        let done = done.fetch_add(1, SeqCst) + 1;
        if done.is_multiple_of(500) {
            eprintln!("{done} of {} seeds have run.", seeds.len());
        }
        true
    });
    let (totals, failed) = (totals.into_inner(), failed.into_inner());
    println!(
        "{} seeds have run in {} s, and {} have failed {failed:?}.\n{totals:?}",
        seeds.len(),
        began.elapsed().as_secs(),
        failed.len()
    );
    let missed: Vec<_> = MOMENTS
        .iter()
        .map(|(moment, _)| moment)
        .filter(|moment| !totals.contains_key(&format!("{moment:?}")))
        .collect();
    assert!(count < COMPLETE_FROM || story != Story::Cluster || missed.is_empty(), "no seed has reached {missed:?}");
    failed.is_empty()
}

/// Prints the first seed that finds each bug. Returns whether all were found.
pub fn find_planted(story: Story, bugs: &[String]) -> bool {
    let seeds: Vec<u64> = (0..number("SEEDS").unwrap_or(PLANTED_WITHIN)).collect();
    let find = |bug: &&String| {
        let found = Mutex::new(BTreeMap::new());
        in_parallel(&seeds, |seed| match run_seed(story, seed, Some(bug)) {
            Err(failure) if run_seed(story, seed, None).is_ok() => found.lock().insert(seed, failure).is_some(),
            _ => true,
        });
        let first = found.into_inner().pop_first();
        match &first {
            Some((seed, failure)) => {
                println!("{bug} | seed {seed} | {:.110}", failure.lines().nth(1).unwrap_or_default())
            }
            None => println!("{bug} | NOT FOUND within {} seeds", seeds.len()),
        }
        first.is_some()
    };
    bugs.iter().filter(find).count() == bugs.len()
}
