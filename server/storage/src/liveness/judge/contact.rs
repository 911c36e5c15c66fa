//! The evidence about one other broker, and the choice of the route to it.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use super::{Since, Times, quality::Quality};
use crate::liveness::{Peer, Report, Route, Silence};

/// A link carries the traffic again once its quality has been good for this many leases.
const RETURN_LEASES: u32 = 5;
/// A broker that was silent is told so for this many leases.
pub(super) const MISSED_LEASES: u32 = 3;
/// An absence continues if the broker fails again within this many leases, so that a flapping one is replaced too.
const PRESENT_LEASES: u32 = 60;

#[derive(Debug)]
pub(super) struct Contact {
    /// The last judgement.
    pub peer: Peer,
    /// What its port has last done with a new connection.
    pub port: Option<Silence>,
    pub quality: Quality,
    /// Whether it is silent, or has just been.
    pub is_missed: bool,
    audible: Since,
    present: Since,
    /// When it last answered this broker. A new contact counts as having answered.
    answered: Instant,
    /// The time since then for which this process was held up.
    excused: Duration,
    /// When it last answered each of the brokers that were asked about it.
    witnesses: BTreeMap<i32, Instant>,
    pinged: Option<Instant>,
    report: Option<(Instant, Report)>,
    pinging: Since,
    answering: Since,
    witnessed: Since,
    silent: Since,
    rejecting: Since,
    absent: Since,
    /// Whether it has become absent after it had been present.
    has_failed: bool,
}

impl Contact {
    pub fn new(now: Instant) -> Self {
        Self {
            peer: Peer::default(),
            port: None,
            quality: Quality::default(),
            is_missed: false,
            audible: Since::default(),
            present: Since::default(),
            answered: now,
            excused: Duration::ZERO,
            witnesses: BTreeMap::new(),
            pinged: None,
            report: None,
            pinging: Since::default(),
            answering: Since::default(),
            witnessed: Since::default(),
            silent: Since::default(),
            rejecting: Since::default(),
            absent: Since::default(),
            has_failed: false,
        }
    }

    /// Does not count a time in which this process has sent no pings.
    pub fn excuse(&mut self, pause: Duration, now: Instant) {
        self.excused = (self.excused + pause).min(now - self.answered);
        let reported = self.report.iter_mut().map(|(at, _)| at);
        for at in self.witnesses.values_mut().chain(reported).chain(&mut self.silent.0) {
            *at = now.min(*at + pause);
        }
    }

    pub fn note_answer(&mut self, at: Instant) {
        if at > self.answered {
            self.answered = at;
            self.excused = Duration::ZERO;
        }
    }

    pub fn note_report(&mut self, report: Report, at: Instant) {
        if self.report.as_ref().is_none_or(|(known, _)| *known <= at) {
            self.report = Some((at, report));
        }
    }

    pub fn note_ping(&mut self, report: Report, now: Instant) {
        self.pinged = Some(now);
        self.note_report(report, now);
    }

    pub fn note_witness(&mut self, witness: i32, report: Report, answered: Instant) {
        self.witnesses.insert(witness, answered);
        self.note_report(report, answered);
    }

    /// Returns its report, unless that is old.
    pub fn report(&self) -> Option<&Report> {
        self.report.as_ref().map(|(_, report)| report)
    }

    /// Returns its last answer and its report, if this broker could forward bytes to it.
    pub fn direct_report(&self) -> Option<(Instant, &Report)> {
        self.report().filter(|_| self.peer.route == Route::Direct).map(|report| (self.answered, report))
    }

    /// Whether the other brokers should be asked about it.
    pub fn is_late(&self, now: Instant, lease: Duration) -> bool {
        self.peer.route != Route::Direct || self.unanswered(now) > lease / 3 || !self.quality.is_good()
    }

    fn unanswered(&self, now: Instant) -> Duration {
        (now - self.answered).saturating_sub(self.excused)
    }

    /// `bypass` is a broker that has good links to both ends of a poor one.
    pub fn judge(&mut self, own: i32, is_unfenced: bool, bypass: Option<i32>, times: Times) {
        let Times { now, lease, patience } = times;
        self.witnesses.retain(|_, answered| now - *answered <= patience);
        let route = self.choose_route(bypass, times);
        let is_silent = route == Route::Silent;
        if is_silent {
            self.quality = Quality::default();
        }
        let is_back = self.audible.note(!is_silent, now) >= Some(lease * MISSED_LEASES);
        self.is_missed = is_silent || self.is_missed && !is_back;
        self.report.take_if(|(at, _)| now - *at > patience);
        self.port.take_if(|_| !is_silent);
        // A broker that has just started reads its port before the next ping arrives.
        let rejecting = self.rejecting.note(self.port == Some(Silence::Rejecting), now);
        let port = self.port.filter(|_| rejecting.is_none_or(|time| time >= lease));
        let is_lost = self.silent.note(is_silent, now) >= Some(patience);
        // A broker that returns sends its first ping before it answers one.
        let pings = self.pinging.note(self.pinged.is_some_and(|at| now - at <= patience), now) > Some(patience);
        let standing = self.report().map(|report| report.standing);
        let is_absent = !is_unfenced || standing.is_some_and(|standing| standing.is_out_of_service);
        // The first time for which a broker is fenced is usually its start, or that of this one.
        let has_settled = self.present.note(!is_absent, now) >= Some(lease * PRESENT_LEASES) || !self.has_failed;
        self.has_failed |= is_absent && self.peer.absent_since.is_none() && self.peer != Peer::default();
        self.absent.note(is_absent || self.absent.0.is_some() && !has_settled, now);
        self.peer = Peer {
            route,
            silence: if is_lost && pings { Some(Silence::OneWay) } else { port },
            is_lost,
            misses_us: self.report().is_some_and(|report| report.silent.contains(&own)),
            standing,
            absent_since: self.absent.0.filter(|_| is_absent),
        };
    }

    fn choose_route(&mut self, bypass: Option<i32>, Times { now, lease, patience }: Times) -> Route {
        let unanswered = self.unanswered(now);
        // More patience does not bring a silent broker back.
        let answers = unanswered <= if self.peer.route == Route::Direct { patience } else { lease };
        let is_steady = self.answering.note(answers && self.quality.is_good(), now) >= Some(lease * RETURN_LEASES);
        // A broker that freezes gives each of the others its last answer at a slightly different time.
        let later = self.witnesses.iter().filter(|(_, answered)| now - **answered + lease / 2 < unanswered);
        let witness = later.max_by_key(|(_, answered)| **answered).map(|(id, _)| *id);
        let witnessed = self.witnessed.note(witness.is_some(), now);
        match (self.peer.route, witness) {
            (Route::Via(other), _) if !is_steady && self.witnesses.contains_key(&other) => Route::Via(other),
            _ if answers => bypass.filter(|other| self.witnesses.contains_key(other)).map_or(Route::Direct, Route::Via),
            // A broker that returns is found by one of the others first.
            (Route::Silent, _) if witnessed < Some(lease) => Route::Silent,
            (Route::Direct, Some(_)) if witnessed < Some(lease / 2) => Route::Direct,
            (_, Some(other)) => Route::Via(other),
            (_, None) => Route::Silent,
        }
    }
}
