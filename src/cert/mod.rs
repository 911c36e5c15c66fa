//! `tidemark cert`: a small certificate authority for one cluster.
//!
//! `manifest` lists the cluster's brokers and clients, `authority` signs certificates, `templates` builds the settings
//! files, and `store` writes all of it into a directory. `running` reads the manifest from an existing cluster, with
//! `current` and `aliases`, and `migration` takes over its settings.

mod aliases;
mod authority;
mod command;
mod current;
mod describe;
mod files;
mod init;
mod instructions;
mod issue;
mod manifest;
mod migration;
mod running;
mod store;
mod templates;

pub(crate) use command::CertCommand;
pub(crate) use current::CurrentSettings;
pub(crate) use manifest::{Manifest, Node, Ports};
pub(crate) use store::{ADMIN, CLIENT_FILE, DEFAULT_DAYS, SERVER_FILE, Store};
