//! Compares copies with their sources. `topics` selects them, and `exact` accounts for all offsets of a copy that keeps
//! them: `digests` compares batches, and `latest` the ranges that were compacted. `relay` and `comparison` compare
//! the records of relayed copies.

mod comparison;
mod digests;
mod exact;
mod latest;
mod relay;
mod result;
mod topics;

pub(crate) use digests::PartitionPair;
pub use result::{Cause, Difference, OneSided, Verification, VerifyOptions, VerifyReport};
pub use topics::{VerifyError, verify, verify_with};
