//! Dynamic nodes, which JMS calls temporary queues and topics. They hold their messages in memory.

use std::sync::{Arc, Weak};

use tidemark_server_gateway::Flags;
use tidemark_system::Mutex;

use super::{
    Router,
    table::{Entry, name_of_secret},
};
use crate::{
    address::REPLY,
    fault::{Fault, LIMIT, NOT_FOUND, Outcome, Result},
    message::{Filter, Restored},
    outlet::Outlet,
};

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

impl Node {
    pub(super) fn take(&self, message: &Restored, now_ms: i64) -> Outcome {
        let subscribers = self.subscribers.as_ref().map(|all| all.lock().iter().filter_map(Weak::upgrade).collect());
        let mut outlets: Vec<_> = subscribers.unwrap_or_else(|| vec![self.store.clone()]);
        outlets.retain(|outlet| !outlet.inbox.lock().is_closed && outlet.filter.takes(&message.bytes, message.origin));
        if outlets.iter().any(|outlet| outlet.is_full_for(message.due_ms)) {
            return Outcome::Rejected(
                LIMIT.because("2 MiB of messages wait in the temporary queue or topic, which is its limit"),
            );
        }
        outlets.iter().for_each(|outlet| outlet.keep(message, now_ms));
        Outcome::Accepted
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
        let node = Node { store: Outlet::new(flags, Filter::default()), subscribers: is_topic.then(Mutex::default) };
        table.nodes.insert(address.clone(), node.into());
        OwnNode { router: self.clone(), address }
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
