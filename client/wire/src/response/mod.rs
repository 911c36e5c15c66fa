//! The shape of every response that the client decodes. Fields and versions follow Kafka's message definitions.

pub(super) mod cluster;
pub(super) mod fetch;
mod fields;
pub(super) mod groups;
pub(super) mod offsets;
pub(super) mod produce;
pub(super) mod quorum;
pub(super) mod security;
pub(super) mod topics;
pub(super) mod transactions;
