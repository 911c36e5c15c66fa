//! Client quotas: which quota applies to a client, how much of it is used, and how long the client must pause.
//!
//! `metadata` stores the quotas, `api` charges requests to them, and `net` stops reading from a throttled connection.
//! Each broker counts for itself, as in Kafka.

mod limits;
mod usage;

pub use limits::{ClientQuotas, Quota, QuotaKind};
pub use usage::{QuotaConfig, QuotaUsage};
