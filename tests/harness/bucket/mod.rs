//! Stores for tests: a directory or a bucket of SeaweedFS, and a proxy that counts, delays and breaks requests.

#[allow(clippy::module_inception)]
mod bucket;
mod proxy;
mod relay;
mod seaweed;

pub use bucket::Bucket;
pub use proxy::{Fault, Kind, Proxy, Request};
