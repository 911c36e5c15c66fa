//! A message on its way to subscribers.

use std::sync::Arc;

use tidemark_client::Record;
use tidemark_server_gateway::Reservation;
use tokio::sync::mpsc;

use crate::{
    message::{self, Message},
    rules::{Rules, Target},
    services::Services,
};

/// A message that all its subscribers share.
pub(crate) struct Entry {
    pub message: Message,
    pub target: Target,
    pub(super) memory: Reservation,
}

impl Entry {
    pub fn of_retained(rules: &Rules, message: Message) -> Option<Self> {
        Some(Self { target: rules.target(&message.content.name).ok()?, message, memory: Reservation::default() })
    }

    /// The rules must map the record's name to its topic, or must have done so when it was written. Otherwise the writers
    /// of one topic could publish under the names of another.
    pub fn of_record(services: &Services, rules: &Rules, (topic, index): (&str, i32), record: &Record) -> Option<Self> {
        let name = message::name_of(record)?;
        let place = || Some(((services.cluster.broker.topic(topic)?.id, index), record.offset, record.timestamp_ms));
        // The rules of a tenant's devices never change.
        let target = match std::ptr::eq(rules, &services.config.rules) {
            true => services.former_rules.target(rules, name, topic, place),
            false => rules.target(name).ok().filter(|target| target.topic == topic),
        };
        let target =
            target.unwrap_or_else(|| Target { topic: topic.to_owned(), is_confined: true, ..Target::default() });
        Some(Self { message: Message::of_record(name, record), target, memory: Reservation::default() })
    }
}

/// How one session gets a message.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Terms {
    pub qos: u8,
    pub retain: bool,
    pub subscription_ids: Vec<u32>,
}

/// Where a message is found again if it must be repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Source {
    /// The timestamp reveals a log that has used the offset again.
    Log {
        topic: String,
        partition: i32,
        offset: i64,
        timestamp_ms: i64,
    },
    Retained(String),
}

/// A message for one session.
pub(crate) struct Delivery {
    pub entry: Arc<Entry>,
    pub terms: Terms,
    /// The partition and the offset, unless the message is retained or leased.
    pub place: Option<(i32, i64)>,
    pub lease: Option<Lease>,
}

impl Delivery {
    pub fn source(&self) -> Source {
        let Entry { message, target, .. } = &*self.entry;
        match self.place {
            Some((partition, offset)) => {
                Source::Log { topic: target.topic.clone(), partition, offset, timestamp_ms: message.published_ms }
            }
            None => Source::Retained(message.content.name.clone()),
        }
    }
}

/// A record that a share group has locked for one session. It returns to the group unless it is finished.
pub(crate) struct Lease {
    pub(super) number: u64,
    pub(super) is_finished: bool,
    pub(super) ended: mpsc::UnboundedSender<(u64, bool)>,
}

impl Lease {
    pub fn finish(mut self) {
        self.is_finished = true;
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        // A worker that has stopped has given its records back.
        let _ = self.ended.send((self.number, self.is_finished));
    }
}
