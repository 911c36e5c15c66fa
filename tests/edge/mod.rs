//! The edge link, with real processes. `sites` starts them, and `middlebox` stands between them.

mod clusters;
mod confinement;
mod enrolment;
mod keys;
pub mod middlebox;
mod services;
pub mod sites;
mod table;
mod topics;
mod ways;
