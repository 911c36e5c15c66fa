//! Tests the HTTP bridge of the real program over sockets. Requests that are rejected before they reach a broker are
//! tested in the crate `bridge-http`.

mod bulk;
mod clients;
mod clocks;
mod connections;
mod durable_streams;
mod events;
mod formats;
mod gateways;
mod kafka_rest;
mod large_reads;
mod metrics;
mod missed;
mod numbering;
mod origins;
mod preconditions;
mod produce;
mod readiness;
mod replay;
mod retries;
mod setup;
mod survive;
mod topic_replay;
mod upload_status;

use setup::{broker, plain, run, standalone, stored, with_topic};
