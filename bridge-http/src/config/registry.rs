//! The schema registry of the bridge. Only a setting names it, so that no caller can make the bridge connect anywhere.

use std::panic::{RefUnwindSafe, UnwindSafe};

use tidemark_client::HttpEndpoint;
use tidemark_query::SchemaSource;

/// A registry with the schemas that were looked up in it. Two are equal if they have the same address.
#[derive(Debug, Clone)]
pub struct SchemaRegistry {
    address: String,
    pub(crate) source: SchemaSource,
}

impl SchemaRegistry {
    /// Takes the server of a registry with Confluent's API.
    pub fn new(endpoint: HttpEndpoint) -> Self {
        Self { address: endpoint.address().to_owned(), source: SchemaSource::registry(endpoint) }
    }
}

impl PartialEq for SchemaRegistry {
    fn eq(&self, other: &Self) -> bool {
        self.address == other.address
    }
}

impl Eq for SchemaRegistry {}

// `BridgeConfig` was released with these traits. They hold, because the only shared state is a cache of schemas, in which
// a panic can at most leave an entry out.
impl UnwindSafe for SchemaRegistry {}
impl RefUnwindSafe for SchemaRegistry {}
