//! Chooses the way of each message, and brings its outcome back. Only a released message is tried again.

use std::{sync::Arc, time::Duration};

use futures_util::{
    FutureExt,
    future::{BoxFuture, join_all, ready},
};
use tidemark_server_gateway::Reservation;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout_at},
};

use super::{
    Frame, Router,
    frame::{MESSAGE_BYTES_MAX, Terms},
    nodes::gone,
    table::{ABOVE, BELOW, Role, SITE, Table, UP, service_of},
};
use crate::{
    address::{BROADCAST, REPLY},
    fault::{NOT_ALLOWED, Outcome, Result, TOO_LARGE},
    message::{Message, Restored},
    outlet::{Delivery, Outlet, Ticket, instant_of},
};

/// After this time without an outcome, the result is unknown.
const OUTCOME_WITHIN: Duration = Duration::from_secs(60);
/// How long a message waits for a receiver to appear, and for a receiver's credit.
const RECEIVER_WITHIN: Duration = Duration::from_secs(5);
pub(super) const CREDIT_WITHIN: Duration = Duration::from_secs(30);
/// A message that has other ways does not wait for receivers that have taken nothing for this long.
const STUCK_AFTER: Duration = Duration::from_secs(1);
const SWEEP_EVERY: Duration = Duration::from_millis(250);
/// The most unsettled messages on a stream.
pub(super) const UNSETTLED_MAX: usize = 4096;
/// The messages and the bytes that one address may have of them, so that it holds up no other.
const LOAD_MAX: (usize, usize) = (512, 1 << 20);
const HOPS_MAX: u8 = 32;

/// Where a message has come from.
#[derive(Debug, Clone, Copy)]
pub(super) struct Arrival {
    /// The neighbour, or 0 for a client.
    pub from: u64,
    pub is_from_peer: bool,
    pub terms: Terms,
}

const FROM_CLIENT: Arrival = Arrival {
    from: 0,
    is_from_peer: false,
    terms: Terms { reach: SITE | BELOW | ABOVE, hops: 0, has_choice: false, left_ms: i64::MAX },
};

/// A message on its way. Its result is unknown if this is dropped.
pub(super) struct Transit {
    address: Arc<str>,
    message: Restored,
    arrival: Arrival,
    since: Instant,
    expires: Instant,
    tried: Vec<Way>,
    done: oneshot::Sender<Outcome>,
}

#[derive(Clone)]
enum Way {
    Outlet(Arc<Outlet>),
    Neighbour(u64),
}

impl PartialEq for Way {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Outlet(one), Self::Outlet(other)) => Arc::ptr_eq(one, other),
            (Self::Neighbour(one), Self::Neighbour(other)) => one == other,
            _ => false,
        }
    }
}

/// The lowest is preferred.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_busy: bool,
    direction: u32,
    unsettled: usize,
}

impl Table {
    fn ways(&self, Transit { address, message, arrival, tried, .. }: &Transit) -> Vec<(Rank, Way)> {
        let name = address.rsplit_once('/').filter(|_| address.starts_with(REPLY)).map_or(&**address, |(name, _)| name);
        let mut ways = Vec::new();
        for outlet in
            self.names.get(name).iter().filter(|_| arrival.terms.reach & SITE != 0).flat_map(|entry| &entry.outlets)
        {
            if outlet.filter.takes(&message.bytes, message.origin) {
                let inbox = outlet.inbox.lock();
                ways.push((
                    Rank { is_busy: inbox.room() == 0, direction: 0, unsettled: inbox.unsettled + inbox.len() },
                    Way::Outlet(outlet.clone()),
                ));
            }
        }
        let upwards =
            service_of(address).filter(|_| !self.listeners.is_empty()).map(|service| format!("{UP}{service}"));
        for (name, entry) in
            [Some(name), upwards.as_deref()].into_iter().filter_map(|name| self.names.get_key_value(name?))
        {
            let earlier = ways.len();
            for (&id, &told) in
                entry.remote.iter().filter(|(id, _)| **id != arrival.from && arrival.terms.hops < HOPS_MAX)
            {
                let neighbour = &self.neighbours[&id];
                let (reach, (unsettled, bytes)) = (
                    neighbour.leads(name, told) & arrival.terms.reach,
                    neighbour.loads.get(address).copied().unwrap_or_default(),
                );
                let is_known =
                    name.starts_with(UP) && ways[..earlier].iter().any(|(_, way)| *way == Way::Neighbour(id));
                if reach != 0 && !is_known && !(arrival.is_from_peer && matches!(neighbour.role, Role::Peer(_))) {
                    let is_busy =
                        unsettled >= LOAD_MAX.0 || bytes >= LOAD_MAX.1 || neighbour.unsettled.len() >= UNSETTLED_MAX;
                    ways.push((Rank { is_busy, direction: reach.trailing_zeros(), unsettled }, Way::Neighbour(id)));
                }
            }
        }
        ways.retain(|(_, way)| !tried.contains(way));
        ways
    }
}

