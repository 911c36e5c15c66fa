//! What one caller may do, and how long its quotas make it pause.

use std::sync::Arc;

use tidemark_client::{
    Traffic,
    wire::own_topics::{is_protected, is_reserved},
};
use tidemark_system::Mutex;
use tokio::time::Instant;

use crate::{Actor, LocalCluster, Permission};

/// The cluster as one caller may use it. Every check uses the ACLs and quotas of that moment.
pub struct Access {
    pub(crate) cluster: Arc<LocalCluster>,
    /// The caller.
    pub actor: Actor,
    /// The name by which a quota can address the caller's program.
    pub client_id: String,
    grant: Option<Box<Grant>>,
    /// The ends of the pauses for writing and for reading.
    pauses: Mutex<[Option<Instant>; 2]>,
}

struct Grant {
    topic: String,
    payer: Actor,
}

impl Access {
    /// Returns the access of a user, for whom the ACLs decide. It includes none of the broker's own topics.
    pub fn new(cluster: Arc<LocalCluster>, actor: Actor, client_id: String) -> Self {
        Self { cluster, actor, client_id, grant: None, pauses: Mutex::default() }
    }

    /// Replaces the ACLs by the right to read and write one topic, as the registry of devices grants it. The quotas of
    /// `payer` apply. The protocol must keep the groups of such callers apart by their names.
    #[must_use]
    pub fn confined_to(self, topic: String, payer: Actor) -> Self {
        Self { grant: Some(Box::new(Grant { topic, payer })), ..self }
    }

    /// Returns the topic of [`Self::confined_to`].
    pub fn confinement(&self) -> Option<&str> {
        self.grant.as_ref().map(|grant| &*grant.topic)
    }

    /// Returns `None` if the ACLs decide.
    fn verdict(&self, permission: Permission<'_>) -> Option<bool> {
        match (self.confinement(), permission) {
            (Some(own), Permission::Read(topic) | Permission::Write(topic)) => Some(own == topic),
            (Some(_), other) => Some(matches!(other, Permission::ReadGroup(_))),
            (None, Permission::Read(topic) | Permission::Write(topic)) => {
                (is_reserved(topic) || is_protected(topic)).then_some(false)
            }
            (None, _) => None,
        }
    }

    /// Checks a permission.
    pub fn may(&self, permission: Permission<'_>) -> bool {
        self.verdict(permission).unwrap_or_else(|| self.cluster.broker.may(&self.actor, permission))
    }

    /// Checks a permission, and writes a denial by the ACLs to the audit log.
    pub fn authorize(&self, permission: Permission<'_>) -> bool {
        self.verdict(permission).unwrap_or_else(|| self.cluster.broker.authorize(&self.actor, permission))
    }

    /// Counts bytes against a quota. Appends and reads do that themselves, so this is for what a protocol refuses.
    pub fn charge(&self, traffic: Traffic, bytes: usize) {
        let payer = self.grant.as_ref().map_or(&self.actor, |grant| &grant.payer);
        let pause = self.cluster.broker.charge(payer, &self.client_id, traffic, bytes);
        if !pause.is_zero() {
            self.pauses.lock()[usize::from(traffic != Traffic::Produce)] = Some(Instant::now() + pause);
        }
    }

    /// Returns the time before which the caller can append or read nothing more, because it has exceeded a quota.
    pub fn paused_until(&self, traffic: Traffic) -> Option<Instant> {
        self.pauses.lock()[usize::from(traffic != Traffic::Produce)].filter(|end| *end > Instant::now())
    }
}
