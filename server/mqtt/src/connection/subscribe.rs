//! Handles SUBSCRIBE and UNSUBSCRIBE.

use std::future::poll_fn;

use tidemark_client::admin::OffsetSpec;
use tidemark_system::memory;

use super::Connection;
use crate::{
    delivery::Subscription,
    name,
    packet::Options,
    refusal::{Reason, Result},
    table::Urgency,
};

/// A session is written as a whole, and each of its messages is compared with all its filters.
const SUBSCRIPTIONS_MAX: usize = 5000;
const FILTERS_BYTES_MAX: usize = 512 << 10;
/// Each shared subscription is a group with tasks of its own.
const SHARED_MAX: usize = 100;

impl Connection<'_> {
    pub(super) async fn subscribe(&mut self, packet_id: u16, id: u32, filters: Vec<(String, Options)>) -> Result {
        let results = self.add_subscriptions(id, filters).await?;
        self.socket.out.subscribed(packet_id, &results);
        self.send_messages();
        Ok(())
    }

    /// Returns the granted QoS of each filter.
    pub(super) async fn add_subscriptions(
        &mut self,
        id: u32,
        filters: Vec<(String, Options)>,
    ) -> Result<Vec<Result<u8>>> {
        poll_fn(|context| self.poll_commits(context)).await?;
        let (broker, mut added, mut results) = (self.broker, Vec::<Subscription>::new(), Vec::new());
        let (limits, mut of_system) = (self.subscriber.identity.limits(), Vec::new());
        for (mut filter, options) in filters {
            limits.renaming.inward_filter(&mut filter);
            let options =
                if self.is_bridge { options.of_bridge(&filter) } else { options }.with_qos_up_to(limits.highest_qos());
            // After a failure, a message of a shared subscription goes to another member, which QoS 2 does not allow.
            let options = options.with_qos_up_to(if name::shared_filter(&filter).is_some() { 1 } else { 2 });
            let since_ms = broker.services.cluster.now_ms();
            let wanted = Subscription {
                filter,
                options,
                id,
                since_ms,
                starts: Vec::new(),
                retained_cursor: None,
                retained_repeats: 0,
            };
            let mut admitted = self.admit(&wanted, &added);
            if admitted.is_ok() && wanted.is_shared() {
                admitted = Box::pin(self.open_group(&wanted)).await;
            }
            if admitted.is_ok() && name::is_of_system(&wanted.filter) {
                of_system.push(options.wants_retained(true).then(|| wanted.filter.clone()));
            }
            match &admitted {
                Ok(()) => self.replace_or_add(wanted, &mut added),
                // Few clients subscribe again after a refusal, but they do after a reconnect.
                Err(refusal) if refusal.reason == Reason::Unavailable => return Err(refusal.clone()),
                Err(refusal) => broker.services.warn(format_args!(
                    "{} cannot subscribe to {:.200}: {refusal}",
                    self.subscriber.identity, wanted.filter
                )),
            }
            results.push(admitted.map(|()| options.qos()));
        }
        let mut concerned = added.clone();
        concerned.extend(
            self.subscriber.outbox.lock().subscriptions.iter().filter(|one| one.retained_cursor.is_some()).cloned(),
        );
        broker.retained.await_admitted().await;
        let ends = broker.hub.ends(&self.subscriber.identity, &concerned).await?;
        let starts = broker.hub.subscribe(&self.subscriber, added, &ends);
        let shared: Vec<_> =
            self.subscriber.outbox.lock().subscriptions.iter().filter(|one| one.is_shared()).cloned().collect();
        shared.iter().for_each(|one| broker.shared.join(&self.subscriber, one, self.outbound.window));
        broker.retained.include(&starts).await?;
        self.subscriber.skip_absent_retained(&broker.retained);
        // The stored sessions also show whether a shared subscription still has a member.
        if self.is_persistent() || !shared.is_empty() {
            self.must_save = true;
            self.claim.demand(Urgency::Patient);
        }
        of_system.iter().for_each(|filter| broker.sys.subscribe(&self.subscriber, filter.as_deref()));
        self.outbound.may_have_more = true;
        Ok(results)
    }

    /// A topic may have appeared while all members were away. Its messages are theirs, so the group must not begin at its end.
    fn open_group(&self, wanted: &Subscription) -> impl Future<Output = Result> + Send {
        let (broker, subscriber) = (self.broker, &self.subscriber);
        async move {
            broker.settle_live().await;
            broker.sessions.table.refresh().await?;
            let since_ms = broker.sessions.subscribed_since(subscriber.identity.scope(), &wanted.filter);
            broker.shared.open(subscriber, wanted, since_ms.map_or(OffsetSpec::Latest, OffsetSpec::Timestamp)).await
        }
    }

    fn admit(&self, wanted: &Subscription, added: &[Subscription]) -> Result {
        let (identity, filter) = (&self.subscriber.identity, &wanted.filter);
        name::check_filter_size(filter)?;
        identity.authorize_filter(name::shared_filter(filter).unwrap_or(filter), wanted.is_shared())?;
        if wanted.is_shared() && !identity.may_join(filter) {
            return Err(
                Reason::NotAuthorized.with(format!("{} needs Read on the group {filter}", identity.actor.principal))
            );
        }
        let outbox = self.subscriber.outbox.lock();
        if outbox.subscriptions.iter().any(|one| one.filter == *filter) {
            return Ok(());
        } else if self.is_persistent() || wanted.is_shared() {
            self.broker.sessions.check_space(identity)?;
        }
        Reason::QuotaExceeded.unless(!memory::is_exhausted(), "the broker has no memory for further subscriptions")?;
        let all = || outbox.subscriptions.iter().chain(added).chain([wanted]);
        let fits =
            all().count() <= SUBSCRIPTIONS_MAX && all().map(|one| one.filter.len()).sum::<usize>() <= FILTERS_BYTES_MAX;
        let fits = fits && (!wanted.is_shared() || all().filter(|one| one.is_shared()).count() <= SHARED_MAX);
        Reason::QuotaExceeded
            .unless(fits, "a session can have 5,000 subscriptions of 512 KiB together, and 100 shared ones")
    }

    /// A subscription that exists keeps its start, so that no message is lost in between.
    fn replace_or_add(&self, wanted: Subscription, added: &mut Vec<Subscription>) {
        let cursor = |is_new| (wanted.options.wants_retained(is_new) && !wanted.is_shared()).then(String::new);
        let mut outbox = self.subscriber.outbox.lock();
        match outbox.subscriptions.iter_mut().chain(&mut *added).find(|one| one.filter == wanted.filter) {
            Some(known) => {
                (known.options, known.id) = (wanted.options, wanted.id);
                if known.retained_cursor.is_none() {
                    known.retained_cursor = cursor(false);
                } else if cursor(false).is_some() {
                    known.retained_repeats = known.retained_repeats.saturating_add(1);
                }
            }
            None => added.push(Subscription { retained_cursor: cursor(true), ..wanted }),
        }
    }

    pub(super) async fn unsubscribe(&mut self, packet_id: u16, mut filters: Vec<String>) -> Result {
        filters.iter_mut().for_each(|filter| self.subscriber.identity.limits().renaming.inward_filter(filter));
        poll_fn(|context| self.poll_commits(context)).await?;
        for filter in &filters {
            self.broker.shared.leave(&self.subscriber, filter).await;
        }
        let removed = self.broker.hub.unsubscribe(&self.subscriber, Some(&filters));
        if removed.iter().any(|one| self.is_persistent() || one.is_shared()) {
            self.claim.demand(Urgency::Patient);
            self.save().await?;
            self.broker.delete_unused_groups(self.subscriber.identity.scope(), &removed).await?;
        }
        let existed: Vec<_> = filters.iter().map(|filter| removed.iter().any(|one| one.filter == *filter)).collect();
        self.socket.out.unsubscribed(packet_id, &existed);
        Ok(())
    }
}
