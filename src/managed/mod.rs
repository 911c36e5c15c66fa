//! The meaning of the settings that a core gives to its sites. `tidemark_link` stores and carries them as text.
//!
//! `file` reads a document for `edge apply`. At a site, `applier` goes through its items: `values` are the settings of
//! topics, queues and brokers, and `routes` are the routes.

mod applier;
pub(crate) mod file;
mod routes;
mod values;

pub(crate) use applier::SiteApplier;
