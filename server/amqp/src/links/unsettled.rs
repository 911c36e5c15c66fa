//! A message that a receiver has, and what its outcome does.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::queue::Settled;
use tidemark_server_gateway::{Ending, Lease};

use super::{Client, queues::QueueWorker};
use crate::{
    fault::{Outcome, ROLLED_BACK, Result, UNAVAILABLE},
    message::Message,
    outlet::{Delivery, Outlet, Ticket, WORK},
};

/// A message that no queue keeps is delivered this often.
const ATTEMPTS_MAX: u32 = 10;

pub(crate) struct Unsettled {
    pub(super) delivery: Delivery,
    /// The message until it is sent, if the delivery does not keep it.
    pub(super) unsent: Option<Bytes>,
    /// The outlet from which it was taken.
    pub(super) home: Arc<Outlet>,
    pub(super) worker: Option<Arc<QueueWorker>>,
    /// A browser's copy does not come again.
    pub(super) returns: bool,
}

fn ending(outcome: &Outcome) -> Ending {
    match outcome {
        Outcome::Accepted => Ending::Accepted,
        Outcome::Rejected(_) => Ending::Rejected,
        Outcome::Released => Ending::Returned,
        Outcome::Failed => Ending::Failed,
    }
}

impl Unsettled {
    /// Returns the message, once.
    pub fn take_bytes(&mut self) -> Bytes {
        if let Some(bytes) = self.unsent.take() {
            bytes
        } else if let Ticket::Kept = self.delivery.ticket {
            self.delivery.bytes.clone()
        } else {
            std::mem::take(&mut self.delivery.bytes)
        }
    }

    /// Applies an outcome. For a record of a queue, `end` does that.
    pub(super) fn conclude<T>(
        self,
        client: &Client,
        outcome: Outcome,
        end: impl FnOnce(Lease, Ending) -> T,
    ) -> Option<T> {
        let (mut delivery, mut inbox) = (self.delivery, self.home.inbox.lock());
        inbox.unsettled -= 1;
        match delivery.ticket {
            Ticket::Leased(lease, is_suspect) => {
                inbox.has_suspect &= !is_suspect;
                return Some(end(lease, ending(&outcome)));
            }
            Ticket::Reported(report) => {
                drop(inbox);
                report(outcome);
                return None;
            }
            Ticket::Kept => (inbox.kept_bytes, inbox.keeps_since) = (inbox.kept_bytes - delivery.size(), None),
        }
        let is_gone = inbox.is_closed || !self.returns;
        match outcome {
            _ if is_gone => {}
            Outcome::Accepted => {}
            Outcome::Released => inbox.insert(delivery),
            _ => match Message::parse(&delivery.bytes)
                .ok()
                .filter(|message| outcome == Outcome::Failed && message.failures() < ATTEMPTS_MAX - 1)
            {
                Some(message) => {
                    delivery.bytes = message.for_delivery(message.failures() + 1, &[]).into();
                    inbox.insert(delivery);
                }
                None => (client.services.dropped)(1),
            },
        }
        if inbox.len() > 0 {
            self.home.flags.raise(WORK);
        }
        None
    }

    pub fn settle(self, client: &Client, outcome: Outcome) {
        self.conclude(client, outcome, Lease::end);
    }

    /// Like [`Self::settle`]. The result resolves with the commit.
    pub fn settle_confirmed(self, client: &Client, outcome: Outcome) -> BoxFuture<'static, Result> {
        let Some(result) = self.conclude(client, outcome, Lease::end_confirmed) else {
            return async { Ok(()) }.boxed();
        };
        result
            .map(|result| match result {
                Ok(Settled::Done(_)) => Ok(()),
                Ok(Settled::LockLost) => {
                    Err(ROLLED_BACK.because("the message's lock has ended, so it is delivered again"))
                }
                _ => Err(UNAVAILABLE.because("it is unknown whether the acknowledgement has taken effect")),
            })
            .boxed()
    }

    /// Ends a delivery whose receiver has gone. It may have processed the message, so no other gets an unstored one.
    pub(super) fn abandon(self, client: &Client, is_lost: bool) {
        let has_failed = is_lost || matches!(self.delivery.ticket, Ticket::Reported(_));
        self.settle(client, if has_failed { Outcome::Failed } else { Outcome::Released });
    }
}
