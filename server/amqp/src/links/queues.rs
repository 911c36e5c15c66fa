//! The receivers of queues. Those of one queue share a worker, unless they have selectors.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use tidemark_client::{
    Traffic,
    admin::OffsetSpec,
    queue::{Attempt, Queue},
    wire::queue_admin::QueueReceiver,
};
use tidemark_server_gateway::{Consumers, Ending, GuardedRecord, Lease, LocalCluster, Orders, Worker};
use tidemark_system::Mutex;
use tokio::sync::watch;

use super::Client;
use crate::{
    fault::Result,
    message::{Filter, Restored},
    outlet::{Delivery, Outlet, Ticket, instant_of},
};

/// The workers by their group, their topic and their tenant.
pub(super) type Workers = Mutex<BTreeMap<(String, String, Option<String>), Weak<QueueWorker>>>;
/// A receiver, and what shows it to operators.
type Member = (Arc<Client>, Arc<Outlet>, Box<dyn Send + Sync>);

/// What a receiver takes from a group.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Taking {
    Queue,
    /// The filter is that of the whole group.
    Subscription,
    Dead,
}

/// A worker, which runs while a link or an unsettled message has this.
pub(super) struct QueueWorker {
    pub queue: Queue,
    pub orders: Orders,
    members: watch::Sender<Vec<Member>>,
    _reader: Option<super::services::OwnReader>,
}

struct Receivers {
    cluster: Arc<LocalCluster>,
    group: String,
    filter: Filter,
    /// What becomes of an acquired record that the filter does not take.
    unwanted: Ending,
}

impl Receivers {
    fn restore(&self, record: &GuardedRecord<'_>, attempt: Attempt) -> std::result::Result<Restored, Ending> {
        if !self.filter.is_addressed(&record.record, Some(&self.group)) {
            return Err(Ending::Skipped);
        }
        let message = Restored::of_attempt(record, attempt, self.filter.hono.is_some());
        match (self.filter.takes_record(&record.record, &message), message.has_expired(self.cluster.now_ms())) {
            (true, false) => Ok(message),
            // Expired records would pile up in a queue whose receivers all have selectors.
            (is_taken, true) if is_taken || self.unwanted == Ending::Returned => Err(Ending::Expired),
            _ => Err(self.unwanted),
        }
    }
}

#[deny(clippy::missing_trait_methods)]
impl Consumers for Receivers {
    type Member = Member;
    type Message = (Restored, i16);

    fn key((_, outlet, _): &Member) -> usize {
        Arc::as_ptr(outlet).addr()
    }

    fn wants(&self, record: &GuardedRecord<'_>, attempt: Attempt) -> bool {
        !matches!(self.restore(record, attempt), Err(Ending::Returned))
    }

    fn select(&self, record: &GuardedRecord<'_>, attempt: Attempt) -> std::result::Result<Self::Message, Ending> {
        Ok((self.restore(record, attempt)?, attempt.number))
    }

    /// The connection checks the permissions before it sends a message, and closes a link that has lost them.
    fn room(&self, (client, outlet, _): &Member, _: usize, _: &Queue) -> usize {
        if client.access.paused_until(Traffic::Fetch).is_some() { 0 } else { outlet.inbox.lock().room() }
    }

    fn deliver(&self, (_, outlet, _): &Member, (message, attempt): Self::Message, lease: Lease) {
        let is_suspect = attempt > 1 && 2 * i32::from(attempt - 1) >= self.cluster.broker.attempts_max(&self.group);
        let expires = message.expires_ms.map(|ms| instant_of(ms, self.cluster.now_ms()));
        outlet.push(Delivery::new(message.bytes, Ticket::Leased(lease, is_suspect), expires));
    }
}

impl QueueWorker {
    /// Adds a receiver.
    pub fn join(client: &Arc<Client>, queue: Queue, outlet: &Arc<Outlet>, taking: Taking) -> Result<Arc<Self>> {
        let (services, filter) = (&client.services, &outlet.filter);
        let has_filter = filter.selector.is_some() || filter.not_from.is_some();
        let is_selective = taking == Taking::Dead || (taking == Taking::Queue && has_filter);
        let listing = match taking {
            Taking::Dead => Box::new(()),
            _ => services.cluster.broker.list_receiver(QueueReceiver {
                group_id: queue.group().to_owned(),
                topic: queue.topic().to_owned(),
                client_id: client.access.client_id.clone(),
                principal: client.access.actor.principal.to_string(),
                host: client.access.actor.address.to_string(),
                selector: filter.text.to_string(),
            }),
        };
        let mut workers = services.workers.lock();
        let key = (
            queue.group().to_owned(),
            queue.topic().to_owned(),
            filter.hono.as_ref().map(|scope| scope.tenant.clone()),
        );
        let member = (client.clone(), outlet.clone(), listing);
        if let Some(known) = workers.get(&key).filter(|_| !is_selective).and_then(Weak::upgrade) {
            known.members.send_modify(|members| members.push(member));
            return Ok(known);
        }
        let (_reader, (members, followed)) =
            (is_selective.then(|| services.own_reader(outlet)).transpose()?, watch::channel(vec![member]));
        let unwanted = if is_selective { Ending::Returned } else { Ending::Skipped };
        let receivers =
            Receivers { cluster: services.cluster.clone(), group: key.0.clone(), filter: filter.clone(), unwanted };
        let from = (taking == Taking::Subscription).then(|| OffsetSpec::Timestamp(services.cluster.now_ms()));
        let worker = Worker::new(services.protocol.clone(), queue.clone(), from, receivers, followed);
        let own = Arc::new(Self { queue, orders: worker.orders(), members, _reader });
        services.cluster.spawn(Box::pin(if is_selective { worker.selective() } else { worker }.run()));
        workers.retain(|_, other| other.strong_count() > 0);
        workers.extend((!is_selective).then(|| (key, Arc::downgrade(&own))));
        Ok(own)
    }

    pub fn leave(&self, outlet: &Arc<Outlet>) {
        self.members.send_modify(|members| members.retain(|(_, other, _)| !Arc::ptr_eq(other, outlet)));
    }
}
