//! What all of Tidemark's crates take from the operating system: the wall clock, random numbers and locks.
//!
//! Tests and simulations replace the first two. Durations and timeouts come from tokio's clock.

mod backoff;
mod environment;
mod lock;
mod random;
mod sort;
mod states;

pub use backoff::Backoff;
pub use environment::{Environment, machine_ms};
pub use lock::{Condvar, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
pub use random::Random;
#[allow(deprecated, reason = "a release has this item")]
pub use sort::SharedSort;
pub use states::States;
