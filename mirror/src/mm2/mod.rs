//! Compatibility with MirrorMaker 2: its properties file, its topic names, its record formats and its stored offsets.
//!
//! `file` turns a properties file into the settings of flows. It reads keys through `properties`, which records how
//! each was used, and `keys` explains the rest. `adopt` takes over from a stopped MirrorMaker 2.

pub(crate) mod adopt;
pub(crate) mod file;
mod keys;
pub(crate) mod offsets;
mod pair;
pub(crate) mod pattern;
mod policy;
pub(crate) mod properties;
mod providers;
pub(crate) mod records;
#[cfg(test)]
mod tests;
