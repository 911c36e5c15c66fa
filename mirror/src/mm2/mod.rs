//! Compatibility with MirrorMaker 2: its properties file and its topic names.
//!
//! `file` turns a properties file into the settings of flows. It reads keys through `properties`, which records how
//! each was used, and `keys` explains the rest. `run` runs the flows, and `adopt` takes over from a stopped
//! MirrorMaker 2.

pub(crate) mod adopt;
pub(crate) mod file;
mod keys;
mod pair;
mod policy;
pub(crate) mod properties;
mod providers;
pub(crate) mod run;
#[cfg(test)]
mod tests;
