//! Interfaces to the operating system, which tests and simulations can replace.
//!
//! The module knows nothing about Kafka or Raft. It is the only one with `unsafe` code.

pub mod blocking;
pub mod boot;
pub mod budget;
#[doc(hidden)]
pub mod buffers;
#[doc(hidden)]
pub mod cached;
pub mod checksum;
pub mod clock;
pub mod descriptors;
pub mod disk;
#[doc(hidden)]
pub mod jobs;
pub mod mapped;
pub mod memory;
pub mod network;
#[cfg(any(test, feature = "test-hooks"))]
pub mod planted;
pub mod platform;
pub mod random;
#[cfg(feature = "test-hooks")]
#[doc(hidden)]
pub mod test_hooks;
pub mod thread;
pub(crate) mod zeros;
