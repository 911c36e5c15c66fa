//! The history checker verifies the operations that clients recorded against the guarantees of a Kafka log.
//!
//! The clients in `rig` write a history as JSON lines, which [`Line`] describes:
//!
//! ```text
//! {"index":0,"time_ns":0,"type":"run","acks":-1,"idempotent":true,"read_committed":true}
//! {"index":1,"time_ns":5,"process":3,"client":"own 0.1.0","type":"invoke","f":"send","ops":[["s","a-0",17]]}
//! {"index":2,"time_ns":9,"process":3,"type":"ok","f":"send","invoke":1,"ops":[["s","a-0",17,4]]}
//! {"index":3,"time_ns":9,"type":"fault","fault":"leader kill","state":"begin","detail":"node 2"}
//! {"index":4,"time_ns":12,"type":"final","state":"begin"}
//! ```
//!
//! A *key* is a `topic-partition`, and values are unique within a history. The steps in `ops` are:
//!
//! - `["s",key,value,offset?]`: a send
//! - `["p",{key:[[offset,value,flaw?]…]}]`: a poll
//! - `["h",{key:offset}]`: the high watermarks returned by a poll
//! - `["l",{key:offset?}]` and `["t",{key:offset?}]`: a query for the latest or the last stable offset
//! - `["c",group,{key:offset}]` and `["g",group,{key:offset?}]`: an offset commit or fetch
//! - `["d",{key:offset}]`: a deliberate change of the log start offset
//!
//! [`Checker`] processes one line at a time and keeps about 100 bytes per value. Most checks run in
//! [`Checker::finish`], when all offsets are known. Only `read`, `segments` and `main` do I/O.

mod anomaly;
#[allow(clippy::module_inception, reason = "the module is named after its main type")]
mod checker;
mod complete;
mod consumed;
mod cycle;
mod finish;
mod group_offsets;
mod key_log;
mod line;
mod outcome;
mod process;
mod read;
mod replicas;
mod report;
mod segments;
mod sends;
mod settings;
mod tally;
#[cfg(test)]
mod tests;
mod timeline;
mod transactions;
mod write;

pub use anomaly::Anomaly;
pub use checker::{Checker, Contradiction};
pub use line::{ByKey, Event, Function, Kind, Line, MicroOp, Operation, PolledRecord, State};
pub use outcome::refusal;
pub use read::{BadLine, LINE_BYTES_MAX, check, parse};
pub use replicas::{Divergence, ReplicaBatch, compare};
pub use report::{FaultReport, Report, Verdict};
pub use segments::{Replica, compare_directories};
pub use settings::Settings;
pub use tally::{CASES_MAX, Case, Occurrences};
