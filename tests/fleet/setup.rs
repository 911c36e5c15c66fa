//! Replaces machines, and waits for what the check says.

pub use harness::{Broker, until, wait::TIMEOUT};
use harness::{BrokerOptions, files::copy_dir};
use tempfile::TempDir;

pub use crate::{
    edge::sites::{await_output, await_state, await_values, core, invite, join, produce, site},
    operations::setup::{Backups, replaced},
    program::cli,
};

pub const CHECK: &str = "cluster status --check";

/// The data directory of a broker at one moment.
pub struct Image(TempDir);

impl Image {
    /// Stops a broker for the copy, and starts it again.
    pub fn of(mut broker: Broker) -> (Self, Broker) {
        let image = Self(tempfile::tempdir().unwrap());
        broker.terminate();
        copy_dir(broker.data(), &image.0.path().join("data"));
        (image, broker.restart())
    }

    /// Kills a broker, and starts it with the data of the image.
    pub fn roll_back(&self, mut broker: Broker) -> Broker {
        broker.kill();
        std::fs::remove_dir_all(broker.data()).unwrap();
        copy_dir(&self.0.path().join("data"), broker.data());
        broker.restart()
    }
}

/// Kills the edge `a`, and returns the options of an empty machine that takes its place.
pub fn successor(core: &Broker, mut old: Broker) -> BrokerOptions {
    old.kill();
    site(&format!("--join {}", invite(core, "a --replace")))
}

/// Waits until the check fails with a text, and returns all that it prints.
pub fn await_problem(broker: &Broker, text: &str) -> String {
    harness::eventually(&format!("the check says `{text}`"), TIMEOUT, || {
        let check = cli(broker, CHECK);
        (check.code == Some(1) && check.out.contains(text)).then_some(check.out)
    })
}

pub fn await_health(broker: &Broker) {
    await_output(broker, CHECK, "nothing needs attention");
}

/// Acknowledges all losses, after which nothing may need attention.
pub fn acknowledge(broker: &Broker) {
    acknowledge_until(broker, CHECK);
}

/// Acknowledges all losses until a check passes.
pub fn acknowledge_until(broker: &Broker, check: &str) {
    until("only losses need attention", || {
        cli(broker, "cluster acknowledge --all");
        cli(broker, check).code == Some(0)
    });
}

/// Runs the command in a message that begins with a text.
pub fn follow_advice(broker: &Broker, message: &str, start: &str, flags: &str) {
    let line =
        message.split('`').filter_map(|part| part.strip_prefix("tidemark ")).find(|line| line.starts_with(start));
    cli(broker, format!("{} {flags}", line.unwrap_or_else(|| panic!("no advice `{start}` in {message}"))).trim())
        .success();
}

/// Deletes the records of partition 0 before an offset, as retention would.
pub fn expire(broker: &Broker, topic: &str, before: i64) {
    harness::block_on(async {
        broker.client().await.admin().delete_records(&[(topic, 0, before)]).await.pop().unwrap().2.unwrap()
    });
}
