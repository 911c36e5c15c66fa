//! The keystores, truststores and certificates that people have: each is accepted, or the error names the cause.
//!
//! `files` has what OpenSSL and keytool write, and `create-files` says how.

mod endpoints;
mod formats;
mod peers;
mod revocations;
mod secrets;
mod setup;
