//! The faults. Each one begins, lasts for a while and is healed, but the next may begin before the cluster has recovered.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use tidemark_server::{
    journal::{self, JournalConfig},
    os::disk::{
        Disk, OpenMode, SharedDisk,
        sim::{self, Delays, SimDisk},
    },
};

use crate::{
    client::Apps,
    network::host_of,
    plan::{EDGE, PLAIN, one_of},
    trace::{self, Moment},
    world::{DATA, World},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// A broker is killed, loses its power, or shuts down.
    Crash,
    /// All brokers crash at once, right after an acknowledgement.
    Blackout,
    /// A disk stops within a few calls, possibly again during the recovery.
    CutWithinCall,
    /// A broker crashes right after a vote, an election, a truncation or a snapshot.
    AimedCrash,
    /// A broker's links drop or hold back everything.
    Isolation,
    /// Random links drop what goes in one direction.
    OneWayCuts,
    /// The reads, syncs and removals of a disk take seconds, and its cache is empty.
    SlowDisk,
    /// A sync fails. The broker restarts with the page cache, and then loses its power.
    FailedSync,
    /// A disk is full.
    FullDisk,
    ClockJump,
    /// Bytes of an index change.
    CorruptIndex,
    /// Bytes of the journal change in a broker whose records only the leader also has.
    CorruptJournal,
    /// The writers rest for so long that the partitions are idle, and then a broker or a link fails.
    Idleness,
}

impl Fault {
    pub const ALL: [Self; 16] = [
        Self::Crash,
        Self::Blackout,
        Self::CutWithinCall,
        Self::AimedCrash,
        Self::AimedCrash,
        Self::Isolation,
        Self::OneWayCuts,
        Self::SlowDisk,
        Self::FailedSync,
        Self::FullDisk,
        Self::ClockJump,
        Self::CorruptIndex,
        Self::CorruptJournal,
        Self::CorruptJournal,
        Self::Idleness,
        Self::Idleness,
    ];
}

/// Causes faults in a world.
pub struct Faults<'a> {
    pub world: &'a mut World,
    pub apps: &'a Apps,
}

