//! Parses the command line, with the conventions that all commands share. docs/command-line.md states them.

mod conventions;
mod examples;
mod secrets;
mod tips;

#[cfg(test)]
mod tests;

pub(crate) use conventions::{parse, with_help};
