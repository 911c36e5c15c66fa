//! A client's receiver: its credit, its next message, and its end.

use std::{sync::Arc, task::Context, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::Traffic;
use tidemark_server_gateway::{Ending, Permission};
use tokio::time::Instant;

use super::{
    Client, Unsettled, browser::Browser, device::Commands, feeds::Subscriber, queues::QueueWorker,
    subscriptions::Subscription,
};
use crate::{
    address::BROADCAST,
    fault::{Outcome, Result},
    message::Filter,
    outlet::{Delivery, MEMORY_PAUSE, Outlet, Ticket},
    router::Registration,
};

/// A receiver without credit holds up the senders of a broadcast for this long.
const STUCK_AFTER: Duration = Duration::from_secs(5);

pub(super) enum Source {
    /// The outlet is filled without the receiver's doing.
    Outlet,
    Queue(Arc<QueueWorker>),
    Feed(Arc<Subscriber>),
    Browser(Browser),
    Routed {
        address: Arc<str>,
        _registration: Registration,
        /// When a receiver that leaves a broadcast waiting without credit is given up, until it has some again.
        stuck_at: Option<Instant>,
    },
    /// The messages of a temporary queue, which its receivers share.
    Node(Arc<Outlet>),
    Commands(Box<Commands>),
}

pub(crate) struct Receiver {
    pub(super) client: Arc<Client>,
    pub(super) outlet: Arc<Outlet>,
    pub(super) source: Source,
    pub(super) subscription: Option<Box<Subscription>>,
    /// The client needs Read on these.
    pub(super) topic: Option<Box<str>>,
    pub(super) group: Option<Box<str>>,
}

impl Receiver {
    pub(super) fn new(client: Arc<Client>, filter: Filter) -> Self {
        Self {
            outlet: Outlet::new(client.flags.clone(), filter),
            client,
            source: Source::Outlet,
            subscription: None,
            topic: None,
            group: None,
        }
    }

    pub fn check_permissions(&self) -> Result {
        let needed = [self.topic.as_deref().map(Permission::Read), self.group.as_deref().map(Permission::ReadGroup)];
        needed.into_iter().flatten().try_for_each(|permission| self.client.authorize(permission))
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
        match &self.source {
            Source::Queue(worker) => worker.orders.wake(),
            Source::Routed { address, .. } => self.client.services.router.wake(address),
            _ => self.outlet.drained.notify_waiters(),
        }
    }

    /// Returns the outlet in which the messages wait.
    fn home(&self) -> &Arc<Outlet> {
        if let Source::Node(store) = &self.source { store } else { &self.outlet }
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
        let recheck = match self.source {
            // Its messages would stay in memory for the next receiver.
            Source::Node(_) => inbox.keeps_too_much().then(|| now + MEMORY_PAUSE),
            _ => inbox.watch_kept(now),
        };
        inbox.failure.as_deref().cloned().map_or(Ok([inbox.due(), due, recheck].into_iter().flatten().min()), Err)
    }

    /// Takes the next message if the credit and the quota allow it. After an error, the link must be closed.
    pub fn next(&self, now: Instant) -> Result<Option<Unsettled>> {
        let (access, is_shared) = (&self.client.access, matches!(self.source, Source::Node(_)));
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
        self.check_permissions()?;
        let (was_low, Some(delivery)) = (inbox.is_low(), inbox.remove(place)) else { return Ok(None) };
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
        access.charge(Traffic::Fetch, delivery.bytes.len());
        (self.client.services.delivered)(1);
        let worker = if let Source::Queue(worker) = &self.source { Some(worker.clone()) } else { None };
        Ok(Some(Unsettled {
            delivery,
            home: self.home().clone(),
            worker,
            returns: !matches!(self.source, Source::Browser(_)),
        }))
    }

    /// Looks for messages for a drain. The result is false if more may follow those that wait then.
    pub fn search(&self) -> BoxFuture<'static, bool> {
        let outlet = self.outlet.clone();
        match &self.source {
            Source::Queue(worker) => worker.orders.search().map(|()| true).boxed(),
            Source::Feed(subscriber) => subscriber.clone().search().boxed(),
            Source::Browser(browser) => browser.search(outlet).boxed(),
            _ => async { true }.boxed(),
        }
    }

    /// Takes no further message, and gives back those that were not sent.
    fn stop(&mut self) -> Source {
        let source = match std::mem::replace(&mut self.source, Source::Outlet) {
            Source::Queue(worker) => {
                worker.leave(&self.outlet);
                Source::Queue(worker)
            }
            commands @ Source::Commands(_) => commands,
            _ => Source::Outlet,
        };
        self.outlet.inbox.lock().is_closed = true;
        self.withdraw_all(Ending::Returned);
        source
    }

    /// Ends the receiver now. The result resolves when its acknowledgements are committed, and can be dropped. The attempts
    /// at unsettled messages count if the connection `is_lost`.
    pub fn close(
        mut self,
        unsettled: impl IntoIterator<Item = Unsettled>,
        is_lost: bool,
        deletes: bool,
    ) -> BoxFuture<'static, Result> {
        let (source, subscription, client) = (self.stop(), self.subscription.take(), self.client.clone());
        unsettled.into_iter().for_each(|one| one.abandon(&client, is_lost));
        if let Source::Outlet = source {
            return async { Ok(()) }.boxed();
        }
        self.client.detached(async move {
            match source {
                Source::Queue(worker) => worker.orders.flush().await,
                Source::Commands(commands) => commands.end().await?,
                _ => {}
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
