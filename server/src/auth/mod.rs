//! Authentication and authorization: principals, logins, the authorizer and the audit log.
//!
//! `metadata` stores ACLs and credentials, and `api` knows which permission each request needs.

pub mod audit;
mod principal;

pub use principal::Principal;
