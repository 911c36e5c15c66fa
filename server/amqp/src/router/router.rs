//! The router of one broker, and the names that its own clients have.

use std::{sync::Arc, time::Duration};

use tidemark_client::Environment;
use tidemark_server_gateway::{LocalBroker, MemoryBudget, digest};
use tidemark_system::Mutex;
use tidemark_system::memory::{self, Pool};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep},
};

use super::table::{Role, Table};
use crate::outlet::Outlet;

/// Unstored messages up to this size are bounded by their senders' credit alone.
const SMALL_BYTES: usize = 4 << 10;
/// A client that moves to this broker can be here before the news that it has left the other.
const HANDOVER_MAX: Duration = Duration::from_millis(500);

/// Carries unstored messages. It is idle until this broker or a neighbour has a port for AMQP or STOMP.
pub struct Router {
    pub(super) broker: Arc<dyn LocalBroker>,
    pub(super) environment: Environment,
    pub(super) table: Mutex<Table>,
    pub(super) budget: MemoryBudget,
    pub(super) is_active: watch::Sender<bool>,
    /// Says that a message has begun to wait.
    pub(super) has_waiting: Notify,
    /// The beginning of the addresses of this broker's dynamic nodes.
    pub(super) own_replies: std::sync::OnceLock<String>,
}

/// A name that this broker has until this is dropped.
pub(crate) struct Registration {
    router: Arc<Router>,
    name: Arc<str>,
    outlet: Option<Arc<Outlet>>,
}

fn held(key: &str) -> Arc<str> {
    format!("held/{:x}", digest(&[key.as_bytes()])).into()
}

impl Router {
    /// Creates a router without neighbours. [`Self::run`] finds those of its site.
    pub fn new(broker: Arc<dyn LocalBroker>, environment: Environment) -> Arc<Self> {
        let (budget, (table, is_active, has_waiting, own_replies)) =
            (MemoryBudget::new(memory::share(Pool::Messages)).exempting(SMALL_BYTES), Default::default());
        Arc::new(Self { broker, environment, table, budget, is_active, has_waiting, own_replies })
    }

    pub(crate) fn activate(&self) {
        self.is_active.send_if_modified(|is_active| !std::mem::replace(is_active, true));
    }

    /// Resolves when the router wants its streams.
    pub async fn until_active(&self) {
        let (mut is_active, mut changes) = (self.is_active.subscribe(), self.broker.changes());
        drop(is_active.wait_for(|is_active| *is_active).await);
        while !self.broker.has_messaging() && changes.changed().await.is_ok() {}
    }

    fn enter(self: &Arc<Self>, table: &mut Table, name: Arc<str>, outlet: Option<Arc<Outlet>>) -> Registration {
        let entry = table.names.entry(name.clone()).or_default();
        entry.registrations += 1;
        entry.outlets.extend(outlet.clone());
        table.announce(&name);
        self.resume(table, &name);
        Registration { router: self.clone(), name, outlet }
    }

    /// Adds a receiver.
    pub(crate) fn register(self: &Arc<Self>, address: Arc<str>, outlet: Arc<Outlet>) -> Registration {
        self.enter(&mut self.table.lock(), address, Some(outlet))
    }

    /// Shows the brokers of the site that something is in use.
    pub(crate) fn hold(self: &Arc<Self>, key: &str) -> Registration {
        self.enter(&mut self.table.lock(), held(key), None)
    }

    /// Like [`Self::hold`], unless it is in use already. Two brokers that ask at the same moment can both succeed.
    pub(crate) async fn hold_alone(self: &Arc<Self>, key: &str) -> Option<Registration> {
        let (name, began) = (held(key), Instant::now());
        while began.elapsed() < HANDOVER_MAX {
            if let Some(mut table) = Some(self.table.lock()).filter(|table| !table.names.contains_key(&name)) {
                return Some(self.enter(&mut table, name, None));
            }
            sleep(HANDOVER_MAX / 25).await;
        }
        None
    }

    /// Whether something is in use, or a broker that could use it cannot be asked.
    pub(crate) fn may_be_held(&self, key: &str) -> bool {
        let table = self.table.lock();
        let is_linked = |peer| table.listeners.iter().any(|id| table.neighbours[id].role == Role::Peer(peer));
        table.names.contains_key(&held(key)) || !self.broker.peers().into_iter().all(is_linked)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut table = self.router.table.lock();
        if let Some(entry) = table.names.get_mut(&self.name) {
            entry.registrations -= 1;
            entry.outlets.retain(|other| !self.outlet.as_ref().is_some_and(|own| Arc::ptr_eq(own, other)));
        }
        table.announce(&self.name);
    }
}
