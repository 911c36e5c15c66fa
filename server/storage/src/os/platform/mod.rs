//! What differs between Linux and macOS.
//!
//! `linux` and `macos` have the same functions for what each system tells in its own way. `portable` has forms that work on
//! both for the calls with which Linux is faster.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
mod portable;

#[cfg(target_os = "linux")]
pub use linux::*;
#[cfg(target_os = "macos")]
pub use macos::*;
pub(super) use portable::calls;
pub use portable::has_argument;
