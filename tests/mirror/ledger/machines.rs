//! The ledger over the life of a site. Both machines get older images and backups, and the edge gets empty disks.
//!
//! `tests/compat/upgrade/run` also runs this with the last release on one side, whose program `LEDGER_RELEASED` names.

use std::{fs, path::Path, process::Command};

use harness::{
    files::copy_dir,
    rig::{OUTSIDE, Random},
    until,
};

use super::{
    devices::COMMANDS,
    readers,
    site::{CORE, EDGE},
    trial::{Condition, Trial, balance, rounds_and_seed},
};
use crate::{
    fleet::setup::{CHECK, acknowledge_until, await_problem, invite},
    program::{BINARY, CommandOutput, cli},
};

/// What a machine starts with after its disk was lost.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Disk {
    Empty,
    Image,
    Backup,
}

impl Trial {
    /// Whether a side runs a release from before 0.2.0, whose copies do not continue after a break.
    fn is_early_release(&self, side: usize) -> bool {
        let version = Command::new(self.site.options[side].binary()).arg("--version").output().unwrap();
        version.stdout.starts_with(b"tidemark 0.1.")
    }

    /// Runs `backup` with the program of that side.
    fn backup(&self, side: usize, words: &str, path: Option<&Path>) -> CommandOutput {
        let mut command = Command::new(self.site.options[side].binary());
        command
            .arg("backup")
            .args(words.split(' '))
            .args(path)
            .env("TIDEMARK_BOOTSTRAP", self.site.door(side).kafka.to_string());
        CommandOutput::of(command.output().unwrap())
    }

    fn save(&mut self, side: usize, disk: Disk, path: &Path) {
        match disk {
            Disk::Empty => {}
            Disk::Image => {
                copy_dir(&self.site.kill(side), path);
                self.site.boot(side, self.site.options[side].clone());
            }
            Disk::Backup => drop(self.backup(side, "create", Some(path)).success()),
        }
    }

    /// Starts a machine that was killed with what was saved.
    fn bring_back(&mut self, side: usize, disk: Disk, saved: &Path, data: &Path) {
        let options = self.site.options[side].clone();
        fs::remove_dir_all(data).unwrap();
        match disk {
            Disk::Empty => {
                self.site.options[side] =
                    options.set("tidemark.join.token", &invite(self.site.broker(CORE), "copy --replace"))
            }
            Disk::Image => copy_dir(saved, data),
            Disk::Backup => {
                let id = self.backup(side, "list --json", Some(saved)).json()["cluster_id"].take();
                self.site.boot(
                    side,
                    self.site.unjoined[side].clone().program(options.binary()).set("cluster.id", id.as_str().unwrap()),
                );
                // This waits until a core has set itself up, which the restore undoes.
                cli(self.site.broker(side), "edge list");
                self.backup(side, "restore", Some(saved)).success();
                self.backup(side, "confirm", None).success();
                self.site.kill(side);
            }
        }
        self.site.boot(side, self.site.options[side].clone());
    }

    /// The edge still has all readings that the core loses here, but not all commands.
    fn lose_core(&mut self, disk: Disk, saved: &Path) {
        let kept = self.book.open().noted(true);
        self.save(CORE, disk, saved);
        self.await_writes();
        self.writers.stop();
        let (data, noted) = (self.site.kill(CORE), self.book.open().noted(true));
        self.book.open().vanished.extend(&noted - &kept);
        self.bring_back(CORE, disk, saved, &data);
    }

    /// What is saved has records that the core lacks if `is_ahead`, and otherwise lacks records that the core has.
    fn lose_edge(&mut self, disk: Disk, saved: &Path, is_ahead: bool) {
        let cut_link = |trial: &Self| {
            trial.await_finished_commands();
            trial.site.network.cut(OUTSIDE, CORE);
            trial.await_writes();
        };
        if is_ahead {
            cut_link(self);
        }
        let kept = if disk == Disk::Empty { Default::default() } else { self.book.open().noted(false) };
        self.save(EDGE, disk, saved);
        self.await_writes();
        if !is_ahead {
            cut_link(self);
        }
        let data = self.site.kill(EDGE);
        self.site.network.heal();
        self.writers.stop();
        let (arrived, noted) =
            (readers::consume(&self.site.door(CORE), "--read-committed").ids(), self.book.open().noted(false));
        self.book.open().vanished.extend(&(&noted - &kept) - &arrived);
        self.bring_back(EDGE, disk, saved, &data);
        if disk == Disk::Empty {
            cli(self.site.broker(EDGE), "topic create t -p 2").success();
        }
    }

