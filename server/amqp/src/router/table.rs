//! Who has which name, and what each neighbour is told about that.
//!
//! ```text
//! direct/NAME, broadcast/NAME   a receiver; it is told to the site's brokers, and to the parent if a rule allows that
//! reply/DIGEST                  a broker with dynamic nodes; it is told as reply/SECRET, so no other site can claim it
//! held/DIGEST                   a client id or a subscription that is in use; it stays within the site
//! up/SERVICE, down/SERVICE      from a parent: this site may send to the names of a service, or may offer them
//! ```
//!
//! A parent tells no receivers. A site sends upwards what it cannot deliver itself.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use tidemark_client::wire::edge::ServiceRights;
use tidemark_server_gateway::digest;
use tokio::{sync::mpsc, time::Instant};

use super::{Frame, Node, dispatch::Transit};
use crate::{
    address::{REPLY, routed_name},
    outlet::Outlet,
};

/// The directions, in the order in which they are preferred.
pub(super) const SITE: u8 = 1;
pub(super) const BELOW: u8 = 2;
pub(super) const ABOVE: u8 = 4;
pub(super) const UP: &str = "up/";
pub(super) const DOWN: &str = "down/";
/// The most names that a broker takes from one other site, and from all.
const NAMES_MAX: (usize, usize) = (10_000, 500_000);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Role {
    Peer(i32),
    Parent,
    /// An edge, with its rights by the name of each service.
    Child(BTreeMap<String, ServiceRights>),
}

pub(super) struct Neighbour {
    pub role: Role,
    pub opened: Instant,
    pub frames: mpsc::UnboundedSender<Frame>,
    pub told: BTreeMap<String, u8>,
    pub names: usize,
    pub unsettled: BTreeMap<u64, Transit>,
    /// The number and the size of these messages for each address.
    pub loads: BTreeMap<Arc<str>, (usize, usize)>,
}

#[derive(Default)]
pub(super) struct Entry {
    pub outlets: Vec<Arc<Outlet>>,
    /// How many links or connections of this broker have the name.
    pub registrations: usize,
    /// The neighbours that have it, each with its directions.
    pub remote: BTreeMap<u64, u8>,
    /// The form in which a name for replies is told.
    pub secret: Option<Box<str>>,
    pub turn: usize,
    /// When a message to this name last went on.
    pub moved_at: Option<Instant>,
}

#[derive(Default)]
pub(super) struct Table {
    pub names: BTreeMap<Arc<str>, Entry>,
    pub neighbours: BTreeMap<u64, Neighbour>,
    /// The neighbours that are not children.
    pub listeners: Vec<u64>,
    pub nodes: BTreeMap<Arc<str>, Arc<Node>>,
    /// The messages that have no way now, by their address.
    pub waiting: BTreeMap<Arc<str>, VecDeque<Transit>>,
    pub last_id: u64,
}

/// Returns the service whose rule decides about an address. It is empty for a reply.
pub(super) fn service_of(address: &str) -> Option<&str> {
    if address.starts_with(REPLY) {
        Some("")
    } else {
        routed_name(address)?.split('.').next().filter(|label| !label.is_empty())
    }
}

pub(super) fn name_of_secret(secret: &str) -> String {
    format!("{REPLY}{:024x}", digest(&[secret.as_bytes()]) >> 32)
}

impl Neighbour {
    /// Returns the directions in which this neighbour leads to a name for which it has told `reach`.
    pub fn leads(&self, name: &str, reach: u8) -> u8 {
        match (&self.role, service_of(name)) {
            (Role::Peer(_), _) => reach,
            (Role::Parent, _) if name.starts_with(UP) => ABOVE,
            (Role::Child(rights), Some(service))
                if service.is_empty() || rights.get(service).is_some_and(|own| own.provides) =>
            {
                BELOW
            }
            _ => 0,
        }
    }

    /// Returns the directions in which a message from this neighbour may go on.
    pub fn may_reach(&self, address: &str, asked: u8) -> u8 {
        match (&self.role, service_of(address)) {
            (_, None) => 0,
            (Role::Peer(_), _) => asked,
            (Role::Parent, _) => SITE | BELOW,
            (Role::Child(_), Some("")) => SITE | BELOW | ABOVE,
            (Role::Child(rights), Some(service)) => match rights.get(service).filter(|own| own.consumes) {
                Some(own) if own.reaches_core => SITE | BELOW | ABOVE,
                Some(_) => BELOW,
                None => 0,
            },
        }
    }

