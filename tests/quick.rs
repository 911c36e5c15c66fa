//! The part of the suites that a plain `cargo test` runs: the quick tests of most features.
//!
//! `main.rs` has all suites, also with their faults, fleets and timeouts. `cargo test --workspace --test suites` runs them.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests use the real clock, disk and network"
)]
#![allow(dead_code, unused_imports, reason = "the fixtures also serve the tests that only `main.rs` has")]

mod amqp {
    pub mod client;
    pub mod frames;
    pub mod records;
    pub mod setup;
}
mod architecture;
mod bridge {
    use setup::*;
    pub mod bulk;
    pub mod clocks;
    pub mod durable_streams;
    pub mod events;
    pub mod formats;
    pub mod gateways;
    pub mod kafka_rest;
    pub mod metrics;
    pub mod origins;
    pub mod preconditions;
    pub mod produce;
    pub mod readiness;
    pub mod replay;
    pub mod retries;
    pub mod setup;
    pub mod topic_replay;
}
mod brokers;
mod buckets {
    pub mod check;
    pub mod exports;
    pub mod keys;
    pub mod mock;
    pub mod mock_bucket;
    pub mod requests;
    pub mod tiering {
        pub mod lifecycle;
        pub mod setup;
    }
}
mod cli {
    pub mod addresses;
    pub mod consume;
    pub mod guesses;
    pub mod missed;
    pub mod produce;
    pub mod results;
    pub mod server;
    pub mod settings;
    pub mod starts;
    pub mod topic;
    pub mod txn;

    use crate::program::{broker, command, tidemark, tidemark_with, without_broker};
}
mod compaction {
    pub mod alone;
    pub mod keyed;
}
mod damage {
    use crate::program::broker;
    pub mod exits;
    pub mod records;
}
mod devices {
    pub mod adapters;
    pub mod setup;
}
mod edge {
    pub mod middlebox;
    pub mod services;
    pub mod sites;
    pub mod table;
}
mod groups {
    use setup::*;
    pub mod consumer;
    pub mod members;
    pub mod own;
    pub mod raw;
    pub mod refusals;
    pub mod sessions;
    pub mod setup;
    pub mod transactions;
}
mod iceberg {
    pub mod catalogue;
    pub mod setup;
}
mod mirror {
    pub mod pair;
    pub mod promotion;
    pub mod transactions;
}
mod mqtt {
    pub mod refused;
    pub mod sessions;
    pub mod setup;
    pub mod views;
}
mod operations {
    pub mod backup_files;
    pub mod environment;
    pub mod setup;
}
mod program;
mod queues {
    pub mod dead_letters;
    pub mod http;
    pub mod losses;
    pub mod members;
    pub mod worker;
}
mod replay {
    pub mod cells;
    pub mod csv;
    pub mod exports;
    pub mod keys;
    pub mod right_or_kept;
    pub mod setup;
}
mod replication {
    pub mod idempotence;
    pub mod upgrade;
}
mod security {
    pub mod acls;
    pub mod api_cases;
    pub mod fixture;
    pub mod listeners {
        pub mod authority;
        pub mod client;
        pub mod sasl;
        pub mod server;
        pub mod settings;
        pub mod tls;
    }
    pub mod permissions;
    pub mod quotas;
    pub mod secrets;
}
mod single_broker {
    pub mod acks;
    pub mod broker_settings;
    pub mod client;
    pub mod crash;
    pub mod librdkafka;
    pub mod own;
    pub mod produce_fetch;
    pub mod retention;
    pub mod topic_rules;
    pub mod transactions;

    use crate::program::broker;
    use harness::requests;
}
mod wire {
    pub mod bystander;
    pub mod frames;
}
