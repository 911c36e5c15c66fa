//! `tidemark cert`. The crate `tidemark-authority` makes the certificates and their files.

mod command;
mod describe;
mod init;
mod instructions;
mod issue;
mod rotate;

pub(crate) use command::CertCommand;
pub(crate) use manifest::{Manifest, Node, Ports};
pub(crate) use store::{ADMIN, CLIENT_FILE, DEFAULT_DAYS, SERVER_FILE, Store};
pub(crate) use tidemark_authority::current::CurrentSettings;
use tidemark_authority::{authority, manifest, migration, running, store};
