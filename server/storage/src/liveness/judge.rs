//! Turns pings into a view, as a state machine that takes the time as an argument. `contact` judges the way to one broker,
//! and `own` judges this broker.
//!
//! All times are multiples of Raft's lease, so one setting adapts them to a slow network.

mod contact;
mod own;
mod quality;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tokio::time::Instant;

use self::{contact::Contact, own::Own, quality::Quality};
use super::{
    peak::Peak,
    ping::{Ping, Relayed, Report},
    view::{Route, Silence, View},
};

/// A process that is held up for more leases than this was frozen, which says nothing about the load.
const FREEZE_LEASES: u32 = 5;
/// An election waits for up to this many syncs in a row.
const SYNCS_PER_ELECTION: u32 = 6;
const SLACK_LEASES_MAX: u32 = 60;
/// An idle disk is tested once in this many leases.
const DISK_TEST_LEASES: u32 = 5;
/// Repeated pauses that are longer than a lease divided by this make pings late, because each waits for several tasks.
const BUSY_FROM_PARTS: u32 = 16;

/// One in this many pings on a good link is padded.
const PADDED_ONE_IN: u64 = 4;

/// What a broker knows without the others.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    /// The registered brokers that are not fenced.
    pub unfenced: BTreeSet<i32>,
    /// The other registered brokers.
    pub fenced: BTreeSet<i32>,
    /// The voters of the metadata.
    pub voters: BTreeSet<i32>,
    /// The offset that the image has reached.
    pub metadata_offset: i64,
    /// How long the last sync took, or how long the current one has taken.
    pub disk: Duration,
}

/// The evidence behind the view of one broker.
#[derive(Debug)]
pub struct Judge {
    id: i32,
    lease: Duration,
    /// The time of the last tick. Silence is measured up to here, so a pause of this process counts against nobody.
    now: Instant,
    facts: Facts,
    contacts: BTreeMap<i32, Contact>,
    own: Own,
    ticks: u64,
    longest_pause: Peak,
    /// The second longest pause, because a single one is no sign of load.
    pauses: Peak,
    disk_peak: Peak,
    /// The number of slow disks in the cluster, and when it has last changed.
    slow_disks: (usize, Instant),
}

impl Judge {
    /// Creates the judge of the broker `id`.
    pub fn new(id: i32, lease: Duration, now: Instant) -> Self {
        Self {
            id,
            lease,
            now,
            facts: Facts::default(),
            contacts: BTreeMap::new(),
            own: Own::default(),
            pauses: Peak::new(now),
            ticks: 0,
            longest_pause: Peak::new(now),
            disk_peak: Peak::new(now),
            slow_disks: (0, now),
        }
    }

    /// The time between two ticks, each of which sends a ping to every broker.
    pub fn interval(&self) -> Duration {
        self.lease / 4
    }

    /// Lets the time advance.
    pub fn tick(&mut self, facts: Facts, now: Instant) {
        let is_first = self.contacts.is_empty();
        let pause = if is_first { Duration::ZERO } else { (now - self.now).saturating_sub(self.interval()) };
        self.now = now;
        self.ticks += 1;
        let of_load = if pause < self.lease * FREEZE_LEASES { pause } else { Duration::ZERO };
        self.pauses.note(of_load.min(self.longest_pause.get()), now);
        self.longest_pause.note(of_load, now);
        self.disk_peak.note(facts.disk, now);
        self.own.excuse(pause);
        if pause > self.lease / 2 {
            self.own.woken = Some(now);
        }
        let mut others = &(&facts.unfenced | &facts.fenced) | &facts.voters;
        others.remove(&self.id);
        self.contacts.retain(|id, _| others.contains(id));
        for id in others {
            let contact = self.contacts.entry(id).or_insert_with(|| Contact::new(now));
            contact.excuse(pause, now);
            contact.quality.tick();
        }
        self.facts = facts;
        let disks = self.reports().map(|report| report.disk).chain([self.facts.disk]);
        let slow = disks.filter(|disk| *disk > self.interval() / 2).count();
        if slow != self.slow_disks.0 {
            self.slow_disks = (slow, now);
        }
    }

    /// How long the disk may rest before it is tested. An idle disk would look fast, so all are tested when one turns slow.
    pub fn disk_rest_max(&self) -> Duration {
        let (slow, since) = self.slow_disks;
        if slow > 0 && self.now - since < self.lease * 3 { self.interval() / 2 } else { self.lease * DISK_TEST_LEASES }
    }

    /// Returns the ping for another broker.
    pub fn ping(&self, to: i32) -> Ping {
        let ids = |is_meant: &dyn Fn(&Contact) -> bool| {
            self.contacts.iter().filter(|(_, contact)| is_meant(contact)).map(|(id, _)| *id).collect()
        };
        let report = Report {
            standing: self.own.standing,
            disk: self.facts.disk,
            disk_peak: self.disk_peak.get(),
            pause: self.pauses.get(),
            metadata_offset: self.facts.metadata_offset,
            late: ids(&|contact| contact.is_late(self.now, self.lease)),
            silent: ids(&|contact| contact.peer.route == Route::Silent),
            missed: ids(&|contact| contact.is_missed),
        };
        let is_padded = self.ticks.is_multiple_of(PADDED_ONE_IN) || report.late.contains(&to);
        Ping { report, relayed: Vec::new(), is_padded }
    }

