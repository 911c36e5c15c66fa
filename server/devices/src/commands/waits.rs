//! The devices and gateways that wait for commands on this broker.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use serde_json::Value;
use tidemark_system::Mutex;
use tokio::{sync::oneshot, time::Instant};

use super::{Command, claim::Outcome};
use crate::{
    listeners::Listeners,
    registry::{AdapterType, Client, Subject, Tenant},
    schema::{items, text},
};

/// The keys of waits: for one device, of a gateway for any of its devices, and of a member of a group of gateways.
const FOR_DEVICE: &str = "d/";
const OF_GATEWAY: &str = "g/";
const OF_MEMBER: &str = "m/";

fn key(tenant: &Tenant, kind: &str, name: &str) -> String {
    tenant.key(kind, name) + "/"
}

/// Returns the keys under which a wait can serve a device. The first is the device's own.
pub(super) fn keys_for(tenant: &Tenant, device: &str, spec: &Value) -> Vec<String> {
    let named = |kind, member| items(&spec[member]).iter().map(move |name| key(tenant, kind, text(name)));
    [key(tenant, FOR_DEVICE, device)]
        .into_iter()
        .chain(named(OF_GATEWAY, "via"))
        .chain(named(OF_MEMBER, "viaGroups"))
        .collect()
}

#[derive(Default)]
pub(crate) struct Waits {
    /// The newest is last.
    by_key: Mutex<BTreeMap<String, Vec<Arc<Waiter>>>>,
    pub(super) arrivals: Listeners,
}

pub(super) struct Waiter {
    pub client: Client,
    keys: Vec<String>,
    inbox: Mutex<Inbox>,
}

#[derive(Default)]
struct Inbox {
    offers: VecDeque<Offer>,
    waker: Option<Waker>,
    /// An HTTP request takes one command, and that is being claimed.
    is_reserved: bool,
    is_closed: bool,
}

/// Receives commands until it is dropped.
pub struct Wait(Arc<Waits>, Arc<Waiter>);

/// A command that this broker has claimed. If it is dropped before [`Self::begin`], it is offered again.
pub struct Offer {
    /// The command.
    pub command: Arc<Command>,
    pub(super) begin_by: Instant,
    pub(super) confirm_within: Duration,
    pub(super) outcome: Outcome,
    pub(super) report: Option<oneshot::Sender<Outcome>>,
}

impl Offer {
    /// Must be called before the first byte is sent. Returns how long to wait for the device's confirmation, or `None`
    /// if it is too late to send the command.
    pub fn begin(&mut self) -> Option<Duration> {
        (Instant::now() < self.begin_by).then(|| {
            self.outcome = Outcome::Unconfirmed;
            self.confirm_within
        })
    }

    /// Reports that the device has refused the command, or that it is too large for the device.
    pub fn reject(mut self) {
        self.outcome = Outcome::Rejected;
    }

    /// Reports that the device has the command.
    pub fn confirm(mut self) {
        self.outcome = Outcome::Confirmed;
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        self.report.take().map(|report| report.send(self.outcome));
    }
}

impl Waits {
    /// `as_gateway` includes the devices that name the subject as their gateway.
    pub fn add(
        self: &Arc<Self>,
        client: &Client,
        Subject { tenant, device, spec }: &Subject,
        as_gateway: bool,
    ) -> Wait {
        let mut keys = vec![key(tenant, FOR_DEVICE, device)];
        if as_gateway {
            keys.push(key(tenant, OF_GATEWAY, device));
            keys.extend(items(&spec["memberOf"]).iter().map(|group| key(tenant, OF_MEMBER, text(group))));
        }
        let (waiter, mut by_key) =
            (Arc::new(Waiter { client: client.clone(), keys, inbox: Mutex::default() }), self.by_key.lock());
        // An older request would get nothing, so it need not hold its connection.
        for older in by_key
            .get(&waiter.keys[0])
            .into_iter()
            .flatten()
            .filter(|older| older.client.adapter == AdapterType::Http && older.keys == waiter.keys)
        {
            older.change(&mut |inbox| inbox.is_closed = true);
        }
        for key in &waiter.keys {
            by_key.entry(key.clone()).or_default().push(waiter.clone());
            self.arrivals.wake(key);
        }
        Wait(self.clone(), waiter)
    }

    /// Returns the free waits with a key, the newest first.
    pub(super) fn find(&self, key: &str) -> Vec<Arc<Waiter>> {
        let is_free =
            |waiter: &&Arc<Waiter>| matches!(*waiter.inbox.lock(), Inbox { is_reserved: false, is_closed: false, .. });
        self.by_key.lock().get(key).into_iter().flatten().rev().filter(is_free).cloned().collect()
    }

    /// Frees a wait that has not got its command after all.
    pub(super) fn release(&self, waiter: &Waiter) {
        waiter.inbox.lock().is_reserved = false;
        waiter.keys.iter().for_each(|key| self.arrivals.wake(key));
    }
}

impl Waiter {
    fn change(&self, change: &mut dyn FnMut(&mut Inbox)) {
        let mut inbox = self.inbox.lock();
        change(&mut inbox);
        if inbox.is_closed {
            inbox.offers.clear();
        }
        inbox.waker.take().into_iter().for_each(Waker::wake);
    }

    pub fn reserve(&self) -> bool {
        !std::mem::replace(&mut self.inbox.lock().is_reserved, self.client.adapter == AdapterType::Http)
    }

    pub fn offer(&self, offer: Offer) {
        let mut offer = Some(offer);
        self.change(&mut |inbox| inbox.offers.extend(offer.take()));
    }

    /// Takes back the offers that the connection has not picked up in time.
    pub fn withdraw_late(&self) {
        self.change(&mut |inbox| inbox.offers.retain(|offer| Instant::now() < offer.begin_by));
    }
}

impl Wait {
    /// Returns the next command, or `None` if a newer request has replaced this one.
    pub fn poll_offer(&self, context: &Context<'_>) -> Poll<Option<Offer>> {
        let mut inbox = self.1.inbox.lock();
        if inbox.offers.is_empty() && !inbox.is_closed {
            inbox.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(inbox.offers.pop_front())
    }

    /// Ends the wait, and returns whether the device has no other on this broker.
    pub fn end(self) -> bool {
        self.0.by_key.lock().get(&self.1.keys[0]).is_none_or(|all| all.len() == 1)
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.1.change(&mut |inbox| inbox.is_closed = true);
        let mut by_key = self.0.by_key.lock();
        for key in &self.1.keys {
            let Some(all) = by_key.get_mut(key) else { continue };
            all.retain(|other| !Arc::ptr_eq(other, &self.1));
            if all.is_empty() {
                by_key.remove(key);
            }
        }
    }
}
