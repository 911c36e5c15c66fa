//! Turns what a client sends into records, for single writes and bulk uploads alike.

mod cloud_events;
mod decode;
mod envelope;
mod node;
mod request;

pub(crate) use cloud_events::from_headers as event_from_headers;
pub(crate) use decode::{Input, ItemFormat, set_content_type};
pub(crate) use envelope::schema as envelope_schema;
pub(crate) use node::Syntax;
#[cfg(test)]
pub(crate) use request::read_headers;
pub(crate) use request::record_from_request;
