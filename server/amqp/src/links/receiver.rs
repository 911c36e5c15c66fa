//! A client's receiver: its credit, its next message, and its end.

use std::{sync::Arc, task::Context, time::Duration};

use futures_util::{
    FutureExt,
    future::{BoxFuture, join_all},
};
use tidemark_client::{Traffic, wire::queue_admin::ADDRESS_NAME};
use tidemark_server_gateway::{Ending, Permission};
use tokio::time::Instant;

use super::{Client, Unsettled, queues::QueueWorker, source::Source, subscriptions::Subscription};
use crate::{
    address::BROADCAST,
    fault::{Outcome, Result},
    message::{Filter, Message},
    outlet::{Content, Delivery, Outlet, Ticket},
    router::Registration,
};

/// A receiver without credit holds up the senders of a broadcast for this long.
const STUCK_AFTER: Duration = Duration::from_secs(5);

pub(crate) struct Receiver {
    pub(super) client: Arc<Client>,
    pub(super) outlet: Arc<Outlet>,
    pub(super) source: Source,
    pub(super) subscription: Option<Box<Subscription>>,
    /// Keeps the address from being deleted as unused.
    pub(super) address_use: Option<Registration>,
    /// The client needs Read on these.
    pub(super) topic: Option<Box<str>>,
    pub(super) group: Option<Box<str>>,
}

impl Receiver {
    pub(super) fn new(client: Arc<Client>, filter: Filter) -> Self {
        Self {
            outlet: Outlet::new(
                client.flags.clone(),
                filter,
                client.services.cluster.broker.tenant_of(client.access.actor.user()),
            ),
            client,
            source: Source::Outlet,
            subscription: None,
            address_use: None,
            topic: None,
            group: None,
        }
    }

    pub fn check_permissions(&self) -> Result {
        if let Source::Many(gathering) = &self.source {
            gathering.check_permissions()?;
        }
        self.check_own_permissions()
    }

    fn check_own_permissions(&self) -> Result {
        let needed = [self.topic.as_deref().map(Permission::Read), self.group.as_deref().map(Permission::ReadGroup)];
        needed.into_iter().flatten().try_for_each(|permission| self.client.authorize(permission))
    }

    /// Returns the address of a message, if a wildcard has matched it.
    pub fn matched_address(&self, message: &Message<'_>) -> Option<String> {
        let Source::Many(gathering) = &self.source else { return None };
        let (topic, ..) = message.place().filter(|_| gathering.has_wildcards())?;
        if self.outlet.filter.mqtt.is_some() {
            return self.client.services.config.rules.address_of_mqtt(message.mqtt_name()?);
        }
        Some(self.client.services.cluster.broker.topic_setting(topic, ADDRESS_NAME).unwrap_or_else(|| topic.to_owned()))
    }

    pub fn credit(&self) -> u32 {
        self.outlet.inbox.lock().credit
    }

    /// Whether a message waits that [`Self::next`] has held back.
    pub fn has_more(&self) -> bool {
        let inbox = self.outlet.inbox.lock();
        inbox.len() > 0 && !inbox.keeps_too_much()
    }

    pub fn set_credit(&mut self, credit: u32) {
        let before = std::mem::replace(&mut self.outlet.inbox.lock().credit, credit);
        if credit > before {
            self.wake_source();
        }
    }

    fn wake_source(&self) {
        self.source.wake(&self.outlet, &self.client.services.router);
    }

    /// Returns the outlet in which the messages wait.
    fn home(&self) -> &Arc<Outlet> {
        if let Source::Node { store: Some(store), .. } = &self.source { store } else { &self.outlet }
    }

    fn has_shared_home(&self) -> bool {
        matches!(self.source, Source::Node { store: Some(_), .. })
    }

    /// Ends a delivery that was never sent.
    fn withdraw(&self, delivery: Delivery, ending: Ending) {
        match delivery.ticket {
            Ticket::Leased(lease, is_suspect) => {
                self.outlet.inbox.lock().has_suspect &= !is_suspect;
                lease.end(ending);
            }
            Ticket::Reported(report) if ending == Ending::Failed => report(Outcome::Failed),
            Ticket::Reported(report) => report(Outcome::Released),
            Ticket::Kept => self.wake_source(),
        }
    }

    fn withdraw_all(&self, ending: Ending) {
        std::iter::from_fn(|| self.outlet.inbox.lock().remove(0)).for_each(|delivery| self.withdraw(delivery, ending));
    }

    fn return_leased(&self) {
        let is_leased = |one: &Delivery| matches!(one.ticket, Ticket::Leased(..));
        let take = || {
            let mut inbox = self.outlet.inbox.lock();
            inbox.position(is_leased).and_then(|place| inbox.remove(place))
        };
        std::iter::from_fn(take).for_each(|delivery| self.withdraw(delivery, Ending::Returned));
    }

