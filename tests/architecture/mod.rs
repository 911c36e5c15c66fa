//! Checks the imports between modules, the use of third-party crates and the layout of files.
//!
//! `tables` has the allowed dependencies, and `lexer` reads the sources. Each finding names the file, the line, the
//! rule and the fix.

mod lexer;
mod repository;
mod rules;
mod tables;
