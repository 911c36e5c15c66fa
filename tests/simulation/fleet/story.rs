//! Chooses the steps of a run, and checks the sites whenever they have had time to settle.

use std::{collections::BTreeMap, path::PathBuf};

use tidemark_link::Operator;
use tidemark_server::os::{disk::sim::SimDisk, random::Random};

use super::{
    book::{Book, Knowledge, Worker, numbers},
    clients::{self, JOBS, Log},
    managed,
    sites::{CORE, Sites, name_of},
};
use crate::{plan::one_of, threads, trace, world::wall_ms};

const READINGS: &str = "readings";
const WORKERS: [Worker; 3] = [Worker::Group, Worker::Queue, Worker::Device];
/// More breaks in a day would stop a copy.
const DISASTERS_MAX: u64 = 7;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Readings,
    Jobs,
    Work,
    Outage,
    PowerCut,
    Save,
    Settle,
    Expire,
    CreateAgain,
    Replace,
    Return,
}

/// An image or a backup.
#[derive(Clone)]
struct Saved {
    data: Result<SimDisk, PathBuf>,
    at_ms: i64,
    knows: Knowledge,
}

#[derive(Default)]
struct Site {
    knows: Knowledge,
    saved: Vec<Saved>,
    started_ms: i64,
    /// The site above has had a connection from this site after this time, and would notice an older image.
    seen_after_ms: Option<i64>,
}

struct Story {
    sites: Sites,
    random: Random,
    state: BTreeMap<i32, Site>,
    book: Book,
    backups: PathBuf,
    last_number: u64,
    has_new_keys: bool,
    /// The edge has older data, and may not have reached the site above yet.
    is_edge_stale: bool,
    counts: BTreeMap<String, u64>,
}

pub fn run(seed: u64, prints: bool) -> bool {
    let backups = crate::run::begin_with_folder(seed, prints);
    let (sites, random) = (Sites::new(Random::seeded(!seed)), Random::seeded(seed));
    let (state, book, last_number, has_new_keys, is_edge_stale, counts) = Default::default();
    let mut story = Story { sites, random, state, book, backups, last_number, has_new_keys, is_edge_stale, counts };
    story.tell(&Random::seeded(seed.rotate_left(32)));
    let counts: String = story.counts.iter().map(|(name, count)| format!(" {name}={count}")).collect();
    println!(
        "{:016x} Seconds={} Finished={}{counts}",
        trace::summary().0,
        threads::now().as_secs(),
        story.book.finished.len()
    );
    crate::run::end(&story.backups)
}

impl Story {
    /// The settings have their own random numbers, so that the seeds of `seeds.txt` keep their steps.
    fn tell(&mut self, settings: &Random) {
        use Step::*;
        [Readings, Jobs, Settle].into_iter().for_each(|step| self.take(step, CORE));
        if settings.below(3) == 0 {
            managed::change(&mut self.sites, settings);
            self.settle();
            managed::check_windows(&mut self.sites, settings);
            self.site(self.sites.edge).started_ms = wall_ms();
            self.counts.insert("Windows".to_owned(), 1);
        }
        (CORE..=self.sites.edge).for_each(|site| self.take(Save, site));
        for _ in 0..self.random.between(1, DISASTERS_MAX) {
            let ordinary = [
                Readings, Readings, Readings, Jobs, Jobs, Work, Work, Work, Outage, PowerCut, Save, Settle, Settle,
                Expire,
            ];
            let mut steps: Vec<Step> =
                (0..self.random.between(0, 8)).map(|_| one_of(&self.random, &ordinary)).collect();
            steps.push(one_of(&self.random, &[CreateAgain, Replace, Replace, Return, Return, Return, Return]));
            for step in steps {
                if settings.below(8) == 0 {
                    managed::change(&mut self.sites, settings);
                }
                self.take(step, self.random.between(1, self.sites.edge as u64) as i32);
                self.sites.world.pass(self.random.between(0, one_of(&self.random, &[50, 1000, 8000])));
            }
        }
        [Readings, Jobs, Work, Settle].into_iter().for_each(|step| self.take(step, CORE));
        self.finish_all_work();
    }

    fn site(&mut self, site: i32) -> &mut Site {
        self.state.entry(site).or_default()
    }

    /// Returns the name of the edge's readings at a site.
    fn readings_at(&self, site: i32) -> String {
        (site + 1..=self.sites.edge).map(|below| name_of(below) + ".").collect::<String>() + READINGS
    }

    /// Returns the name at a site of a topic that goes down to the edge.
    fn downward(&self, site: i32, topic: &str) -> String {
        (site + 1..=self.sites.edge).map(|below| format!("to.{}.", name_of(below))).collect::<String>() + topic
    }

