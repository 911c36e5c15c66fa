//! The edge link, with real processes. `sites` starts them, and `middlebox` stands between them.

mod clusters;
mod confinement;
mod enrolment;
mod keys;
pub mod managed;
pub mod middlebox;
mod replacement;
mod services;
pub mod sites;
mod table;
mod topics;
mod traffic;
mod ways;
