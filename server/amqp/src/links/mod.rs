//! What a client can do, whatever its protocol is: `sending`, `receiver` and `transaction`. A receiver's messages come
//! from `queues`, `feeds`, a `browser`, the router or a `device`'s commands, and `opening` chooses among them.
//! `destinations` and `stored_queues` store an address at its first use, and `unused` deletes it again.

mod browser;
mod client;
mod destinations;
mod device;
mod feeds;
mod gathering;
#[cfg(test)]
mod model;
mod opening;
mod options;
mod producers;
mod queues;
mod receiver;
mod reloading;
mod routing;
mod sending;
mod services;
mod source;
mod stored_queues;
mod subscriptions;
mod transaction;
mod unawaited;
mod unsettled;
mod unused;
mod wildcards;

pub(crate) use client::{Client, Login};
pub(crate) use device::Device;
pub(crate) use opening::Wish;
pub use options::{AmqpOptions, MqttPlaces};
pub(crate) use receiver::Receiver;
pub(crate) use sending::{Prepared, Sent};
pub use services::AmqpConfig;
pub(crate) use services::{RECHECK, STOPPING, Services};
pub(crate) use subscriptions::SubscriptionName;
pub(crate) use transaction::Transaction;
pub(crate) use unsettled::Unsettled;
