//! The shared benchmark code: server processes, librdkafka as the client, measurements from `/proc`, and result tables.
//!
//! Each benchmark is a file next to this folder, and `floor/` has the baseline server.
#![allow(dead_code, unused_imports, reason = "each bench uses its own part of the rig")]
#![allow(clippy::disallowed_methods, reason = "a bench measures the real machine: its clock, files, threads")]

mod failure;
mod latency;
mod load;
mod machine;
mod member;
mod options;
mod process;
mod program;
mod raw;
mod series;
mod server;
mod topic;

pub use failure::Failure;
pub use latency::{Latency, at_fixed_rate};
pub use load::{Shape, consume, fresh_name, produce, produce_keyed, produce_one_each, reader};
pub use machine::settle;
pub use member::Member;
pub use options::{Options, bench};
pub use process::{Meter, Usage, cpu_s, status_mb, written_bytes};
pub use program::Kind;
pub use raw::Raw;
pub use series::{Series, Unit, Verdict, median};
pub use server::Server;
pub use topic::{Durability, Topics, partitions};
