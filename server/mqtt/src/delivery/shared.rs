//! Shared subscriptions. Each is the share group whose id is the whole `$share/NAME/FILTER`, after the scope of
//! a device's tenant.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::FutureExt;
use tidemark_client::{
    admin::OffsetSpec,
    queue::{Attempt, Queue},
};
use tidemark_server_gateway::{Consumers, Ending, GuardedRecord, Lease, Worker};
use tidemark_system::Mutex;
use tokio::{sync::watch, task::JoinHandle};

use super::{Delivery, Entry, Subscriber, Subscription, Terms};
use crate::{
    identity::Identity, name, permission::Wish, refusal::Result, rules, rules::Target, services::Services, signal::WORK,
};

/// A member that has stopped reading holds no more than this.
const LEASES_MAX: usize = 32;

pub(crate) struct SharedSubscriptions {
    services: Arc<Services>,
    groups: Mutex<BTreeMap<String, Group>>,
}

/// The members on this broker. The task ends when the sender is dropped.
struct Group {
    members: watch::Sender<Vec<Member>>,
    task: JoinHandle<()>,
}

struct Member {
    subscriber: Arc<Subscriber>,
    subscription: Subscription,
    window: usize,
}

/// What a group wants from one topic.
struct Share {
    founder: Arc<Subscriber>,
    filter: String,
    /// The `{user}` levels that a member must be allowed to read.
    owners: Vec<Option<String>>,
}

#[deny(clippy::missing_trait_methods)]
impl Consumers for Share {
    type Member = Member;
    type Message = Entry;

    fn key(member: &Member) -> usize {
        Arc::as_ptr(&member.subscriber).addr()
    }

    fn select(&self, record: &GuardedRecord<'_>, _: Attempt) -> std::result::Result<Entry, Ending> {
        Entry::of_record(&self.founder.identity.services, self.founder.identity.own_rules.as_ref(), record)
            .filter(|entry| !entry.target.is_confined && name::matches(&self.filter, &entry.message.content.name))
            .ok_or(Ending::Accepted)
    }

    fn room(&self, member: &Member, leases: usize, queue: &Queue) -> usize {
        let (identity, room) = (&member.subscriber.identity, member.window.min(LEASES_MAX).saturating_sub(leases));
        let may_read =
            |owner: &Option<String>| identity.may_read(Wish::ReadAll(&self.filter), queue.topic(), owner.as_deref());
        if room > 0 && identity.may_join(queue.group()) && self.owners.iter().all(may_read) { room } else { 0 }
    }

    fn deliver(&self, member: &Member, entry: Entry, lease: Lease) {
        let terms = member.subscription.extend(Terms::default(), &entry.message, &member.subscriber.identity);
        let delivery = Delivery { entry: Arc::new(entry), terms, place: None, lease: Some(lease) };
        member.subscriber.outbox.lock().leased.push_back(delivery);
        member.subscriber.signal.raise(WORK);
    }

    fn wants(&self, _record: &GuardedRecord<'_>, _attempt: Attempt) -> bool {
        true
    }
}

/// A group that is older than a change of the rules also keeps reading its former topics.
fn targets(identity: &Identity, subscription: &Subscription) -> Vec<Target> {
    let mut former = identity.rule_changes();
    former.retain(|change| subscription.since_ms <= change.at_ms || !change.pending.is_empty());
    identity.targets(name::shared_filter(&subscription.filter).unwrap_or_default(), &former)
}

fn topics(identity: &Identity, subscription: &Subscription) -> Vec<String> {
    let targets = targets(identity, subscription);
    targets.iter().flat_map(|target| identity.services.topics(&target.topic)).map(|(topic, _)| topic).collect()
}

impl SharedSubscriptions {
    pub fn is_empty(&self) -> bool {
        self.groups.lock().is_empty()
    }

    pub fn new(services: Arc<Services>) -> Self {
        Self { services, groups: Mutex::default() }
    }

    /// Gives the group a start in the topics in which it has none.
    pub async fn open(&self, subscriber: &Subscriber, wanted: &Subscription, from: OffsetSpec) -> Result {
        let group = &[subscriber.identity.scope(), &wanted.filter].concat();
        for topic in topics(&subscriber.identity, wanted) {
            if subscriber.identity.may_read(
                Wish::ReadAll(name::shared_filter(&wanted.filter).unwrap_or_default()),
                &topic,
                None,
            ) {
                Queue::new(self.services.cluster.client.clone(), group, &topic).open(Some(from)).await?;
            }
        }
        Ok(())
    }

    /// Adds a member or changes its options. `window` is the number of messages that it may have in flight.
    pub fn join(&self, subscriber: &Arc<Subscriber>, subscription: &Subscription, window: usize) {
        let mut groups = self.groups.lock();
        let group = groups.entry([subscriber.identity.scope(), &subscription.filter].concat()).or_insert_with(|| {
            let (members, followed) = watch::channel(Vec::new());
            Group {
                members,
                task: self.services.cluster.spawn(serve(subscriber.clone(), subscription.clone(), followed).boxed()),
            }
        });
        group.members.send_modify(|members| {
            members.retain(|member| !Arc::ptr_eq(&member.subscriber, subscriber));
            members.push(Member { subscriber: subscriber.clone(), subscription: subscription.clone(), window });
        });
    }

    /// After the last member, this waits until the broker has settled its records and no longer uses the group.
    pub async fn leave(&self, subscriber: &Arc<Subscriber>, filter: &str) {
        let filter = &[subscriber.identity.scope(), filter].concat();
        let task = {
            let mut groups = self.groups.lock();
            let Some(Group { members, .. }) = groups.get(filter) else { return };
            members.send_modify(|members| members.retain(|member| !Arc::ptr_eq(&member.subscriber, subscriber)));
            let is_empty = members.borrow().is_empty();
            is_empty.then(|| groups.remove(filter)).flatten().map(|group| group.task)
        };
        if let Some(task) = task {
            let _ = task.await;
        }
    }
}

/// Runs a worker for each topic of a group.
async fn serve(founder: Arc<Subscriber>, mut first: Subscription, mut members: watch::Receiver<Vec<Member>>) {
    let (identity, services) = (&founder.identity, &founder.identity.services);
    let (mut workers, mut metadata) = (Vec::<(String, JoinHandle<()>)>::new(), services.cluster.broker.changes());
    loop {
        first.since_ms =
            members.borrow().iter().map(|member| member.subscription.since_ms).fold(first.since_ms, i64::min);
        for topic in topics(identity, &first) {
            if workers.iter().all(|(known, _)| *known != topic) {
                let targets =
                    targets(identity, &first).into_iter().filter(|target| rules::includes(&target.topic, &topic));
                let share = Share {
                    founder: founder.clone(),
                    filter: name::shared_filter(&first.filter).unwrap_or_default().to_owned(),
                    owners: targets.map(|target| target.owner).collect(),
                };
                let (group, from) = ([identity.scope(), &first.filter].concat(), OffsetSpec::Timestamp(first.since_ms));
                let queue = Queue::new(services.reading.clone(), &group, &topic);
                let worker = Worker::new(services.protocol.clone(), queue, Some(from), share, members.clone());
                workers.push((topic, services.cluster.spawn(worker.run().boxed())));
            }
        }
        tokio::select! {
            biased;
            changed = members.changed() => if changed.is_err() { break },
            Ok(()) = metadata.changed() => {}
        }
    }
    for (_, worker) in workers {
        let _ = worker.await;
    }
}
