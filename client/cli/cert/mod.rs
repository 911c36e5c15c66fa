//! `tidemark cert`: a small certificate authority for one cluster.
//!
//! `manifest` lists the cluster's brokers and clients, `authority` signs certificates, `templates` builds the settings
//! files, and `store` writes all of it into a directory. `running` reads the manifest from an existing cluster.

mod authority;
mod command;
mod files;
mod init;
mod issue;
mod manifest;
mod running;
mod show;
mod store;
mod templates;

pub(crate) use command::CertCommand;
pub(crate) use manifest::{Manifest, Node, Ports};
pub(crate) use store::{ADMIN, CLIENT_FILE, DEFAULT_DAYS, SERVER_FILE, Store};
