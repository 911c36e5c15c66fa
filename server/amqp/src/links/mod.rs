//! What a client can do, whatever its protocol is: `sending`, `receiver` and `transaction`. A receiver's messages come
//! from `queues`, `feeds`, a `browser`, the router or a `device`'s commands, and `opening` chooses among them.

mod browser;
mod client;
mod device;
mod feeds;
mod opening;
mod producers;
mod queues;
mod receiver;
mod sending;
mod services;
mod subscriptions;
mod transaction;
mod unsettled;

pub(crate) use client::{Client, Login};
pub(crate) use device::Device;
pub(crate) use opening::Wish;
pub(crate) use receiver::Receiver;
pub(crate) use sending::{Prepared, Sent};
pub use services::AmqpConfig;
pub(crate) use services::{RECHECK, STOPPING, Services};
pub(crate) use subscriptions::SubscriptionName;
pub(crate) use transaction::Transaction;
pub(crate) use unsettled::Unsettled;
