//! What a broker believes about its cluster at one moment. `judge` makes it.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

/// How this broker reaches another one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Route {
    /// The broker answers.
    #[default]
    Direct,
    /// The broker answers only others, so the one with this id forwards the bytes.
    Via(i32),
    /// Nobody whom this broker can ask gets an answer.
    Silent,
}

impl Route {
    /// Returns the broker that forwards the bytes, if one does.
    pub fn detour(self) -> Option<i32> {
        if let Self::Via(other) = self { Some(other) } else { None }
    }
}

/// What the port of a silent broker does with a new connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Silence {
    /// The machine refuses the connection, so the process has ended.
    Stopped,
    /// The machine accepts the connection, and the process does not read it.
    Frozen,
    /// The process reads the connection, so it rejects this broker, or full packets get lost.
    Rejecting,
    /// Nothing comes back.
    Unreachable,
    /// The broker's own pings arrive.
    OneWay,
}

/// Why a broker leaves its work to the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Impairment {
    /// It is connected to no majority.
    CutOff,
    /// Its disk hangs, or is much slower than those of a majority.
    Disk,
    /// It does not apply the metadata that a majority has.
    Metadata,
}

/// What a broker says about itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Standing {
    /// The broker leads only what no majority could lead without it.
    pub impairment: Option<Impairment>,
    /// The impairment has lasted, so the broker is not ready and sends its clients away.
    pub is_out_of_service: bool,
}

/// Another broker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Peer {
    /// The way to it.
    pub route: Route,
    /// Why it is silent, once that is known.
    pub silence: Option<Silence>,
    /// It has been silent for so long that the controller fences it.
    pub is_lost: bool,
    /// It reports that this broker is silent.
    pub misses_us: bool,
    /// Its standing, if it has reported that lately. A broker that is starting has none.
    pub standing: Option<Standing>,
    /// Since when it has been fenced or out of service. Short returns in between do not count.
    pub absent_since: Option<Instant>,
}

impl Peer {
    /// Whether calls work in both directions.
    pub fn is_connected(&self) -> bool {
        self.route != Route::Silent && !self.misses_us
    }

    /// Whether it reports an impairment.
    pub fn is_impaired(&self) -> bool {
        self.standing.is_some_and(|standing| standing.impairment.is_some())
    }

    /// Whether it reports that it has sent its clients away.
    pub fn is_out_of_service(&self) -> bool {
        self.standing.is_some_and(|standing| standing.is_out_of_service)
    }

    /// Whether it is known to be able to lead.
    pub fn is_fit(&self) -> bool {
        self.is_connected() && self.standing == Some(Standing::default())
    }

    /// Whether it is known to be unable to lead.
    pub fn is_failing(&self) -> bool {
        !self.is_connected() || self.is_impaired()
    }
}

/// The default view finds no fault and vouches for nobody. A single broker keeps it, and so does a cluster below level 3.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct View {
    /// The standing of this broker.
    pub own: Standing,
    /// This broker is out of service, or the others have just been missing it. Its clients may have gone to them.
    pub is_given_up: bool,
    /// The offset that the others' metadata had when this broker last returned. An older image may hide that it is fenced.
    pub missed_metadata_end: i64,
    /// The other registered brokers and voters.
    pub peers: BTreeMap<i32, Peer>,
    /// How much longer than usual an election may take, because the working brokers or their disks are slow.
    pub slack: Duration,
}

impl View {
    /// Whether pings feed this view.
    pub fn is_active(&self) -> bool {
        !self.peers.is_empty()
    }

    /// Returns what is known about another broker.
    pub fn peer(&self, id: i32) -> Peer {
        self.peers.get(&id).copied().unwrap_or_default()
    }

    /// Returns the ids of the other brokers that meet a condition.
    pub fn peers_that(&self, is_meant: impl Fn(&Peer) -> bool) -> impl Iterator<Item = i32> {
        self.peers.iter().filter(move |(_, peer)| is_meant(peer)).map(|(id, _)| *id)
    }
}
