//! Decides which queues of an address get a message. By default all do, as in a log. `tidemark.amqp.routing=artemis` gives
//! each address one kind, and each message to one of its queues.

use std::sync::atomic::Ordering::Relaxed;

use tidemark_client::admin::OffsetSpec;
use tidemark_server_gateway::Permission;
use tokio::time::timeout;

use super::{Client, Services, destinations::ARRIVAL_MAX, stored_queues::QueueUse};
use crate::{
    address::{Address, Naming, Stored},
    fault::{ILLEGAL, NOT_FOUND, Result},
};

impl Services {
    /// Returns whether the client uses an address as a topic, if that is known.
    pub(super) fn check_kind(&self, stored: &Stored) -> Result<Option<bool>> {
        let known = self.options.routes_as_artemis.then(|| self.is_stored_as_topic(&stored.topic)).flatten();
        match (stored.is_topic, known) {
            (Some(asked), Some(known)) if asked != known && stored.group.is_none() => Err(ILLEGAL.because(format!(
                "{:.100} is a {}; with tidemark.amqp.routing=artemis, a queue and a topic need different names",
                stored.name,
                if known { "topic" } else { "queue" }
            ))),
            (asked, known) => Ok(asked.or(known)),
        }
    }

    /// Makes an address a queue unless its sender or its first client has named a kind, or MQTT shares it.
    pub fn assume_queue(&self, address: &mut Address) {
        if let Address::Stored(stored) = address
            && !matches!(stored.naming, Naming::Mqtt { .. })
        {
            stored.is_topic = stored.is_topic.or_else(|| self.is_stored_as_topic(&stored.topic)).or(Some(false));
        }
    }

    /// Returns where a new queue begins, or `None` for the group's setting.
    pub(super) fn start_of_queue(&self, stored: &Stored) -> Option<OffsetSpec> {
        let has_others = || self.cluster.broker.queues_of(&stored.topic).iter().any(|group| group != stored.queue());
        (self.options.routes_as_artemis && (stored.group.is_some() || has_others())).then_some(OffsetSpec::Latest)
    }

    /// Returns the one queue that gets a message, or `None` if all do.
    pub(super) fn choose_queue(&self, stored: &Stored) -> Option<String> {
        if !self.options.routes_as_artemis || stored.group.is_some() {
            return stored.group.clone().filter(|_| self.options.routes_as_artemis);
        } else if self.is_stored_as_topic(&stored.topic) != Some(false) {
            return None;
        }
        let mut queues = self.cluster.broker.queues_of(&stored.topic);
        (queues.len() > 1).then(|| queues.swap_remove(self.next_turn(&stored.topic) % queues.len()))
    }

    /// Addresses that share a counter only make each other's turns less even.
    fn next_turn(&self, topic: &str) -> usize {
        let place = topic.bytes().fold(0_usize, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into()));
        self.turns[place % self.turns.len()].fetch_add(1, Relaxed)
    }
}

impl Client {
    /// Stores the queue to which a sender's messages go, so that they wait there for the first receiver.
    pub(super) async fn store_for_sender(&self, stored: &Stored) -> Result {
        let (services, topic, group) = (&self.services, &stored.topic, stored.queue());
        let is_topic = services.check_kind(stored)?;
        if is_topic == Some(true) && stored.group.is_none() || services.is_stored(group, topic, true) {
            return Ok(());
        }
        let is_artemis = services.options.routes_as_artemis;
        let is_wanted = match stored.group {
            // A sender must not take the names of other users' groups.
            Some(_) => self.access.may(Permission::ReadGroup(group)),
            None if matches!(stored.naming, Naming::Mqtt { .. }) => {
                is_topic.is_some() && self.access.may(Permission::ReadGroup(group))
            }
            None if is_artemis && !services.cluster.broker.queues_of(topic).is_empty() => false,
            None => is_topic.or_else(|| services.is_stored_as_topic(topic)) == Some(false),
        };
        let from = services.start_of_queue(stored);
        match (is_wanted, from) {
            (false, _) => NOT_FOUND.unless(
                !is_artemis || stored.group.is_none(),
                "the address has no such queue, and creating it needs Read on its group",
            ),
            // The queue would begin after the message.
            (true, Some(_)) => Box::pin(services.store_queue(QueueUse::of(stored, group, from, true))).await,
            // The message is safe in the log, and a later one tries again.
            (true, None) if services.is_storing(group) => Ok(()),
            (true, None) => {
                let storing = Box::pin(services.store_queue(QueueUse::of(stored, group, from, true)));
                let _ = timeout(ARRIVAL_MAX, storing).await;
                Ok(())
            }
        }
    }
}
