//! Object storage for backups, exports and tiered topics.
//!
//! `store` has the five requests, and `memory` answers them in tests and simulations.

mod error;
mod memory;
mod store;

pub use error::{ErrorKind, StoreError};
pub use memory::MemoryStore;
pub use store::{Listing, Object, Reply, SharedStore, Store, below};
