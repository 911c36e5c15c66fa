//! A local transaction. Its messages stay in memory until the commit.

use std::{mem::take, sync::Arc};

use futures_util::{
    FutureExt,
    future::{BoxFuture, join_all},
};
use tidemark_server_gateway::{Admitted, Permission, Reservation};

use super::{Client, Prepared, Unsettled, producers::Accepted};
use crate::{
    address::REPLY,
    fault::{Fault, LIMIT, NOT_ALLOWED, NOT_FOUND, Outcome, ROLLED_BACK, Result, UNAVAILABLE},
    message::Restored,
    outlet::Ticket,
};

const MESSAGES_MAX: usize = 10_000;
const BYTES_MAX: usize = 16 << 20;
/// What a record takes in memory besides twice its message.
const OVERHEAD: usize = 512;

/// It is rolled back if it is dropped.
pub(crate) struct Transaction {
    client: Arc<Client>,
    records: Vec<Admitted>,
    /// The messages to dynamic nodes. They have their memory already, so nothing can refuse them after the commit.
    replies: Vec<(Arc<str>, Restored)>,
    consumed: Vec<(Unsettled, Outcome)>,
    bytes: usize,
    reservation: Reservation,
    /// Why it can only be rolled back. A sender may not have waited for the outcome of its message.
    failure: Option<Fault>,
}

impl Transaction {
    pub fn new(client: Arc<Client>) -> Box<Self> {
        let (records, replies, consumed, reservation) = Default::default();
        Box::new(Self { client, records, replies, consumed, reservation, bytes: 0, failure: None })
    }

    pub fn fail(&mut self, fault: Fault) {
        self.failure.get_or_insert(fault);
    }

    pub fn send(&mut self, prepared: Result<Prepared>, bytes: usize) -> Result {
        let count = self.records.len() + self.replies.len() + 1;
        let added = prepared.and_then(|prepared| {
            self.bytes += bytes;
            LIMIT.unless(
                count <= MESSAGES_MAX && self.bytes <= BYTES_MAX,
                "a transaction can send 10,000 messages and 16 MiB",
            )?;
            self.reservation.resize(&self.client.services.uncommitted, 2 * self.bytes + count * OVERHEAD)?;
            match prepared {
                Prepared::Record(record) => self.records.push(record),
                Prepared::Routed(address, bytes) if address.starts_with(REPLY) => {
                    let message = self.client.services.router.admit(&address, &bytes, self.client.origin)?;
                    self.replies.push((address, message));
                }
                _ => {
                    return Err(NOT_ALLOWED
                        .because("a message whose receiver decides its outcome cannot be part of a transaction"));
                }
            }
            Ok(())
        });
        added.inspect_err(|fault| {
            self.client.note_outcome(&Outcome::Rejected(fault.clone()), true);
            self.fail(fault.clone());
        })
    }

    pub fn consume(&mut self, message: Unsettled, outcome: Outcome) {
        self.consumed.push((message, outcome));
    }

    /// Counts an attempt for the consumed messages. The result resolves when other receivers can get them.
    pub fn roll_back(self: Box<Self>) -> BoxFuture<'static, Result> {
        let mut workers: Vec<_> = self.consumed.iter().filter_map(|(message, _)| message.worker.clone()).collect();
        workers.dedup_by(|one, other| Arc::ptr_eq(one, other));
        drop(self);
        join_all(workers.iter().map(|worker| worker.orders.flush())).map(|_| Ok(())).boxed()
    }

    /// The commit goes on if the result is dropped. An error is [`UNAVAILABLE`] if it is unknown whether it has succeeded.
    pub fn commit(mut self: Box<Self>) -> BoxFuture<'static, Result> {
        if let Some(fault) = self.failure.take() {
            return async move { Err(ROLLED_BACK.because(format!("the transaction is rolled back: {fault}"))) }.boxed();
        }
        self.client.clone().detached(async move {
            let (client, count, stored) = (self.client.clone(), self.records.len(), self.store().await);
            for (message, outcome) in take(&mut self.consumed) {
                match (&stored, outcome) {
                    (Ok(()), Outcome::Accepted) => {
                        _ = message.conclude(&client, Outcome::Accepted, |lease, _| lease.forget())
                    }
                    (Ok(()), outcome) => message.settle(&client, outcome),
                    // The message is not at fault, so the attempt does not count.
                    (Err(_), _) => message.abandon(&client, false),
                }
            }
            stored.inspect_err(|fault| client.warn("the broker has not confirmed a commit", fault))?;
            (client.services.accepted)(count as i64);
            for (address, message) in take(&mut self.replies) {
                let (outcome, own) = (client.services.router.send_committed(&address, &message), client.clone());
                client.services.cluster.spawn(outcome.map(move |outcome| own.note_reply(&address, &outcome)).boxed());
            }
            Ok(())
        })
    }

    async fn store(&mut self) -> Result {
        let (client, mut accepted, mut places) = (self.client.clone(), Accepted::new(), Vec::new());
        let rolled_back = |fault: Fault| if fault.is(UNAVAILABLE) { fault } else { ROLLED_BACK.because(fault) };
        self.records
            .iter()
            .try_for_each(|record| client.authorize(Permission::Write(record.place().0)))
            .map_err(rolled_back)?;
        for (address, message) in &self.replies {
            client.services.router.await_room(address, message).await.map_err(rolled_back)?;
        }
        for (place, (message, outcome)) in self.consumed.iter().enumerate() {
            let (Ticket::Leased(lease, _), Outcome::Accepted) = (&message.delivery.ticket, outcome) else { continue };
            let worker = message.worker.as_ref().ok_or_else(|| ROLLED_BACK.because("a message's lock has ended"))?;
            match accepted
                .iter_mut()
                .find(|(queue, _)| (queue.group(), queue.topic()) == (worker.queue.group(), worker.queue.topic()))
            {
                Some((_, receipts)) => receipts.push(lease.receipt),
                None => accepted.push((worker.queue.clone(), vec![lease.receipt])),
            }
            places.push(place);
        }
        // One write or one acknowledgement is atomic by itself.
        match (self.records.len(), &places[..]) {
            (0, []) => Ok(()),
            (0, [place]) => self.consumed.remove(*place).0.settle_confirmed(&client, Outcome::Accepted).await,
            (1, []) => client
                .start(Prepared::Record(self.records.remove(0)))
                .await
                .map_err(rolled_back)?
                .outcome
                .await
                .into_result()
                .map_err(rolled_back),
            _ => {
                Box::pin(client.services.producers.commit(&client.services.cluster, take(&mut self.records), accepted))
                    .await
            }
        }
    }
}

impl Client {
    /// Takes the outcome of a committed message to a dynamic node. One that has ended has no use for its replies.
    fn note_reply(&self, address: &str, outcome: &Outcome) {
        self.note_outcome(outcome, true);
        match outcome.clone().into_result() {
            Err(fault) if !fault.is(NOT_FOUND) && *outcome != Outcome::Released => {
                self.services.report_dropped(&self.access.actor, Some(address), &fault)
            }
            _ => {}
        }
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        self.consumed.drain(..).for_each(|(message, _)| message.settle(&self.client, Outcome::Failed));
    }
}