impl Faults<'_> {
    pub fn cause(&mut self, fault: Fault) {
        let id = self.target();
        tracing::info!(?fault, id, "FAULT: begin");
        match fault {
            Fault::Crash => self.crash_or_stop(id),
            Fault::Blackout => self.blackout(),
            Fault::CutWithinCall => self.cut_within_call(id),
            Fault::AimedCrash => self.aimed_crash(id),
            Fault::Isolation => self.isolation(id),
            Fault::OneWayCuts => self.one_way_cuts(),
            Fault::SlowDisk => self.slow_disk(id),
            Fault::FailedSync => self.failed_sync(id),
            Fault::FullDisk => self.full_disk(id),
            Fault::ClockJump => self.world.host(id).clock_error_ms = self.between(0, 600_000) as i64 - 300_000,
            Fault::CorruptIndex => self.corrupt_index(id),
            Fault::CorruptJournal if id == EDGE => self.corrupt_edge_journal(),
            Fault::CorruptJournal => self.corrupt_journal(),
            Fault::Idleness => self.idleness(),
        }
        self.pass(0, 3000);
        self.heal();
        self.pass(0, 2000);
    }

    /// Ends all faults.
    pub fn heal(&mut self) {
        tracing::info!("FAULT: heal");
        self.apps.rests.set(false);
        self.world.heal_network();
        for id in self.world.ids() {
            let (disk, delays) = {
                let host = self.world.host(id);
                (host.disk.clone(), host.delays)
            };
            disk.set_delays(delays);
            disk.limit_free_space(None);
            self.world.start(id);
        }
        crate::threads::DISK_IS_FULL.store(false, std::sync::atomic::Ordering::SeqCst);
    }

    fn between(&self, low: u64, high: u64) -> u64 {
        self.world.random.between(low, high)
    }

    fn pass(&mut self, low_ms: u64, high_ms: u64) {
        self.world.pass(self.between(low_ms, high_ms));
    }

    fn disk(&self, id: i32) -> SimDisk {
        self.world.host(id).disk.clone()
    }

    /// Chooses a broker, with a preference for a leader.
    fn target(&self) -> i32 {
        let leader = self.apps.leader_of(one_of(&self.world.random, &self.world.plan.keys));
        leader.filter(|_| self.world.random.one_in(2)).unwrap_or_else(|| one_of(&self.world.random, &self.world.ids()))
    }

    /// Under write caching a power cut loses acknowledged records, which only one broker may do.
    fn may_lose_power(&self, id: i32) -> bool {
        !self.world.plan.caches || [self.world.plan.victim, EDGE].contains(&id)
    }

    fn cut_power(&mut self, id: i32) {
        tracing::info!(id, "FAULT: power cut");
        if self.may_lose_power(id) { self.world.cut_power(id) } else { self.world.kill(id) }
    }

    fn crash(&mut self, id: i32) {
        if !self.world.random.one_in(3) {
            return self.cut_power(id);
        }
        tracing::info!(id, "FAULT: kill");
        self.world.kill(id);
    }

    fn blackout(&mut self) {
        // Slow syncs leave more that is written but not durable.
        for id in self.world.ids().into_iter().filter(|_| self.world.random.one_in(2)) {
            let delays = self.world.host(id).delays;
            self.disk(id).set_delays(Delays { sync: Duration::from_millis(200), ..delays });
        }
        self.pass(0, 500);
        let (apps, before) = (self.apps, self.apps.acknowledged.borrow().len());
        self.world.pass_until(2000, |_, _| (apps.acknowledged.borrow().len() > before).then_some(()));
        self.world.ids().into_iter().for_each(|id| self.crash(id));
    }

    fn crash_or_stop(&mut self, id: i32) {
        if !self.world.random.one_in(3) {
            return self.crash(id);
        }
        self.world.stop(id);
        assert!(self.until_down(id, 30_000), "broker {id} does not shut down");
    }

    fn until_down(&mut self, id: i32, ms: u64) -> bool {
        self.world.pass_until(ms, |world, _| (!world.is_up(id)).then_some(())).is_some()
    }

    fn cut_within_call(&mut self, id: i32) {
        for round in 0..self.between(1, 3) {
            self.world.start(id);
            let disk = self.disk(id);
            let step = disk.steps() + self.between(1, if round == 0 { 200 } else { 80 });
            disk.crash_at(step);
            self.world.host(id).may_end = true;
            self.world.pass_until(2000, |_, _| (disk.steps() >= step).then_some(()));
            self.crash(id);
        }
    }

    fn aimed_crash(&mut self, id: i32) {
        let aim = one_of(&self.world.random, &[Moment::Vote, Moment::Leadership, Moment::Truncation, Moment::Snapshot]);
        // A leader that only the clients reach collects entries that it must truncate later, and falls behind.
        self.world.plan.core().into_iter().filter(|other| *other != id).for_each(|other| {
            self.world.sim.partition(host_of(id), host_of(other));
        });
        if matches!(aim, Moment::Truncation | Moment::Snapshot) {
            self.pass(2500, 5000);
            self.world.heal_network();
        }
        let hit =
            |_: &World, moments: &[(Moment, i32)]| moments.iter().find(|(moment, _)| *moment == aim).map(|(_, id)| *id);
        if let Some(hit) = self.world.pass_until(6000, hit) {
            self.pass(0, one_of(&self.world.random, &[0, 0, 100]));
            self.crash(hit);
        }
    }

    fn isolation(&mut self, id: i32) {
        let (holds, has_clients) = (self.world.random.one_in(2), self.world.random.one_in(2));
        for other in self.world.others(id).filter(|other| !has_clients || self.world.ids().contains(other)) {
            let (sim, id, other) = (&self.world.sim, host_of(id), host_of(other));
            if holds { sim.hold(id, other) } else { sim.partition(id, other) }
        }
        self.pass(0, 3000);
    }

    fn one_way_cuts(&mut self) {
        for id in self.world.ids() {
            for other in self.world.others(id).filter(|_| self.world.random.one_in(4)) {
                self.world.sim.partition_oneway(host_of(id), host_of(other));
            }
        }
        self.pass(0, 3000);
    }

    fn slow_disk(&mut self, id: i32) {
        let delay = || Duration::from_millis(one_of(&self.world.random, &[5, 300, 2000]));
        self.disk(id).set_delays(Delays { read: delay(), sync: delay(), remove: delay() });
        self.disk(id).evict();
        self.pass(500, 2000);
        if self.world.random.one_in(2) {
            self.crash(id);
        }
    }

    fn failed_sync(&mut self, id: i32) {
        let id = if self.may_lose_power(id) { id } else { self.world.plan.victim };
        self.disk(id).fail(sim::Fault::Sync(self.between(1, 10)));
        self.world.host(id).may_end = true;
        if !self.until_down(id, 2000) {
            self.world.kill(id);
        }
        self.world.start(id);
        self.pass(0, 3000);
        self.cut_power(id);
    }

    fn full_disk(&mut self, id: i32) {
        crate::threads::DISK_IS_FULL.store(true, std::sync::atomic::Ordering::SeqCst);
        self.disk(id).limit_free_space(Some(self.between(0, 20_000)));
        self.pass(0, 2000);
    }

    fn corrupt_index(&mut self, id: i32) {
        self.crash_or_stop(id);
        let disk = self.disk(id);
        for (path, len) in files(&disk, ".index").into_iter().filter(|(_, len)| *len > 0) {
            for _ in 0..self.between(0, 3) {
                disk.corrupt(&path, self.world.random.below(len) as usize, 1 << self.between(0, 7));
            }
        }
    }

    /// After a kill, the segments still have what the journal loses. Corruption of its last records would look like a torn
    /// write, which only other replicas can repair.
    fn corrupt_edge_journal(&mut self) {
        let (end, acknowledged) =
            (journal_end(&self.disk(EDGE).process_killed()), self.apps.acknowledged_at_edge.get());
        let apps = self.apps;
        let has_more = |_: &World, _: &[_]| (apps.acknowledged_at_edge.get() > acknowledged + 3).then_some(());
        if self.world.pass_until(3000, has_more).is_some() {
            self.world.kill(EDGE);
            self.corrupt_journal_before(EDGE, end, self.between(1, 500));
        }
    }

    fn corrupt_journal(&mut self) {
        let (victim, leader) = (self.world.plan.victim, self.apps.leader_of(PLAIN));
        let leader = leader.filter(|leader| *leader != victim && self.world.random.one_in(2));
        for other in
            self.world.plan.core().into_iter().filter(|id| leader.is_some_and(|leader| ![victim, leader].contains(id)))
        {
            self.world.isolate(other);
        }
        self.pass(300, 800);
        // The victim has synced and acknowledged all that it has.
        self.apps.rests.set(true);
        self.pass(200, 400);
        self.cut_power(victim);
        let back = one_of(&self.world.random, &[self.between(9, 70), self.between(9, 70), self.between(70, 3000)]);
        self.corrupt_journal_before(victim, journal_end(&self.disk(victim)), back);

        leader.into_iter().for_each(|leader| self.world.kill(leader));
        self.apps.rests.set(false);
        self.world.heal_network();
        self.world.start(victim);
        self.pass(1000, 3000);
        if leader.is_some() {
            // The next fault must not strike the other copy: three replicas do not survive the loss of two.
            self.pass(0, 20_000);
            self.heal();
            self.world.pass(4000);
        }
    }

    /// Flips a bit that lies `back` bytes before a position of the journal.
    fn corrupt_journal_before(&self, id: i32, end: u64, back: u64) {
        const HEADER_LEN: u64 = 64;
        let (disk, position) = (self.disk(id), end.saturating_sub(back));
        let start_of = |path: &Path| {
            let mut header = [0; 24];
            disk.open(path, OpenMode::Read).ok()?.read_exact_at(&mut header, 0).ok()?;
            header.starts_with(b"TIDEJRNL").then(|| u64::from_le_bytes(*header.last_chunk().unwrap()))
        };
        let starts = files(&disk, ".journal").into_iter().filter_map(|(path, _)| Some((start_of(&path)?, path)));
        if let Some((start, path)) = starts.filter(|(start, _)| *start <= position).max() {
            tracing::info!(id, back, "FAULT: the journal is corrupted");
            trace::note_corruption(id);
            disk.corrupt(&path, (HEADER_LEN + position - start) as usize, 1);
        }
    }

    fn idleness(&mut self) {
        self.apps.rests.set(true);
        self.world.pass(one_of(&self.world.random, &[1500, 4000, 8000, 25_000]));
        let id = self.target();
        match self.between(0, 3) {
            0 => self.crash_or_stop(id),
            1 => self.isolation(id),
            2 => self.one_way_cuts(),
            _ => {}
        }
        self.apps.rests.set(self.world.random.one_in(2));
    }
}

fn journal_end(disk: &SimDisk) -> u64 {
    let disk: SharedDisk = Arc::new(disk.clone());
    journal::recover(&disk, &Path::new(DATA).join("journal"), JournalConfig::default()).map_or(0, |found| found.end().0)
}

/// Lists the files with an ending in the folders of the data directory, with their sizes.
fn files(disk: &SimDisk, ending: &str) -> Vec<(PathBuf, u64)> {
    let list = |dir: PathBuf| {
        disk.read_dir(&dir).unwrap_or_default().into_iter().map(move |entry| (dir.join(entry.name), entry.len))
    };
    list(DATA.into())
        .flat_map(|(dir, _)| list(dir))
        .filter(|(path, _)| path.to_string_lossy().ends_with(ending))
        .collect()
}