    /// Takes another broker's ping, and returns the response.
    pub fn answer(&mut self, from: i32, ping: Ping, now: Instant) -> Ping {
        let relay = |(broker, contact): (&i32, &Contact)| {
            let (answered, report) = contact.direct_report()?;
            Some(Relayed { broker: *broker, age: now - answered, report: report.clone() })
        };
        let relayed = self.contacts.iter().filter(|(id, _)| ping.report.late.contains(id)).filter_map(relay).collect();
        if let Some(contact) = self.contacts.get_mut(&from) {
            contact.note_ping(ping.report, now);
        }
        Ping { relayed, is_padded: ping.is_padded, ..self.ping(from) }
    }

    /// Takes the response to a ping.
    pub fn take_response(&mut self, from: i32, response: Ping, sent: Instant, now: Instant) {
        for Relayed { broker, age, report } in response.relayed {
            if let (Some(contact), Some(answered)) = (self.contacts.get_mut(&broker), now.checked_sub(age)) {
                contact.note_witness(from, report, answered);
                // A broker that the witness has missed too was away, so its link has not caused the late pings.
                if response.report.missed.contains(&broker) {
                    contact.quality = Quality::default();
                }
            }
        }
        if let Some(contact) = self.contacts.get_mut(&from) {
            contact.note_answer(now);
            contact.quality.note_response(now - sent, self.lease);
            contact.note_report(response.report, now);
        }
    }

    /// Takes note of any other response, because pings are late on a crowded link.
    pub fn note_answer(&mut self, from: i32, at: Instant) {
        if let Some(contact) = self.contacts.get_mut(&from) {
            contact.note_answer(at);
        }
    }

    /// Takes note of what the port of a silent broker has done.
    pub fn note_silence(&mut self, id: i32, silence: Silence) {
        if let Some(contact) = self.contacts.get_mut(&id) {
            contact.port = Some(silence);
        }
    }

    /// Draws the conclusions.
    pub fn judge(&mut self) -> View {
        let load = self.pause_of_majority() * 3;
        let times = Times { now: self.now, lease: self.lease, patience: self.lease + load };
        let poor = self.contacts.iter().filter(|(_, contact)| contact.quality.is_poor());
        let bypasses: BTreeMap<_, _> = poor.filter_map(|(id, _)| Some((*id, self.bypass_to(*id)?))).collect();
        for (id, contact) in &mut self.contacts {
            contact.judge(self.id, self.facts.unfenced.contains(id), bypasses.get(id).copied(), times);
        }
        self.own.judge(self.id, &self.facts, &self.contacts, times);
        let others = self.reports().map(|report| (report.standing, report.disk));
        let disks = others.chain([(self.own.standing, self.facts.disk)]);
        let disk = disks.filter(|(standing, _)| standing.impairment.is_none()).map(|(_, disk)| disk).max();
        // Whole leases keep the view from changing with every ping.
        let leases = (load + disk.unwrap_or_default() * SYNCS_PER_ELECTION).div_duration_f32(self.lease) as u32;
        let peers = self.contacts.iter().map(|(id, contact)| (*id, contact.peer)).collect();
        View {
            own: self.own.standing,
            is_given_up: self.own.is_given_up,
            missed_metadata_end: self.own.missed_metadata_end,
            peers,
            slack: self.lease * leases.min(SLACK_LEASES_MAX),
        }
    }

    /// Returns a broker with good links to this one and to another. There is none if either end is merely busy.
    fn bypass_to(&self, target: i32) -> Option<i32> {
        let its_pause = self.contacts.get(&target)?.report()?.pause;
        if self.pauses.get().max(its_pause) > self.lease / BUSY_FROM_PARTS {
            return None;
        }
        let has_good_links = |contact: &Contact| {
            let is_prompt = |report: &Report| !report.late.contains(&target) && !report.late.contains(&self.id);
            !contact.is_late(self.now, self.lease) && contact.report().is_some_and(is_prompt)
        };
        self.contacts.iter().find(|(_, contact)| has_good_links(contact)).map(|(id, _)| *id)
    }

    fn reports(&self) -> impl Iterator<Item = &Report> {
        self.contacts.values().filter_map(Contact::report)
    }

    /// Returns for how long most of the brokers have been held up. The pauses of a single broker are its own fault.
    fn pause_of_majority(&self) -> Duration {
        let mut pauses: Vec<_> = self.reports().map(|report| report.pause).chain([self.pauses.get()]).collect();
        pauses.sort_unstable();
        pauses[(pauses.len() - 1) / 2]
    }
}

#[derive(Debug, Clone, Copy)]
struct Times {
    now: Instant,
    lease: Duration,
    /// How long a broker may fail to answer. This is the lease, unless most brokers are overloaded.
    patience: Duration,
}

/// Since when a condition has held without a break.
#[derive(Debug, Clone, Copy, Default)]
struct Since(Option<Instant>);

impl Since {
    /// Returns for how long the condition has held, if it does.
    fn note(&mut self, holds: bool, now: Instant) -> Option<Duration> {
        self.0 = holds.then(|| self.0.unwrap_or(now));
        self.0.map(|since| now - since)
    }
}

#[cfg(test)]
mod tests;