    /// Waits until the core knows that the device has finished the commands which it has now.
    fn await_finished_commands(&self) {
        if self.is_early_release(EDGE) || self.is_early_release(CORE) {
            return;
        }
        let received = || self.book.open().received.entry(COMMANDS).or_default().ids();
        let reports =
            || cli(self.site.broker(CORE), "consume copy.__mirror_state").success().matches("\"commands\"").count();
        let finished = received();
        until("the device gets a further command", || received().len() > finished.len());
        let before = reports();
        until("the edge reports its work", || reports() > before + 1);
        self.book.receive(COMMANDS, |own| own.finished = finished);
    }

    fn lose(&mut self, (side, disk): (usize, Disk), random: &Random) {
        let (saved, before) =
            (tempfile::tempdir().unwrap(), readers::consume(&self.site.door(CORE), "--read-committed"));
        // No core can notice an image that was made and put back within one outage.
        let is_ahead = disk == Disk::Backup && random.below(2) == 0;
        println!("the {} starts with {disk:?}", ["core", "edge"][side]);
        match side {
            CORE => self.lose_core(disk, &saved.path().join("data")),
            _ => self.lose_edge(disk, &saved.path().join("data"), is_ahead),
        }
        self.start_writers();
        self.await_writes();
        if side == EDGE {
            if let Some(old) = [CORE, EDGE].into_iter().find(|side| self.is_early_release(*side)) {
                self.upgrade(old);
            }
            await_problem(self.site.broker(CORE), "tidemark cluster acknowledge");
        }
        let newest = self.book.open().noted(false).pop_last().unwrap();
        until("the copy continues", || {
            let now = readers::consume(&self.site.door(CORE), "--read-committed");
            now.ids().contains(&newest) && now.continues(&before)
        });
        if !self.is_early_release(CORE) && !self.is_early_release(EDGE) {
            // The worker of the queue rejects some records all the time.
            acknowledge_until(self.site.broker(CORE), &format!("{CHECK} --ignore dead-records"));
        }
    }

    /// Beside such an early release, a copy stops and says so. It continues once both sides are upgraded.
    fn upgrade(&mut self, side: usize) {
        await_problem(self.site.broker(CORE), "topic t ");
        self.site.options[side] = self.site.options[side].clone().program(BINARY);
        self.site.restart(side, |_| ());
        cli(self.site.broker(side), "cluster upgrade").success();
    }
}

fn shuffled<T>(items: impl IntoIterator<Item = T>, random: &Random) -> Vec<T> {
    let mut order = Vec::new();
    items.into_iter().for_each(|item| order.insert(random.below(order.len() as u64 + 1) as usize, item));
    order
}

fn run(programs: [&str; 2]) {
    let ([_, seed], mut trial) = (rounds_and_seed(), Trial::begin(true, programs));
    let (random, of_edge) = (Random::seeded(seed), [Disk::Empty, Disk::Image, Disk::Backup].map(|disk| (EDGE, disk)));
    let conditions = [Condition::PowerCut, Condition::PowerCutInTheCore, Condition::DeadLink];
    trial.book.open().has_small_uploads = true;
    until("the copy exists", || cli(trial.site.broker(CORE), "topic list").out.contains("copy.t"));
    if programs != [BINARY; 2] {
        conditions.into_iter().for_each(|condition| trial.cause(condition));
    }
    for loss in shuffled([(CORE, Disk::Image), (CORE, Disk::Backup), (EDGE, Disk::Empty)], &random) {
        trial.lose(loss, &random);
    }
    // The core keeps the positions of most readers, so they begin when it has had its own losses.
    trial.start_readers();
    for (loss, condition) in shuffled(of_edge, &random).into_iter().zip(conditions) {
        trial.lose(loss, &random);
        trial.cause(condition);
    }
    balance(trial, 2);
}

fn released() -> String {
    std::env::var("LEDGER_RELEASED").expect("LEDGER_RELEASED names a program")
}

#[test]
fn records_keep_their_offsets_and_commands_stay_finished_when_machines_are_lost() {
    run([BINARY; 2]);
}

#[test]
#[ignore = "it needs the program of the last release"]
fn with_a_released_edge() {
    run([BINARY, &released()]);
}

#[test]
#[ignore = "it needs the program of the last release"]
fn with_a_released_core() {
    run([&released(), BINARY]);
}
