//! Checks that Apache Kafka's dump tool and Tidemark's agree on every batch and field. Needs Java and Maven.
//!
//! `broker` uses segments from the real binary, and `all_frames` writes frames that no client can cause. `offsets` and
//! `transactions` cover the coordinators' topics, and `compacted` covers compacted segments. `agreement` runs both
//! tools.

mod agreement;
mod all_frames;
mod broker;
mod compacted;
mod offsets;
mod transactions;