    fn read(&mut self, site: i32, topic: String) -> Log {
        self.sites.ask(site, async move |client| clients::read(&client, &topic).await)
    }

    fn write(&mut self, site: i32, topic: String) -> Vec<u64> {
        let (first, random) = (self.last_number + 1, Random::seeded(self.random.u64()));
        self.last_number += self.random.between(1, 5);
        let numbers = Vec::from_iter(first..=self.last_number);
        self.sites.ask(site, async move |client| {
            clients::write(client, &topic, &numbers, random).await;
            numbers
        })
    }

    fn take(&mut self, step: Step, site: i32) {
        tracing::info!(?step, site, last_number = self.last_number, "STEP");
        let edge = self.sites.edge;
        managed::check_private(&mut self.sites);
        match step {
            Step::Readings => {
                self.sites
                    .ask(edge, async |client| clients::write(client, managed::PRIVATE, &[1], Random::seeded(1)).await);
                let (written_ms, written) = (wall_ms(), self.write(edge, READINGS.to_owned()));
                self.book.owed.extend(written.into_iter().map(|number| (number, written_ms)));
            }
            Step::Jobs => {
                let number = self.write(CORE, self.downward(CORE, JOBS))[0];
                self.sites.ask(edge - 1, async move |client| clients::command(client, edge, number).await);
            }
            Step::Work => WORKERS.into_iter().for_each(|worker| {
                self.work(worker, self.random.between(1, 4) as usize, self.random.below(2) as usize)
            }),
            Step::Outage => self.sites.set_outage(site.max(2), true),
            Step::PowerCut => self.power_cut(site),
            Step::Save => self.save(site),
            Step::Settle => self.settle(),
            Step::Expire => self
                .book
                .expired
                .extend(numbers(&self.sites.ask(edge, async |client| clients::expire(client, READINGS).await))),
            Step::CreateAgain => {
                // Nobody can miss a topic that was created and deleted unseen.
                if self.read(edge - 1, self.readings_at(edge - 1)).is_empty() || self.is_edge_stale || self.has_new_keys
                {
                    self.book.owed.clear();
                }
                self.sites.ask(edge, async |client| drop(client.admin().delete_topics(&[READINGS]).await.unwrap()));
                self.take(Step::Readings, edge);
            }
            Step::Replace => self.lose(site, None),
            Step::Return => {
                let all = self.site(site).saved.clone();
                self.lose(site, Some(all[self.random.below(all.len() as u64) as usize].clone()));
            }
        }
    }

    fn power_cut(&mut self, site: i32) {
        self.site(site).started_ms = wall_ms();
        self.sites.restart(site, None, None);
    }

    fn look_at(&mut self, site: i32) {
        if site == CORE || site == self.sites.edge {
            let copy = self.read(site, if site == CORE { self.readings_at(CORE) } else { JOBS.to_owned() });
            self.site(site).knows.see(site, copy);
        }
    }

    fn save(&mut self, site: i32) {
        self.look_at(site);
        let (at_ms, knows) = (wall_ms(), self.site(site).knows.clone());
        let data = if self.random.below(2) == 0 {
            let image = self.sites.world.host(site).disk.power_cut(self.random.u64());
            self.power_cut(site);
            Ok(image)
        } else {
            let path = self.backups.join(format!("{site}-{at_ms}"));
            self.sites.back_up(site, &path);
            Err(path)
        };
        self.site(site).saved.push(Saved { data, at_ms, knows });
    }

    /// Gives a site an empty disk, or what was saved.
    fn lose(&mut self, site: i32, saved: Option<Saved>) {
        self.look_at(site);
        // A core cannot report its own past, and an image shows only if the site has connected since.
        let image_ms = saved.as_ref().filter(|saved| saved.data.is_ok()).map_or(0, |saved| saved.at_ms);
        if self.site(site).seen_after_ms.is_none_or(|seen_ms| seen_ms < image_ms) {
            self.book.owed.clear();
        }
        let mut knows = saved.as_ref().map(|saved| saved.knows.clone()).unwrap_or_default();
        match site == self.sites.edge {
            true => self.is_edge_stale = saved.is_some(),
            false => knows.finished = &knows.finished & &self.site(site).knows.finished,
        }
        (self.site(site).knows, self.site(site).started_ms, self.site(site + 1).seen_after_ms) =
            (knows, wall_ms(), None);
        let event = match saved.map(|saved| saved.data) {
            None => {
                self.has_new_keys = true;
                self.sites.replace(site);
                "Replaced"
            }
            Some(Ok(image)) => {
                self.sites.restart(site, Some(image.process_killed()), None);
                "RolledBack"
            }
            Some(Err(path)) => {
                self.sites.restore(site, &path);
                "Restored"
            }
        };
        tracing::info!(event, site, "STEP");
        let role = if site == CORE {
            "Core"
        } else if site == self.sites.edge {
            "Edge"
        } else {
            "Region"
        };
        *self.counts.entry(format!("{role}{event}")).or_default() += 1;
    }

