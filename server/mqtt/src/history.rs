//! Tells a broker whose disk is nearly full which records are MQTT's, and which of them sessions wait for.

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock, Weak},
};

use tidemark_client::wire::mqtt::DEFAULT_TOPIC;
use tidemark_devices::Tenant;
use tidemark_record::Record;

use crate::{
    broker::Broker,
    delivery::{Index, Snapshot, Source, Subscription},
    former_rules::PartitionId,
    identity::{BRIDGE, tenant_of},
    message, name, rules,
    session::Session,
    table::Urgency,
};

/// The view that the rest of the program has of MQTT's history. Clones share it.
#[doc(hidden)]
#[derive(Clone, Default)]
pub struct SharedHistory(Arc<OnceLock<Weak<Broker>>>);

/// What one subscription has yet to get.
struct Wish {
    offset: i64,
    wants_qos0: bool,
}

/// The records of one partition that sessions wait for.
#[doc(hidden)]
pub struct Awaited {
    wishes: Index<Wish>,
    /// The messages that were sent and are not acknowledged.
    in_flight: BTreeSet<i64>,
    /// The table may lack the retained messages from here on.
    unretained: i64,
    /// Whether the records of Kafka's and HTTP's clients count as messages, too.
    is_only_for_mqtt: bool,
}

impl SharedHistory {
    pub(crate) fn attach(&self, broker: &Arc<Broker>) {
        self.0.get_or_init(|| Arc::downgrade(broker));
    }

    fn broker(&self) -> Option<Arc<Broker>> {
        self.0.get()?.upgrade()
    }

    /// Whether MQTT's clients can publish to a topic. Until MQTT has started, that is assumed of every topic.
    pub fn has_messages_in(&self, topic: &str) -> bool {
        let is_target =
            |broker: Arc<Broker>| broker.services.rules().patterns().any(|one| rules::includes(&one, topic));
        topic.starts_with(&Tenant::mqtt_topic("")) || self.broker().is_none_or(is_target)
    }

    /// Asks all sessions. `groups` has the names and the offsets of the groups and queues that read the partition.
    ///
    /// # Errors
    /// The sessions are not known at the moment.
    pub async fn awaited(
        &self,
        topic: &str,
        partition: PartitionId,
        groups: &[(&str, i64)],
    ) -> Result<Awaited, String> {
        let broker = self.broker().ok_or("MQTT has not started")?;
        for table in [&broker.sessions.table, &broker.retained.table] {
            table.refresh().await.map_err(|error| format!("the state of MQTT cannot be read: {error}"))?;
        }
        // The log then needs to keep fewer retained messages.
        drop(broker.retained.table.save(Urgency::Patient).await);
        let mut awaited = Awaited {
            wishes: Index::default(),
            in_flight: BTreeSet::new(),
            unretained: broker.retained.first_unstored_offset(partition).unwrap_or(i64::MAX),
            is_only_for_mqtt: topic == DEFAULT_TOPIC,
        };
        let mut connected = BTreeSet::new();
        for presence in broker.clients.all() {
            let (Snapshot { subscriptions, positions, .. }, identity) =
                (broker.hub.snapshot(&presence.subscriber), &presence.subscriber.identity);
            if let Some((_, position)) = positions.iter().find(|(own, _)| *own == partition) {
                awaited.add(&subscriptions, position.offset, identity.limits().queues_qos0);
            }
            connected.insert((identity.actor.principal.to_string(), identity.client_id.clone()));
        }
        let rules = broker.services.rules();
        broker.sessions.for_each(|principal, client_id, row| {
            let Some(Session { subscriptions, positions, flights, .. }) = Session::decode(row) else { return };
            awaited.in_flight.extend(flights.iter().filter_map(|flight| match &flight.source {
                Some(Source::Log { topic: own, partition: index, offset, .. })
                    if (&**own, *index) == (topic, partition.1) =>
                {
                    Some(*offset)
                }
                _ => None,
            }));
            // A session reads a partition from its beginning if that has appeared in its absence.
            let leads_here = |one: &Subscription| match tenant_of(principal) {
                Some(tenant) => Tenant::mqtt_topic(tenant) == topic,
                None => rules.targets(&one.filter).iter().any(|target| rules::includes(&target.topic, topic)),
            };
            let stored = positions.iter().find(|(own, _)| *own == partition).map(|(_, position)| position.offset);
            if let Some(offset) = stored.or_else(|| subscriptions.iter().any(leads_here).then_some(0))
                && !connected.contains(&(principal.to_owned(), client_id.to_owned()))
            {
                awaited.add(&subscriptions, offset, principal == BRIDGE);
            }
        });
        for (group, offset) in groups {
            let filter = group.find("$share/").and_then(|start| name::shared_filter(&group[start..]));
            filter
                .inspect(|filter| awaited.wishes.insert(filter, Arc::new(Wish { offset: *offset, wants_qos0: false })));
        }
        Ok(awaited)
    }
}

impl Awaited {
    fn add(&mut self, subscriptions: &[Subscription], offset: i64, wants_qos0: bool) {
        for one in subscriptions.iter().filter(|one| !one.is_shared() && (wants_qos0 || one.options.qos() > 0)) {
            self.wishes.insert(&one.filter, Arc::new(Wish { offset, wants_qos0 }));
        }
    }

    /// Returns the offset below which nothing is awaited.
    pub fn first_offset(&self) -> i64 {
        let wished = self.wishes.subscribers().map(|wish| wish.offset);
        wished.chain(self.in_flight.first().copied()).fold(self.unretained, i64::min)
    }

    /// Returns the MQTT topic of a record, and whether a session waits for it. Returns `None` if it must stay, because
    /// it is no message, or may be the only stored copy of a retained one.
    pub fn judge<'a>(&self, record: &Record<'a>, offset: i64) -> Option<(&'a [u8], bool)> {
        let seen = message::glance_at(record);
        let is_only_copy = seen.is_retained && offset >= self.unretained;
        let name = seen.name.filter(|_| (seen.is_of_client || self.is_only_for_mqtt) && !is_only_copy)?;
        let is_wished = |name: &str| {
            let mut wishes = self.wishes.matching(name).into_iter().flatten();
            wishes.any(|wish| wish.offset <= offset && (wish.wants_qos0 || !seen.is_qos0))
        };
        Some((name, self.in_flight.contains(&offset) || str::from_utf8(name).is_ok_and(is_wished)))
    }
}
