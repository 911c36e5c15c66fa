//! Compares copies with their sources. `digests` compares batches, and `latest` the ranges that were compacted.

mod digests;
mod latest;
mod topics;

pub(crate) use digests::PartitionPair;
pub use topics::{Difference, VerifyError, VerifyReport, verify};
