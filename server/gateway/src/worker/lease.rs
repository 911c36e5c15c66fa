//! What a protocol tells its worker, and how the ends of leases reach the leaders.

use tidemark_client::{
    queue::{Queue, Receipt, Settled},
    wire::{
        queue::{ENTRIES_MAX, EXPIRE, RETURN},
        share::{ACCEPT, GAP, REJECT, RELEASE},
    },
};
use tokio::sync::{mpsc, oneshot};

/// What becomes of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum Ending {
    /// It is processed.
    Accepted = ACCEPT,
    /// The attempt has failed.
    Failed = RELEASE,
    /// It cannot be processed.
    Rejected = REJECT,
    /// It is available again, and the attempt does not count.
    Returned = RETURN,
    /// It has passed its own lifetime.
    Expired = EXPIRE,
    /// The group does not want it.
    Skipped = GAP,
}

type Confirmation = Option<oneshot::Sender<Settled>>;
/// A receipt, and the timestamp of its record.
pub(super) type Lock = (Receipt, i64);
pub(super) type Ended = (Ending, Lock, Confirmation);

pub(super) enum Order {
    End(u64, Option<Ending>, Confirmation),
    Search(oneshot::Sender<()>),
    Flush(oneshot::Sender<()>),
    Wake,
}

/// The way to a worker. It handles these calls and the ends of its leases in their order.
#[derive(Clone)]
pub struct Orders(pub(super) mpsc::UnboundedSender<Order>);

impl Orders {
    fn ask(&self, order: fn(oneshot::Sender<()>) -> Order) -> impl Future<Output = ()> + use<> {
        let (done, dropped) = oneshot::channel();
        let _ = self.0.send(order(done));
        async { drop(dropped.await) }
    }

    /// Says that a member has more room.
    pub fn wake(&self) {
        let _ = self.0.send(Order::Wake);
    }

    /// Resolves when every leader has been asked and has no further record, or when no member has room.
    pub fn search(&self) -> impl Future<Output = ()> + use<> {
        self.ask(Order::Search)
    }

    /// Resolves when the leaders have answered for the leases that have ended.
    pub fn flush(&self) -> impl Future<Output = ()> + use<> {
        self.ask(Order::Flush)
    }
}

/// A record that a share group has locked for one member. It returns to the group if this is dropped.
pub struct Lease {
    pub(super) number: u64,
    pub(super) orders: Option<Orders>,
    /// The lock.
    pub receipt: Receipt,
}

impl Lease {
    fn send(&mut self, ending: Option<Ending>, confirmation: Confirmation) {
        // A worker that has stopped has given its records back.
        self.orders.take().map(|orders| orders.0.send(Order::End(self.number, ending, confirmation)));
    }

    /// Whether this worker has given the lease.
    #[doc(hidden)]
    pub fn is_from(&self, worker: &Orders) -> bool {
        self.orders.as_ref().is_some_and(|own| own.0.same_channel(&worker.0))
    }

    /// Accepts the record.
    pub fn finish(self) {
        self.end(Ending::Accepted);
    }

    /// Ends the lease. If the leader cannot be told, the record is delivered again.
    pub fn end(mut self, ending: Ending) {
        self.send(Some(ending), None);
    }

    /// Ends the lease now. The result is an error if it is unknown.
    pub fn end_confirmed(mut self, ending: Ending) -> oneshot::Receiver<Settled> {
        let (confirmation, result) = oneshot::channel();
        self.send(Some(ending), Some(confirmation));
        result
    }

    /// Ends a lease whose record a transaction has accepted.
    pub fn forget(mut self) {
        self.send(None, None);
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.send(Some(Ending::Returned), None);
    }
}

/// If a request fails, the locks expire and the records are delivered again.
pub(super) async fn settle(queue: &Queue, mut ended: Vec<Ended>) {
    ended.sort_by_key(|(ending, ..)| *ending);
    for alike in ended.chunk_by_mut(|one, next| one.0 == next.0) {
        for part in alike.chunks_mut(ENTRIES_MAX) {
            let receipts: Vec<_> = part.iter().map(|(_, (receipt, _), _)| *receipt).collect();
            let results = queue.apply(&receipts, part[0].0 as i8, None).await;
            for ((.., confirmation), result) in part.iter_mut().zip(results) {
                confirmation.take().zip(result.ok()).map(|(confirmation, settled)| confirmation.send(settled));
            }
        }
    }
}
