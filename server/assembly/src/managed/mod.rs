//! The meaning of the settings that a core gives to its sites. `tidemark_link` stores and carries them as text.
//!
//! At a site, `applier` goes through the items of a document: `values` are the settings of
//! topics, queues and brokers, and `routes`, `users` and `bridges` are what their names say.

mod applier;
pub mod bridges;
pub mod routes;
pub mod users;
pub mod values;

pub(crate) use applier::SiteApplier;
