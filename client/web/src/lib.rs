//! The HTTP client for identity providers, schema registries and probes.

mod send;

pub use send::{Limits, is_loopback, send};
