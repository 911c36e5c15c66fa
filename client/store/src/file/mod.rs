//! A store in a directory. `file` runs the requests and limits their time, and `tree` works on the file system.
#![allow(clippy::disallowed_methods, reason = "this is the real store, which a simulation replaces as a whole")]

#[allow(clippy::module_inception, reason = "the main type is in the file with the module's name")]
mod file;
mod tree;

pub(crate) use file::FileStore;
