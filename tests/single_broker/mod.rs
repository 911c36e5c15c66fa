//! Tests a single real broker with librdkafka, Tidemark's client and raw requests.

mod acks;
mod broker_settings;
mod client;
mod coordinated;
mod crash;
mod librdkafka;
mod own;
mod produce_fetch;
mod requests;
mod retention;
mod setup;
mod topic_rules;
mod transactions;

use setup::broker;
