//! Messages in AMQP's encoding, which is their form within the broker for both protocols.

mod draft;
mod filter;
pub(crate) mod hono;
mod record;
mod sections;
mod stored;

pub(crate) use draft::Draft;
pub(crate) use filter::Filter;
pub(crate) use record::{Envelope, Restored, header};
pub(crate) use sections::{Message, Property};
