//! The ledger test of the whole product. Writers use every way in and note what was answered with success, readers use
//! every way out in the core, and meanwhile brokers, links, clocks and the topic misbehave in a seeded order.
//!
//! A new protocol joins with a row in `writers::WAYS_IN` or `readers::WAYS_OUT`. `LEDGER_ROUNDS` says how often each
//! condition occurs (default: once), and `LEDGER_SEED` sets their order.

mod amqp;
mod book;
mod devices;
mod machines;
mod queue;
mod readers;
mod request;
mod site;
mod trial;
mod writers;
