//! Does a small job cost the same in a large cluster? Each row has the broker's CPU time for one job, beside some number
//! of other things and beside ten times as many. The goal for the ratio is 2.
//!
//! `--only TEXT` chooses rows by their names.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock and the real disk")]

mod fleet;
#[path = "../floor/mod.rs"]
mod floor;
mod metadata;
#[path = "../rig/mod.rs"]
mod rig;

use std::{collections::BTreeMap, fs, path::PathBuf, process::ExitCode, thread::sleep, time::Duration};

use harness::{Broker, BrokerOptions, http::Http};
use rig::{Failure, Options, median};
use tempfile::TempDir;
use tidemark_client::{Client, ClientConfig};
use tokio::runtime::Runtime;

/// Work that a job leaves behind counts if it is done within this time.
const AFTERMATH: Duration = Duration::from_millis(300);

/// Fills a new broker with a number of things, and returns the milliseconds of one job.
type Job = fn(&Site, usize) -> Result<f64, Failure>;

const ROWS: &[(&str, usize, Job)] = &[
    ("create a topic, beside topics", 500, metadata::create_topic),
    ("create an ACL, beside ACLs", 2000, metadata::create_acl),
    ("add a user, beside users", 200, metadata::add_user),
    ("set a quota, beside quotas", 500, metadata::set_quota),
    ("commit an offset of a new group, beside groups", 1000, metadata::commit_offset),
    ("the console shows a topic, beside topics", 500, |site, count| metadata::get(site, count, "/v1/admin/topics/t0")),
    ("the console shows a group, beside groups", 1000, metadata::show_group),
    ("a probe of readiness, beside topics", 500, |site, count| metadata::get(site, count, "/ready")),
    ("the cluster's status, beside topics", 500, |site, count| metadata::get(site, count, "/v1/admin/cluster")),
    ("download one key's record a second time, among records", 100_000, fleet::download_key),
    ("an MQTT session returns for one message, behind messages", 100_000, fleet::return_session),
    ("an MQTT session connects and leaves, beside sessions", 1000, fleet::visit),
    ("store and get a retained message, beside retained messages", 5000, fleet::retain),
    ("list a page of devices, register one and show it, beside devices", 10_000, fleet::add_device),
];

fn main() -> ExitCode {
    rig::bench("growth: the broker's CPU time for a small job", |options| {
        println!("| job | number | ms | ms with ten times as many | ratio |\n| --- | --- | --- | --- | --- |");
        for (name, count, job) in ROWS.iter().filter(|(name, ..)| options.wants(name)) {
            let few = job(&Site::start(options)?, *count)?;
            let many = job(&Site::start(options)?, count * 10)?;
            println!("| {name} | {count} | {few:.2} | {many:.2} | {:.1} |", many / few);
        }
        Ok(())
    })
}

struct Site {
    client: Client,
    runtime: Runtime,
    broker: Broker,
    options: Options,
    _data: TempDir,
}

impl Site {
    fn start(options: &Options) -> Result<Self, Failure> {
        let (data, runtime) = (TempDir::new_in(env!("CARGO_TARGET_TMPDIR"))?, Runtime::new()?);
        let broker = BrokerOptions::new(&options.program)
            .http()
            .data(data.path())
            .set("tidemark.mqtt.listeners", "127.0.0.1:0")
            .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .set("allow.everyone.if.no.acl.found", "true")
            .set("super.users", "User:ANONYMOUS")
            .try_start()?;
        let client = runtime.block_on(Client::connect(ClientConfig::new([broker.kafka().to_string()])))?;
        Ok(Self { client, runtime, broker, options: options.clone(), _data: data })
    }

    /// Returns the nanoseconds that each thread has run. The time of the process has only hundredths of a second.
    fn thread_times(&self) -> Result<BTreeMap<PathBuf, f64>, Failure> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.broker.id()))?.flatten().map(|entry| entry.path());
        let time = |path: &PathBuf| fs::read_to_string(path.join("schedstat")).ok()?.split(' ').next()?.parse().ok();
        Ok(threads.filter_map(|path| time(&path).map(|time| (path, time))).collect())
    }

    /// Returns the broker's milliseconds for some work and its aftermath.
    fn time(&self, work: impl FnOnce() -> Result<(), Failure>) -> Result<f64, Failure> {
        let before = self.thread_times()?;
        work()?;
        sleep(AFTERMATH);
        Ok(self.thread_times()?.iter().map(|(thread, time)| time - before.get(thread).unwrap_or(&0.0)).sum::<f64>()
            / 1e6)
    }

    /// Waits a few seconds for the end of the work that filling the broker has left.
    fn settle(&self) -> Result<(), Failure> {
        for _ in 0..10 {
            if self.time(|| Ok(()))? < 1.0 {
                break;
            }
        }
        Ok(())
    }

    /// Returns the median over the rounds, each of which has `jobs` numbered jobs.
    fn measure(&self, jobs: usize, mut job: impl FnMut(usize) -> Result<(), Failure>) -> Result<f64, Failure> {
        let mut rounds = Vec::new();
        self.settle()?;
        for round in 0..self.options.rounds {
            rounds.push(self.time(|| (round * jobs..(round + 1) * jobs).try_for_each(&mut job))? / jobs as f64);
        }
        Ok(median(&rounds))
    }

    /// Returns the body of a successful response.
    fn call(&self, method: &str, path: &str) -> Result<String, Failure> {
        let mut http = Http::open(&self.broker);
        http.send(method, path, &[], b"");
        let response = http.receive();
        let body = if response.header("transfer-encoding").is_some() { http.receive_chunks() } else { response.body };
        let body = String::from_utf8(body)?;
        if response.status < 300 {
            Ok(body)
        } else {
            Err(format!("{path} has given {}: {body}", response.status).into())
        }
    }
}
