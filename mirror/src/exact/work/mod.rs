//! Keeps finished work finished when an edge is replaced. The downward mirror reports to the core what the edge's groups,
//! queues and devices have finished in each copy. A machine that knows less takes that over before it copies a record.

mod install;
mod report;
#[allow(clippy::module_inception)]
mod work;

pub(super) use work::Work;
pub use work::{CommandLedger, WorkReports};
