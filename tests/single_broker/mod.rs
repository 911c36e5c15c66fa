//! Tests a single real broker with librdkafka, Tidemark's client and raw requests.

mod acks;
mod broker_settings;
mod client;
mod coordinated;
mod crash;
mod librdkafka;
mod own;
mod produce_fetch;
mod retention;
mod topic_rules;
pub mod transactions;

use crate::program::broker;
use harness::requests;