    fn tell(&mut self, name: &str, reach: u8) {
        let before = if reach == 0 { self.told.remove(name) } else { self.told.insert(name.to_owned(), reach) };
        if before.unwrap_or(0) != reach {
            let _ = self.frames.send(Frame::Name(name.to_owned(), reach));
        }
    }
}

impl Table {
    /// Tells the neighbours what has changed for a name, and forgets one that nobody has.
    pub fn announce(&mut self, name: &str) {
        let Some(entry) = self.names.get(name) else { return };
        let (mut own, mut of_peers) = (if entry.registrations > 0 { SITE } else { 0 }, 0);
        for (neighbour, reach) in entry.remote.iter().filter_map(|(id, reach)| Some((self.neighbours.get(id)?, *reach)))
        {
            *if let Role::Peer(_) = neighbour.role { &mut of_peers } else { &mut own } |= neighbour.leads(name, reach);
        }
        let goes_up = || service_of(name).is_some_and(|service| self.names.contains_key(&*format!("{DOWN}{service}")));
        for id in &self.listeners {
            let Some(neighbour) = self.neighbours.get_mut(id) else { continue };
            let reach = if neighbour.role == Role::Parent { u8::from(own | of_peers != 0 && goes_up()) } else { own };
            neighbour.tell(entry.secret.as_deref().unwrap_or(name), reach);
        }
        if entry.registrations == 0 && entry.remote.is_empty() {
            self.names.remove(name);
        }
    }

    pub fn announce_all(&mut self, is_concerned: impl Fn(&str, &mut Entry) -> bool) {
        let names: Vec<_> =
            self.names.iter_mut().filter_map(|(name, entry)| is_concerned(name, entry).then(|| name.clone())).collect();
        names.iter().for_each(|name| self.announce(name));
    }

    /// Takes what a neighbour has told. Returns false if a limit has kept the name out.
    pub fn learn(&mut self, id: u64, told: &str, reach: u8) -> bool {
        let Some(neighbour) = self.neighbours.get_mut(&id) else { return true };
        match neighbour.role {
            Role::Peer(_) => {}
            Role::Child(_) if service_of(told).is_none() => return true,
            _ if reach != 0 && (neighbour.names >= NAMES_MAX.0 || self.names.len() >= NAMES_MAX.1) => return false,
            _ => {}
        }
        let secret = told.starts_with(REPLY).then_some(told);
        let name: Arc<str> = secret.map_or_else(|| told.into(), |secret| name_of_secret(secret).into());
        let entry = self
            .names
            .entry(name.clone())
            .or_insert_with(|| Entry { secret: secret.map(Into::into), ..Entry::default() });
        let before = if reach == 0 { entry.remote.remove(&id) } else { entry.remote.insert(id, reach) };
        neighbour.names = neighbour.names + usize::from(reach != 0) - usize::from(before.is_some());
        self.announce(&name);
        if let Some(service) = name.strip_prefix(DOWN) {
            self.announce_all(|name, _| service_of(name) == Some(service));
        }
        true
    }

    /// Applies the rules to an edge, and tells it about them. Replies need no rule.
    pub fn set_rights(&mut self, id: u64, rights: BTreeMap<String, ServiceRights>) {
        let Some(child) = self.neighbours.get_mut(&id) else { return };
        let mut names: BTreeMap<_, _> = child.told.keys().map(|name| (name.clone(), false)).collect();
        names.extend([UP, DOWN].map(|name| (name.to_owned(), true)));
        names.extend(
            rights.iter().flat_map(|(name, own)| {
                [(format!("{UP}{name}"), own.consumes), (format!("{DOWN}{name}"), own.provides)]
            }),
        );
        names.iter().for_each(|(name, is_allowed)| child.tell(name, (*is_allowed).into()));
        child.role = Role::Child(rights);
        if child.names > 0 {
            self.announce_all(|_, entry| entry.remote.contains_key(&id));
        }
    }
}
