//! The parameters with which pages, event streams and downloads select records by their content.

use std::sync::Arc;

use tidemark_query::{Clauses, Decoder, RecordFilter, SchemaSource};

use crate::{
    bridge::{Bridge, route::Route},
    http::{
        error::Problem,
        path,
        query::{Query, invalid},
        schema::{one_of, string},
    },
};

pub(super) const PARAMETERS: [&str; 10] = [
    "where",
    "select",
    "schemas_topic",
    "payload",
    "proto",
    "proto_message",
    "window",
    "group_by",
    "time",
    "time_zone",
];

pub(super) fn describe(route: Route) -> Route {
    route
        .query("where", string(), "Only the records that match a condition, such as `value.t > 30`.")
        .query("select", string(), "Only these columns, such as `timestamp, value.t`.")
        .query("schemas_topic", string(), "Decodes Avro and Protobuf with the schemas in this topic of a registry.")
        .query(
            "payload",
            one_of(&["auto", "none", "json", "cbor", "influx", "senml", "sparkplug"]),
            "Decodes the values in this format. `auto` takes the topic's, and `none` ignores its settings.",
        )
        .query(
            "time_zone",
            string(),
            "The zone of days and months, and of dates that name none, such as `Europe/Berlin`.",
        )
        .query("proto", string(), "Decodes the values as Protobuf. This is the text of a `.proto` file.")
        .query("proto_message", string(), "The message in that text.")
}

#[derive(Debug, Default)]
pub(super) struct Selection {
    pub query: Arc<tidemark_query::Query>,
    schemas_topic: Option<String>,
}

impl Selection {
    /// Returns `None` if the request has none of the parameters.
    pub fn parse(query: &Query) -> Result<Option<Self>, Problem> {
        let (clauses, schemas_topic) =
            (Clauses::from_fn(|name| query.text(&name.replace('-', "_"))), query.text("schemas_topic"));
        if clauses == Clauses::default() && schemas_topic.is_none() {
            return Ok(None);
        }
        schemas_topic.map(|name| path::topic(&name.replace(['*', ':'], "_"))).transpose()?;
        let query = Arc::new(tidemark_query::Query::from_clauses(clauses)?);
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
    pub async fn filter(
        &self,
        bridge: &Bridge,
        topic: &str,
        is_following: bool,
    ) -> Result<Option<Box<RecordFilter>>, Problem> {
        if self.query.is_summary() {
            return Err(invalid(
                "a summary needs its whole range; ask for records.ndjson, records.csv or records.parquet".to_owned(),
            ));
        }
        let query = self.query.for_topics(&bridge.session.client, &[topic.to_owned()]).await?;
        let asks_nothing = *query.clauses() == Clauses::default() && self.schemas_topic.is_none();
        if asks_nothing
            && query.payload_time().is_none()
            && Decoder::for_query(&query, &bridge.session.client, None).is_none()
        {
            return Ok(None);
        }
        let decoder = Decoder::for_query(&query, &bridge.session.client, Self::schemas(Some(self), bridge, topic)?);
        let decoder = decoder.map(|decoder| if is_following { decoder.following() } else { decoder });
        Ok(RecordFilter::for_reading(query, decoder).map(Box::new))
    }
}