impl Router {
    /// Sends a client's message now. The result has its outcome.
    pub(crate) fn send(
        self: &Arc<Self>,
        address: &Arc<str>,
        bytes: &[u8],
        origin: u64,
    ) -> Result<BoxFuture<'static, Outcome>> {
        self.pass_on(address, bytes, origin, FROM_CLIENT)
    }

    /// Sends a message of a committed transaction. One of this broker's nodes takes it even if it is full.
    pub(crate) fn send_committed(
        self: &Arc<Self>,
        address: &Arc<str>,
        message: &Restored,
    ) -> BoxFuture<'static, Outcome> {
        match self.node(address) {
            Ok(Some(node)) => ready(node.keep(message, self.environment.now_ms())).boxed(),
            _ => self.start(address, message, FROM_CLIENT),
        }
    }

    /// Checks a message, and reserves its memory.
    pub(crate) fn admit(&self, address: &str, bytes: &[u8], origin: u64) -> Result<Restored> {
        TOO_LARGE.unless(bytes.len() <= MESSAGE_BYTES_MAX, "a message that is not stored can have up to 1 MiB")?;
        let (parsed, now_ms) = (Message::parse(bytes)?, self.environment.now_ms());
        let (expires_ms, due_ms) = (parsed.expires_ms(now_ms), parsed.due_ms(now_ms)?);
        NOT_ALLOWED
            .unless(due_ms.is_none() || address.starts_with(REPLY), "a message that is not stored cannot be delayed")?;
        Ok(Restored { bytes: Reservation::default().hold(&self.budget, bytes.to_vec())?, origin, expires_ms, due_ms })
    }

    pub(super) fn pass_on(
        self: &Arc<Self>,
        address: &Arc<str>,
        bytes: &[u8],
        origin: u64,
        arrival: Arrival,
    ) -> Result<BoxFuture<'static, Outcome>> {
        Ok(self.start(address, &self.admit(address, bytes, origin)?, arrival))
    }

    fn start(
        self: &Arc<Self>,
        address: &Arc<str>,
        message: &Restored,
        arrival: Arrival,
    ) -> BoxFuture<'static, Outcome> {
        let (now_ms, since) = (self.environment.now_ms(), Instant::now());
        let by_message = message.expires_ms.filter(|_| arrival.from == 0).map(|ms| instant_of(ms, now_ms));
        let expires = by_message.unwrap_or_else(|| instant_of(arrival.terms.left_ms, 0)).min(since + CREDIT_WITHIN);
        let begin = || {
            let (done, outcome) = oneshot::channel();
            let outcome = timeout_at(since + OUTCOME_WITHIN, outcome)
                .map(|outcome| outcome.ok().and_then(|sent| sent.ok()).unwrap_or(Outcome::Failed));
            (
                Transit {
                    address: address.clone(),
                    message: message.clone(),
                    arrival,
                    since,
                    expires,
                    tried: Vec::new(),
                    done,
                },
                outcome,
            )
        };
        let (table, (transit, outcome)) = (&mut *self.table.lock(), begin());
        if !address.starts_with(BROADCAST) {
            match table.waiting.get_mut(address) {
                Some(earlier) => earlier.push_back(transit),
                None => self.dispatch_or_wait(table, transit),
            }
            self.resume(table, address);
            return outcome.boxed();
        }
        let copies = table.ways(&transit).into_iter().map(|(_, way)| {
            let (copy, outcome) = begin();
            self.take_way(table, way, copy, false);
            outcome
        });
        join_all(copies.collect::<Vec<_>>()).map(of_broadcast).boxed()
    }

    fn dispatch_or_wait(self: &Arc<Self>, table: &mut Table, transit: Transit) {
        if let Some((transit, _)) = self.dispatch(table, transit) {
            table.waiting.entry(transit.address.clone()).or_default().push_front(transit);
            self.has_waiting.notify_one();
        }
    }

    /// Returns a message that must wait, and whether it has any way.
    fn dispatch(self: &Arc<Self>, table: &mut Table, transit: Transit) -> Option<(Transit, bool)> {
        if self.is_own(&transit.address) {
            let outcome = match table.nodes.get(&transit.address) {
                Some(node) => node.take(&transit.message, transit.expires, self.environment.now_ms()),
                None => Some(Outcome::Rejected(gone())),
            };
            let Some(outcome) = outcome else { return Some((transit, true)) };
            let _ = transit.done.send(outcome);
            return None;
        }
        let (mut ways, now) = (table.ways(&transit), Instant::now());
        // A busy receiver nearby is better than one at another site, which may not even exist.
        let nearest = ways.iter().map(|(rank, _)| rank.direction).min();
        ways.retain(|(rank, _)| Some(rank.direction) == nearest);
        let (entry, count, has_choice) =
            (table.names.get(&transit.address), ways.len(), transit.arrival.terms.has_choice);
        let is_stuck = entry.is_some_and(|entry| entry.moved_at.unwrap_or(transit.since) + STUCK_AFTER <= now);
        ways.rotate_left(entry.map_or(0, |entry| entry.turn) % count.max(1));
        let may_appear = transit.tried.is_empty()
            && !transit.arrival.is_from_peer
            && !has_choice
            && now < transit.since + RECEIVER_WITHIN;
        match ways.into_iter().min_by_key(|(rank, _)| *rank) {
            // The stream by which it came has ended, and its sender was told.
            _ if transit.arrival.from != 0 && transit.done.is_closed() => {}
            _ if now >= transit.expires => drop(transit.done.send(Outcome::Released)),
            Some((Rank { is_busy: false, .. }, way)) => self.take_way(table, way, transit, has_choice || count > 1),
            Some(_) if !(has_choice && is_stuck) => return Some((transit, true)),
            None if may_appear && transit.arrival.terms.reach != 0 => return Some((transit, false)),
            _ => drop(transit.done.send(Outcome::Released)),
        }
        None
    }

    fn take_way(self: &Arc<Self>, table: &mut Table, way: Way, mut transit: Transit, has_choice: bool) {
        let (bytes, expires, now, terms) =
            (transit.message.bytes.clone(), transit.expires, Instant::now(), transit.arrival.terms);
        if let Some(entry) = table.names.get_mut(&transit.address) {
            (entry.turn, entry.moved_at) = (entry.turn.wrapping_add(1), Some(now));
        }
        transit.tried.push(way.clone());
        match way {
            Way::Outlet(outlet) => {
                let router = self.clone();
                let report = move |outcome| router.finish(&mut router.table.lock(), transit, outcome);
                outlet.push(Delivery::new(bytes, Ticket::Reported(Box::new(report)), Some(expires)));
            }
            Way::Neighbour(id) => {
                let Some(neighbour) = table.neighbours.get_mut(&id).filter(|one| one.unsettled.len() < UNSETTLED_MAX)
                else {
                    return;
                };
                let load = neighbour.loads.entry(transit.address.clone()).or_default();
                (*load, table.last_id) = ((load.0 + 1, load.1 + bytes.len()), table.last_id + 1);
                let _ = neighbour.frames.send(Frame::Message {
                    id: table.last_id,
                    address: transit.address.to_string(),
                    stamp_ms: (now - neighbour.opened).as_millis() as i64,
                    terms: Terms {
                        hops: terms.hops + 1,
                        has_choice,
                        left_ms: (expires - now).as_millis() as i64,
                        ..terms
                    },
                    bytes,
                });
                neighbour.unsettled.insert(table.last_id, transit);
            }
        }
    }

    fn finish(self: &Arc<Self>, table: &mut Table, transit: Transit, outcome: Outcome) {
        let address = transit.address.clone();
        match outcome {
            Outcome::Released if !address.starts_with(BROADCAST) => self.dispatch_or_wait(table, transit),
            Outcome::Released if transit.expires <= Instant::now() => drop(transit.done.send(Outcome::Failed)),
            outcome => drop(transit.done.send(outcome)),
        }
        self.resume(table, &address);
    }

    /// Takes the outcome of a message from a neighbour.
    pub(super) fn settled(self: &Arc<Self>, table: &mut Table, neighbour: u64, id: u64, outcome: Outcome) {
        let Some(neighbour) = table.neighbours.get_mut(&neighbour) else { return };
        let Some(transit) = neighbour.unsettled.remove(&id) else { return };
        if let Some((count @ 2.., bytes)) = neighbour.loads.remove(&transit.address) {
            neighbour.loads.insert(transit.address.clone(), (count - 1, bytes - transit.message.bytes.len()));
        }
        self.finish(table, transit, outcome);
    }

    /// Says that a receiver has more credit.
    pub(crate) fn wake(self: &Arc<Self>, address: &str) {
        self.resume(&mut self.table.lock(), address);
    }

    /// Sends the messages that wait for an address, in their order, up to the first that must go on waiting.
    pub(super) fn resume(self: &Arc<Self>, table: &mut Table, address: &str) {
        self.retry(table, address, 1);
    }

    /// Looks past some messages that must go on waiting, because selectors and rules give the later ones other ways.
    fn retry(self: &Arc<Self>, table: &mut Table, address: &str, stuck_max: usize) {
        let Some((address, mut waiting)) = table.waiting.remove_entry(address) else { return };
        let mut stuck = Vec::new();
        while stuck.len() < stuck_max
            && let Some(transit) = waiting.pop_front()
        {
            stuck.extend(self.dispatch(table, transit));
            // A receiver can get credit at any moment, and no later message may take that.
            if let Some((_, true)) = stuck.last() {
                break;
            }
        }
        stuck.into_iter().rev().for_each(|(transit, _)| waiting.push_front(transit));
        table.waiting.extend((!waiting.is_empty()).then_some((address, waiting)));
    }

    /// Ends the waits that are over. It never returns, and has no timer while nothing waits.
    pub(super) async fn sweep(self: &Arc<Self>) {
        loop {
            if self.table.lock().waiting.is_empty() {
                self.has_waiting.notified().await;
            }
            sleep(SWEEP_EVERY).await;
            let table = &mut *self.table.lock();
            Vec::from_iter(table.waiting.keys().cloned())
                .iter()
                .for_each(|address| self.retry(table, address, usize::MAX));
        }
    }
}

/// A broadcast is accepted only if no receiver has rejected it, failed at it, or lacked the credit for it.
fn of_broadcast(outcomes: Vec<Outcome>) -> Outcome {
    let weight = |outcome: &Outcome| {
        [Outcome::Released, Outcome::Accepted, Outcome::Failed].iter().position(|own| own == outcome).unwrap_or(3)
    };
    outcomes.into_iter().max_by_key(weight).unwrap_or(Outcome::Released)
}
