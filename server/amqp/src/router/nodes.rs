//! Dynamic nodes, which JMS calls temporary queues and topics. They hold their messages in memory.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use tidemark_server_gateway::Flags;
use tidemark_system::Mutex;
use tokio::time::{Instant, sleep};

use super::{
    Router,
    dispatch::CREDIT_WITHIN,
    table::{Entry, name_of_secret},
};
use crate::{
    address::REPLY,
    fault::{Fault, LIMIT, NOT_FOUND, Outcome, Result},
    message::{Filter, Restored},
    outlet::Outlet,
};

/// A full node refuses messages once its receivers have taken none for this long, so that it holds up no service.
const STUCK_AFTER: Duration = Duration::from_secs(5);
const ROOM_PAUSE: Duration = Duration::from_millis(10);

pub(crate) struct Node {
    /// The messages of a queue. It also has the flags of the one connection that may receive.
    pub store: Arc<Outlet>,
    /// The receivers of a topic.
    pub subscribers: Option<Mutex<Vec<Weak<Outlet>>>>,
}

/// A node that ends when this is dropped.
pub(crate) struct OwnNode {
    router: Arc<Router>,
    pub address: Arc<str>,
}

pub(super) fn gone() -> Fault {
    NOT_FOUND.because("the temporary queue or topic no longer exists")
}

fn full() -> Fault {
    LIMIT.because("2 MiB of messages wait in the temporary queue or topic, and its receivers do not take them")
}

impl Node {
    fn outlets_for(&self, message: &Restored) -> Vec<Arc<Outlet>> {
        let subscribers = self.subscribers.as_ref().map(|all| all.lock().iter().filter_map(Weak::upgrade).collect());
        let mut outlets: Vec<_> = subscribers.unwrap_or_else(|| vec![self.store.clone()]);
        outlets.retain(|outlet| !outlet.inbox.lock().is_closed && outlet.filter.takes(&message.bytes, message.origin));
        outlets
    }

    /// Returns false while a message must wait for room, and fails once that is hopeless.
    fn has_room(&self, message: &Restored, deadline: Instant) -> Result<bool> {
        let (mut has_room, now) = (true, Instant::now());
        for outlet in self.outlets_for(message).iter().filter(|outlet| outlet.is_full_for(message.due_ms)) {
            let since = *outlet.inbox.lock().full_since.get_or_insert(now);
            if now >= deadline.min(since + STUCK_AFTER) {
                return Err(full());
            }
            has_room = false;
        }
        Ok(has_room)
    }

    pub(super) fn keep(&self, message: &Restored, now_ms: i64) -> Outcome {
        self.outlets_for(message).iter().for_each(|outlet| outlet.keep(message, now_ms));
        Outcome::Accepted
    }

    /// Returns `None` while the message must wait.
    pub(super) fn take(&self, message: &Restored, deadline: Instant, now_ms: i64) -> Option<Outcome> {
        match self.has_room(message, deadline) {
            Ok(has_room) => has_room.then(|| self.keep(message, now_ms)),
            Err(fault) => Some(Outcome::Rejected(fault)),
        }
    }
}

impl Router {
    pub(crate) fn create_node(self: &Arc<Self>, flags: Arc<Flags>, is_topic: bool) -> OwnNode {
        let (mut table, random) = (self.table.lock(), || self.environment.random().uuid().simple());
        let own = self.own_replies.get_or_init(|| {
            let secret = format!("{REPLY}{}", random());
            let name = name_of_secret(&secret);
            table
                .names
                .insert((*name).into(), Entry { registrations: 1, secret: Some(secret.into()), ..Entry::default() });
            table.announce(&name);
            name
        });
        let address: Arc<str> = format!("{own}/{}", random()).into();
        let node =
            Node { store: Outlet::new(flags, Filter::default(), None), subscribers: is_topic.then(Mutex::default) };
        table.nodes.insert(address.clone(), node.into());
        OwnNode { router: self.clone(), address }
    }

    /// Waits until one of this broker's nodes has room for a transaction's messages.
    pub(crate) async fn await_room(&self, address: &str, message: &Restored) -> Result {
        let deadline = Instant::now() + CREDIT_WITHIN;
        while let Ok(Some(node)) = self.node(address)
            && !node.has_room(message, deadline)?
        {
            sleep(ROOM_PAUSE).await;
        }
        Ok(())
    }

    pub(super) fn is_own(&self, address: &str) -> bool {
        self.own_replies.get().is_some_and(|own| address.starts_with(own))
    }

    /// Returns `None` for an address that is not of this broker's nodes.
    pub(crate) fn node(&self, address: &str) -> Result<Option<Arc<Node>>> {
        self.is_own(address).then(|| self.table.lock().nodes.get(address).cloned().ok_or_else(gone)).transpose()
    }
}

impl Drop for OwnNode {
    fn drop(&mut self) {
        let Some(node) = self.router.table.lock().nodes.remove(&self.address) else { return };
        node.store.fail(gone());
        node.subscribers
            .iter()
            .for_each(|all| all.lock().iter().filter_map(Weak::upgrade).for_each(|outlet| outlet.fail(gone())));
    }
}
