//! The parameters with which pages, event streams and downloads select records by their content.

use std::sync::Arc;

use tidemark_query::{Decoder, RecordFilter, SchemaSource};

use crate::{
    bridge::{Bridge, route::Route},
    http::{
        error::Problem,
        path,
        query::{Query, invalid},
        schema::string,
    },
};

pub(super) const PARAMETERS: [&str; 3] = ["where", "select", "schemas_topic"];

pub(super) fn describe(route: Route) -> Route {
    route
        .query("where", string(), "Only the records that match a condition, such as `value.t > 30`.")
        .query("select", string(), "Only these columns, such as `timestamp, value.t`.")
        .query("schemas_topic", string(), "Decodes Avro with the schemas in this topic of a registry.")
}

#[derive(Debug)]
pub(super) struct Selection {
    pub query: Arc<tidemark_query::Query>,
    schemas_topic: Option<String>,
}

impl Selection {
    /// Returns `None` if the request has none of the parameters.
    pub fn parse(query: &Query) -> Result<Option<Self>, Problem> {
        let [condition, columns, schemas_topic] = PARAMETERS.map(|name| query.text(name));
        if condition.or(columns).or(schemas_topic).is_none() {
            return Ok(None);
        }
        schemas_topic.map(|name| path::topic(&name.replace(['*', ':'], "_"))).transpose()?;
        let query = Arc::new(tidemark_query::Query::parse(condition, columns)?);
        Ok(Some(Self { query, schemas_topic: schemas_topic.map(str::to_owned) }))
    }

    /// Returns the schemas for the topics of a pattern. A topic with schemas is read with the caller's permissions.
    pub fn schemas(this: Option<&Self>, bridge: &Bridge, pattern: &str) -> Result<Option<SchemaSource>, Problem> {
        match this.and_then(|this| this.schemas_topic.as_deref()) {
            Some(name) => SchemaSource::topic(bridge.session.client.clone(), name, pattern).map(Some).map_err(invalid),
            None => Ok(bridge.config.schema_registry.as_ref().map(|registry| registry.source.clone())),
        }
    }

    /// Returns the filter of a page or an event stream.
    pub fn filter(
        &self,
        bridge: &Bridge,
        topic: &str,
        is_following: bool,
    ) -> Result<Option<Box<RecordFilter>>, Problem> {
        let decoder = Self::schemas(Some(self), bridge, topic)?.map(Decoder::new);
        let decoder = decoder.map(|decoder| if is_following { decoder.following() } else { decoder });
        Ok(RecordFilter::for_reading(self.query.clone(), decoder).map(Box::new))
    }
}
