//! Simulates whole clusters: three to five real brokers, an edge with its mirror, and clients, on simulated disks,
//! networks, clocks and threads. One seed gives one trace. `docs/internals/simulation.md` explains what is checked.
//!
//! ```text
//! cargo test --workspace --test simulation                           the kept seeds, and SEEDS more from SEEDS_FROM on
//! cargo test --workspace --test simulation -- seed 17 [--log] [BUG]  one seed, in this process
//! cargo test --workspace --test simulation -- planted [BUG…]         finds each planted bug
//! cargo test --workspace --test simulation -- fleet …                the same three for the sites of `fleet`
//! cargo test --workspace --test simulation -- tiered …               the same three with a bucket
//! cargo test --workspace --test simulation -- history …              the same three for the retention of `history`
//! cargo test --workspace --test simulation -- lasting …              the first two for the faults of `lasting`
//! cargo test --workspace --test simulation -- small …                the first two for the bad disk of `small_box`
//! ```
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic is how a run reports a failure"
)]

mod admin;
mod amqp;
#[allow(dead_code, reason = "the suite amqp uses the rest")]
#[path = "../amqp/client.rs"]
mod amqp_client;
mod client;
mod ending;
mod errands;
mod faults;
mod fleet;
mod history;
mod lasting;
mod mqtt;
mod network;
mod plan;
mod queue;
mod readers;
mod run;
mod series;
mod small_box;
mod store;
mod threads;
mod trace;
mod world;
mod writers;

use std::process::ExitCode;

use series::Story;
use tidemark_server::os::planted::Bug;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let bugs = |names: &[&str]| -> Vec<Bug> {
        let names = names.iter().filter(|name| **name != "--log");
        names.map(|name| Bug::named(name).unwrap_or_else(|| panic!("{name} is none of {:?}", Bug::ALL))).collect()
    };
    let names = |bugs: &[Bug]| Vec::from_iter(bugs.iter().map(|bug| format!("{bug:?}")));
    let of_mirror = tidemark_mirror::Bug::ALL.map(|bug| format!("{bug:?}"));
    let passed = match arguments[..] {
        ["fleet", "seed", seed, ref rest @ ..] => {
            for name in rest.iter().filter(|name| **name != "--log") {
                tidemark_mirror::Bug::ALL
                    [of_mirror.iter().position(|known| known == name).expect("the mirror has this bug")]
                .plant();
            }
            fleet::run(seed.parse().expect("the seed is a number"), rest.contains(&"--log"))
        }
        ["fleet", "planted"] => series::find_planted(Story::Fleet, &of_mirror),
        ["fleet"] => series::run(Story::Fleet),
        ["history", "seed", seed, ref rest @ ..] => {
            bugs(rest).into_iter().for_each(Bug::plant);
            history::run(seed.parse().expect("the seed is a number"), rest.contains(&"--log"))
        }
        ["history", "planted"] => series::find_planted(Story::History, &names(&Bug::OF_HISTORY)),
        ["history"] => series::run(Story::History),
        ["lasting", "seed", seed, ref rest @ ..] => {
            lasting::run(seed.parse().expect("the seed is a number"), rest.contains(&"--log"))
        }
        ["lasting"] => series::run(Story::Lasting),
        ["small", "seed", seed, ref rest @ ..] => {
            small_box::run(seed.parse().expect("the seed is a number"), rest.contains(&"--log"))
        }
        ["small"] => series::run(Story::SmallBox),
        ["tiered", "planted"] => series::find_planted(Story::Tiered, &names(&Bug::OF_TIERING)),
        ["tiered"] => series::run(Story::Tiered),
        ["seed", seed, ref rest @ ..] | ["tiered", "seed", seed, ref rest @ ..] => {
            bugs(rest).into_iter().for_each(Bug::plant);
            run::run(seed.parse().expect("the seed is a number"), rest.contains(&"--log"), arguments[0] == "tiered")
        }
        // That bug needs an election and a power cut within one sync. Only its unit test arranges both.
        ["planted"] => series::find_planted(
            Story::Cluster,
            &names(&Vec::from_iter(Bug::ALL.into_iter().filter(|bug| *bug != Bug::VoteOvertakesSync))),
        ),
        ["planted", ref chosen @ ..] => series::find_planted(Story::Cluster, &names(&bugs(chosen))),
        [] => series::run(Story::Cluster),
        _ => panic!(
            "the arguments are `seed NUMBER [--log] [BUG]`, `planted [BUG…]` or none, also after `fleet`, `tiered`, `history`, `lasting` or `small`"
        ),
    };
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
