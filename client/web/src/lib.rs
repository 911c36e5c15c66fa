//! The HTTP client for identity providers, schema registries, buckets and probes.

mod pool;
mod send;

pub use pool::{Authorities, Pool};
pub use send::{Limits, is_loopback, send};
