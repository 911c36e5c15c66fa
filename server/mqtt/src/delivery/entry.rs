//! A message on its way to subscribers.

use std::sync::Arc;

use tidemark_server_gateway::{Guarded, GuardedRecord, Lease, Reservation};

use crate::{
    message::{self, Message},
    rules::{Rules, Target},
    services::Services,
};

/// A message that all its subscribers share.
pub(crate) struct Entry {
    /// Its own payload is empty.
    pub message: Message,
    pub payload: Guarded,
    pub target: Target,
    pub(super) memory: Reservation,
}

impl Entry {
    pub fn of_retained(rules: &Rules, message: Message) -> Option<Self> {
        Some(Self::of_message(rules.target(&message.content.name).ok()?, message))
    }

    pub fn of_message(target: Target, mut message: Message) -> Self {
        let payload = Guarded::new(&target.topic, std::mem::take(&mut message.content.payload));
        Self { target, message, payload, memory: Reservation::default() }
    }

    /// The approximate memory that the entry takes.
    pub fn size(&self) -> usize {
        self.message.size() + self.payload.size()
    }

    pub fn wire_size(&self) -> usize {
        self.message.wire_size() + self.payload.size()
    }

    /// The rules must map the record's name to its topic, or must have done so when it was written. Otherwise the writers
    /// of one topic could publish under the names of another.
    pub fn of_record(services: &Services, own_rules: Option<&Rules>, guarded: &GuardedRecord<'_>) -> Option<Self> {
        Self::with_payload(services, own_rules, guarded, guarded.shared_value(&services.payloads, false).ok()?)
    }

    /// Like [`Self::of_record`], for a caller that has the record's value.
    pub(super) fn with_payload(
        services: &Services,
        own_rules: Option<&Rules>,
        guarded: &GuardedRecord<'_>,
        payload: Guarded,
    ) -> Option<Self> {
        let &GuardedRecord { topic, partition: index, ref record, .. } = guarded;
        let name = message::name_of(record)?;
        let place = || Some(((services.cluster.broker.topic(topic)?.id, index), record.offset, record.timestamp_ms));
        // The rules of a tenant's devices never change.
        let target = match own_rules {
            None => services.former_rules.target(&services.current_rules.read(), name, topic, place),
            Some(rules) => rules.target(name).ok().filter(|target| target.topic == topic),
        };
        let target =
            target.unwrap_or_else(|| Target { topic: topic.to_owned(), is_confined: true, ..Target::default() });
        Some(Self { message: Message::of_record(name, record), payload, target, memory: Reservation::default() })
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
    /// The partition and the offset, unless the message is retained or leased. One that is ahead of the log has -1.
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
