//! Object storage for backups, exports and tiered topics.
//!
//! `store` has the five requests. `cloud` and `file` answer them on the threads of `threads`, and `memory` answers them in
//! tests and simulations. `config` opens a store by its URL, and `check` tries it out. `patient` lets a command outlast an
//! outage, and `sync` makes files durable on any file system.

mod check;
mod cloud;
mod config;
mod error;
mod file;
mod limits;
mod memory;
mod patient;
mod progress;
mod store;
mod sync;
mod threads;

pub use check::{Checked, check, require_conditions};
#[doc(hidden)]
pub use cloud::S3Server;
pub use config::{StoreConfig, is_url, open};
pub use error::{ErrorKind, StoreError};
pub use limits::OBJECT_BYTES_MAX;
pub use memory::MemoryStore;
#[doc(hidden)]
pub use patient::{Outage, Patience, patient};
pub use store::{Listing, Object, Page, Reply, SharedStore, Store, below};
#[doc(hidden)]
pub use sync::{is_unsupported, sync_file, sync_folder};
