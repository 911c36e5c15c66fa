//! The clients that are connected to this broker.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use tidemark_system::Mutex;

use crate::{delivery::Subscriber, packet::Version, policy::PasswordHash, signal::USER_REMOVED};

#[derive(Clone)]
pub(crate) struct Presence {
    pub subscriber: Arc<Subscriber>,
    pub version: Version,
    pub since_ms: i64,
    pub is_persistent: bool,
    /// The line of a password file with which the client has logged in.
    pub password: Option<Arc<PasswordHash>>,
}

impl Presence {
    /// Ends the connection if the password file no longer has that line.
    pub fn check_password(&self) {
        let identity = &self.subscriber.identity;
        if let Some((used, file)) = self.password.as_ref().zip(identity.limits().passwords.as_ref())
            && file.get().0.get(identity.actor.user()).is_none_or(|now| now.text != used.text)
        {
            self.subscriber.signal.raise(USER_REMOVED);
        }
    }
}

#[derive(Default)]
pub(crate) struct Clients {
    all: Mutex<BTreeMap<usize, Presence>>,
    /// The most that there have been at once.
    pub peak: AtomicUsize,
}

impl Clients {
    pub fn add(&self, presence: Presence) {
        let mut all = self.all.lock();
        // The file may have changed since the login.
        presence.check_password();
        all.insert(Arc::as_ptr(&presence.subscriber).addr(), presence);
        self.peak.fetch_max(all.len(), Ordering::Relaxed);
    }

    pub fn remove(&self, subscriber: &Arc<Subscriber>) {
        self.all.lock().remove(&Arc::as_ptr(subscriber).addr());
    }

    pub fn all(&self) -> Vec<Presence> {
        self.all.lock().values().cloned().collect()
    }
}