    /// Drops what has expired, and returns when to call this again. After an error, the link must be closed.
    pub fn tick(&mut self, context: &Context<'_>, now: Instant) -> Result<Option<Instant>> {
        if let Source::Commands(commands) = &mut self.source {
            commands.fill(&self.outlet, context);
        }
        std::iter::from_fn(|| self.home().inbox.lock().tick(now))
            .for_each(|expired| self.withdraw(expired, Ending::Expired));
        let (has_credit, has_more, mut due) = (self.credit() > 0, self.has_more(), None);
        match &mut self.source {
            Source::Queue(_) if !has_credit => self.withdraw_all(Ending::Returned),
            Source::Many(_) if !has_credit => self.return_leased(),
            Source::Routed { stuck_at, .. } if has_credit => *stuck_at = None,
            Source::Routed { stuck_at, address, .. } if has_more && address.starts_with(BROADCAST) => {
                due = Some(*stuck_at.get_or_insert(now + STUCK_AFTER)).filter(|due| now < *due);
                if due.is_none() {
                    self.withdraw_all(Ending::Failed);
                }
            }
            _ => {}
        }
        let mut inbox = self.home().inbox.lock();
        // The messages of a temporary queue would stay in memory for the next receiver.
        let recheck = inbox.watch_kept(now, !self.has_shared_home())?;
        inbox.failure.as_deref().cloned().map_or(Ok([inbox.due(), due, recheck].into_iter().flatten().min()), Err)
    }

    /// Takes the next message if the credit and the quota allow it. After an error, the link must be closed.
    pub fn next(&self, now: Instant) -> Result<Option<Unsettled>> {
        let (access, is_shared) = (&self.client.access, self.has_shared_home());
        if self.credit() == 0 || access.paused_until(Traffic::Fetch).is_some() {
            return Ok(None);
        }
        let mut inbox = self.home().inbox.lock();
        let is_wanted = |one: &Delivery| {
            one.expires.is_none_or(|end| now < end) && (!is_shared || self.outlet.filter.takes(&one.bytes, 0))
        };
        let Some(place) = inbox.position(is_wanted).filter(|_| !inbox.keeps_too_much()) else {
            return Ok(None);
        };
        self.check_own_permissions()?;
        if let Some((number, place)) = inbox.begin_reload(place) {
            self.client.services.reload(self.outlet.clone(), number, place);
        }
        if inbox.is_loading(place) {
            return Ok(None);
        }
        let (was_low, Some(mut delivery)) = (inbox.is_low(), inbox.remove(place)) else { return Ok(None) };
        let (bytes, mut unsent) = (delivery.bytes.len(), None);
        if inbox.should_shed(&delivery)
            && let Ok(place) = Message::parse(&delivery.bytes).map(|message| message.without_content())
        {
            unsent = Some(std::mem::replace(&mut delivery.bytes, place.into()));
            delivery.content = Content::Absent;
        }
        inbox.full_since = None;
        inbox.unsettled += 1;
        inbox.kept_bytes += if let Ticket::Kept = delivery.ticket { delivery.size() } else { 0 };
        let has_become_low = !was_low && inbox.is_low();
        // The source must not see the credit without the message that uses it.
        if is_shared {
            self.outlet.inbox.lock().credit -= 1
        } else {
            inbox.credit -= 1
        }
        drop(inbox);
        if has_become_low {
            self.wake_source();
        }
        access.charge(Traffic::Fetch, bytes);
        (self.client.services.delivered)(1);
        let worker = if let Ticket::Leased(lease, _) = &delivery.ticket { self.source.worker_of(lease) } else { None };
        Ok(Some(Unsettled { delivery, unsent, home: self.home().clone(), worker, returns: !self.source.browses() }))
    }

    /// Looks for messages for a drain. The result is false if more may follow those that wait then.
    pub fn search(&self) -> BoxFuture<'static, bool> {
        let is_held_back = self.home().inbox.lock().keeps_too_much();
        if is_held_back { async { true }.boxed() } else { self.source.search(&self.outlet) }
    }

    /// Takes no further message, and gives back those that were not sent. Returns the source and its workers.
    fn stop(&mut self) -> (Source, Vec<Arc<QueueWorker>>) {
        let source = std::mem::replace(&mut self.source, Source::Outlet);
        let workers = source.leave(&self.outlet);
        let source = if let Source::Commands(_) = source { source } else { Source::Outlet };
        self.outlet.inbox.lock().is_closed = true;
        self.withdraw_all(Ending::Returned);
        (source, workers)
    }

    /// Ends the receiver now. The result resolves when its acknowledgements are committed, and can be dropped. The attempts
    /// at unsettled messages count if the connection `is_lost`.
    pub fn close(
        mut self,
        unsettled: impl IntoIterator<Item = Unsettled>,
        is_lost: bool,
        deletes: bool,
    ) -> BoxFuture<'static, Result> {
        let ((source, workers), subscription, client) = (self.stop(), self.subscription.take(), self.client.clone());
        unsettled.into_iter().for_each(|one| one.abandon(&client, is_lost));
        if matches!(source, Source::Outlet) && workers.is_empty() && subscription.is_none() {
            return async { Ok(()) }.boxed();
        }
        self.client.detached(async move {
            join_all(Vec::from_iter(workers.iter().map(|worker| worker.orders.flush()))).await;
            if let Source::Commands(commands) = source {
                commands.end().await?;
            }
            if let Some(subscription) = subscription {
                subscription.close(&client.services, deletes).await
            } else {
                Ok(())
            }
        })
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.stop();
    }
}
