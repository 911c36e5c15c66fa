//! Tests consumer groups on the real binary with librdkafka, Tidemark's client, raw requests and the command line.

mod cli;
mod consumer;
mod copier;
mod copying;
mod failover;
mod members;
mod offsets;
mod own;
mod protocols;
mod raw;
mod reading;
mod refusals;
mod sessions;
mod setup;
mod transactions;

use setup::{broker_with, create, options};