    fn work(&mut self, worker: Worker, count: usize, declined: usize) {
        let edge = self.sites.edge;
        // This consumer is no member of its group, so nothing would refuse its commit after a takeover.
        if worker == Worker::Group && self.is_edge_stale {
            return;
        }
        let taken = self.sites.ask(edge, async move |client| match worker {
            Worker::Group => clients::consume(client, count).await,
            Worker::Queue => clients::dequeue(client, count, declined).await,
            Worker::Device => clients::fetch_commands(edge, count).await,
        });
        tracing::info!(?worker, ?taken, "STEP");
        for (number, is_finished) in taken {
            // Older data cannot know better before their link is up. Only commands wait for that.
            let first = if self.is_edge_stale && worker != Worker::Device { edge } else { edge - 1 };
            for site in first..=edge {
                assert!(
                    !self.site(site).knows.finished.contains(&(worker, number)),
                    "finished work is delivered again: {worker:?} {number}, known at site {site}"
                );
            }
            if is_finished {
                self.site(edge).knows.finished.insert((worker, number));
                self.book.finished.insert((worker, number));
            }
        }
    }

    /// Returns what has not arrived or is not healthy yet.
    fn unsettled(&mut self) -> Option<String> {
        let edge = self.sites.edge;
        [CORE, edge].into_iter().for_each(|site| self.look_at(site));
        let (losses, concerns) = self.sites.ask(CORE, async |client| {
            (client.admin().list_losses().await.unwrap(), Operator(client).describe(None).await.unwrap().concerns())
        });
        let (readings, jobs) = (self.read(edge, READINGS.to_owned()), self.read(CORE, self.downward(CORE, JOBS)));
        let lacking = &numbers(&jobs) - &numbers(&self.state[&edge].knows.copy);
        (self.book.missing(&readings, &self.state[&CORE].knows.copy, &losses))
            .or_else(|| (!lacking.is_empty()).then(|| format!("the edge lacks the jobs {lacking:?}")))
            .or_else(|| concerns.first().map(|concern| format!("the core still has a problem: {concern}")))
            .or_else(|| managed::difference(&mut self.sites))
    }

    fn settle(&mut self) {
        let edge = self.sites.edge;
        (CORE + 1..=edge).for_each(|site| self.sites.connect(site, self.has_new_keys));
        let mut calm = 0;
        for round in 0.. {
            let problem = self.unsettled();
            assert!(round < 50 || problem.is_none(), "{}", problem.unwrap());
            calm = if problem.is_none() { calm + 1 } else { 0 };
            if calm == 4 {
                break;
            }
            self.sites.world.pass(3000);
        }
        managed::check_private(&mut self.sites);
        let sent = self.sent_work();
        let mut both = self.site(edge).knows.finished.clone();
        both.extend(self.site(edge - 1).knows.finished.iter().filter(|one| sent.contains(one)));
        self.site(edge - 1).knows.finished = both.iter().filter(|one| sent.contains(one)).copied().collect();
        (self.site(edge).knows.finished, self.is_edge_stale) = (both, false);
        (CORE + 1..=edge).for_each(|site| self.site(site).seen_after_ms = Some(self.site(site).started_ms));
    }

    /// Returns the work that the site above the edge has for it.
    fn sent_work(&mut self) -> Vec<(Worker, u64)> {
        let above = self.sites.edge - 1;
        let [jobs, commands] =
            [JOBS, "hono.remote_command.acme"].map(|topic| self.read(above, self.downward(above, topic)));
        WORKERS
            .into_iter()
            .zip([&jobs, &jobs, &commands])
            .flat_map(|(worker, log)| log.values().map(move |number| (worker, *number)))
            .collect()
    }

    /// Checks that no takeover has skipped unfinished work.
    fn finish_all_work(&mut self) {
        let mut open = self.sent_work();
        // A command ends with its tenant, which a site that has lost its data registers anew.
        open.retain(|(worker, _)| *worker != Worker::Device || !self.has_new_keys);
        for _ in 0..10 {
            WORKERS.into_iter().for_each(|worker| self.work(worker, 100, 0));
            open.retain(|one| !self.book.finished.contains(one));
            if open.is_empty() {
                return;
            }
        }
        panic!("unfinished work is never delivered: {open:?}");
    }
}
