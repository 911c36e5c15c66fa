//! What the requests about Iceberg tables need from the program that assembles the process, and who may read a table.

use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use kafka_protocol::ResponseError;
use tidemark_messages::table::{DescribedTable, LoadTableResponse};
use tidemark_wire::route_sources::RouteSources;
use uuid::Uuid;

use super::{BrokerServices, context::RequestContext, resource::ResourceError};
use crate::metadata::{Image, Table};

/// The table at a location.
#[derive(Debug, Clone, Copy)]
pub struct FoundTable {
    /// The id in its metadata.
    pub id: Uuid,
    /// The rows that it has already.
    pub rows: u64,
}

/// The newest version of a table.
#[derive(Debug)]
pub struct LoadedTable {
    /// It lacks only the name.
    pub response: LoadTableResponse,
    /// All topics of which it has rows, including deleted ones.
    pub topics: Vec<String>,
}

/// An error is a sentence for the caller.
pub trait TableHost: Send + Sync {
    /// Tries the location, and creates an empty table there unless it has one.
    fn prepare<'a>(&'a self, table: &'a Table, adopts: bool) -> BoxFuture<'a, Result<FoundTable, String>>;

    /// Returns what this broker knows as the table's writer.
    fn describe<'a>(&'a self, name: &'a str, table: &'a Table, wants_positions: bool) -> BoxFuture<'a, DescribedTable>;

    /// Reads the newest metadata from the store.
    fn load<'a>(&'a self, table: &'a Table) -> BoxFuture<'a, Result<LoadedTable, String>>;
}

impl BrokerServices {
    pub(crate) fn sources_of_table(&self, image: &Image, table: &Table) -> RouteSources {
        self.sources(image, (&table.principal, &table.address), &table.source, |topic| table.reads(topic))
    }
}

impl RequestContext {
    pub(super) fn table_host(&self) -> Result<Arc<dyn TableHost>, ResourceError> {
        let host = self.broker.tables.get().and_then(Weak::upgrade);
        host.ok_or_else(|| {
            ResourceError::new(ResponseError::BrokerNotAvailable, "The broker does not write tables now.")
        })
    }

    /// A caller needs Read on every topic that matches. While there is none, a permission must cover the pattern itself.
    pub(super) fn may_read_table(&self, image: &Image, table: &Table) -> bool {
        let prefix = table.source.split('*').next().unwrap_or_default();
        let mut topics = image.topics_under(prefix).map(|topic| &topic.name).filter(|name| table.reads(name));
        let first = topics.next().unwrap_or(&table.source);
        [first].into_iter().chain(topics).all(|name| self.may_read_topic(name))
    }
}
