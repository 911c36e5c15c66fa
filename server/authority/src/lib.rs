//! A small certificate authority for one cluster. The crate is not offered to other programs.
//!
//! `manifest` lists the cluster's brokers and clients, `authority` signs certificates, `templates` builds the settings
//! files, and `store` writes all of it into a directory. `rotation` replaces the CAs. `running` reads the manifest from an existing cluster, with
//! `current` and `aliases`, and `migration` takes over its settings.

#[doc(hidden)]
pub mod aliases;
#[doc(hidden)]
pub mod authority;
#[doc(hidden)]
pub mod current;
#[doc(hidden)]
pub mod files;
#[doc(hidden)]
pub mod manifest;
#[doc(hidden)]
pub mod migration;
#[doc(hidden)]
pub mod rotation;
#[doc(hidden)]
pub mod running;
#[doc(hidden)]
pub mod store;
mod templates;

use current::CurrentSettings;
use manifest::{Manifest, Node, Ports};
use store::ADMIN;
use tidemark_client::address;
use tidemark_failure as failure;
