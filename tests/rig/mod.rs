//! The fault rig injects seeded faults into real broker processes while clients record a history for `checker`.
//!
//! - `Fleet` kills, pauses, restarts and wipes broker processes.
//! - `Network` puts TCP proxies between brokers to cut, stall and delay their links.
//! - `SlowLink` stands for the link between a site and its core, with a rate and a delay.
//! - `Schedule` derives the faults and their timing from a seed, and `Cluster` carries them out.
//! - `Workload` sends, polls and queries offsets with Tidemark's client or librdkafka, and logs to a `Recorder`.
//! - `Transactions` does the same in transactions, including offset commits.
//!
//! Each producer and each consumer has a thread, the proxies share one, and the caller's thread runs the schedule.
//! Everything stops when it is dropped. Each test configures its own cluster.

mod call;
mod client;
mod cluster;
mod connection_owner;
mod content;
mod final_phase;
mod fleet;
mod keys;
mod librdkafka;
mod membership;
mod network;
mod own;
mod pump;
mod queries;
mod recorder;
mod replicas;
mod schedule;
mod slow_disk;
mod slow_link;
mod transactional;
mod transactions;
mod volume;
mod wall_clock;
mod workload;

pub use client::{CompletedWork, Factory, Key, PolledKey, Reader, SendOutcome, Session, Start, Writer};
pub use cluster::{Cluster, WHOLE_WITHIN};
pub use content::Content;
pub use final_phase::{final_phase, last_records};
pub use fleet::Fleet;
pub use keys::LiveKeys;
pub use librdkafka::Librdkafka;
pub use network::{Condition, Network, OUTSIDE, ProxyAddress};
pub use own::OwnClient;
pub use recorder::Recorder;
pub use replicas::compare_replicas;
pub use schedule::{Fault, Faults, Pace, Schedule, Step, run};
pub use slow_disk::SlowDisk;
pub use slow_link::{LinkShape, SlowLink};
pub use tidemark_system::Random;
pub use transactions::Transactions;
pub use volume::Volume;
pub use wall_clock::{WALL_CLOCK, WallClock};
pub use workload::{Load, Workload};
