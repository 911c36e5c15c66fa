//! What a `mosquitto.conf` says about the clients of one listener. Bridges and the broker's own publishers have such a
//! `policy`, too. `acl_file` and `password_file` read Mosquitto's files, and `watched` follows their changes.

mod acl_file;
mod password_file;
#[allow(clippy::module_inception, reason = "the main type of a module is in the file with its name")]
mod policy;
mod renaming;
mod watched;

pub(crate) use acl_file::AclFile;
pub(crate) use password_file::{PasswordFile, PasswordHash};
pub use policy::Policy;
pub(crate) use policy::UserSource;
pub(crate) use renaming::{BridgeTopic, Renaming};
pub(crate) use watched::{Watched, lines, read_text};
