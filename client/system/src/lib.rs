//! What all of Tidemark's crates take from the operating system: the wall clock, random numbers, locks and memory.
//!
//! Tests and simulations replace the first two. Durations and timeouts come from tokio's clock.

mod backoff;
mod environment;
mod lock;
#[doc(hidden)]
pub mod memory;
mod random;
#[doc(hidden)]
pub mod recent_log;
#[doc(hidden)]
pub mod refusals;
#[doc(hidden)]
pub mod shares;
mod sort;
mod states;

pub use backoff::Backoff;
pub use environment::{Environment, machine_ms};
pub use lock::{Condvar, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard, wrap_long_waits};
pub use random::Random;
#[allow(deprecated, reason = "a release has this item")]
pub use sort::SharedSort;
pub use states::States;
