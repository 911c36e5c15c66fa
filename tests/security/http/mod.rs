//! HTTPS, logins, ACLs and quotas of the HTTP bridge, inside a broker and as `tidemark bridge`.

mod admission;
mod catalogue;
pub mod client;
mod logins;
mod permissions;
mod setup;
mod writes;
