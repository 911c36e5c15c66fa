//! Brings records to subscribers.
//!
//! `feed` reads each subscribed partition once, and `hub` offers each record to the outboxes that `index` finds. A
//! session whose `outbox` is full, or that returns after a pause, reads its `backlog` alone until it has caught up.
//! `shared` serves shared subscriptions from share groups, with one of the gateway's workers for each topic. `ahead` offers
//! the messages that the log does not have yet.

mod ahead;
mod backlog;
mod entry;
mod feed;
mod hub;
mod index;
mod outbox;
mod resume;
mod shared;

pub(crate) use entry::{Delivery, Entry, Source, Terms};
pub(crate) use hub::{Hub, Snapshot};
pub(crate) use index::Index;
pub(crate) use outbox::{Subscriber, Subscription};
pub(crate) use shared::SharedSubscriptions;
