//! The options with which commands select records by their content.

use std::path::{Path, PathBuf};

use clap::Args;
use tidemark_client::HttpEndpoint;
use tidemark_query::{Clauses, Query, SchemaLocation, SchemaSource, bundle_proto};

use crate::failure::Failure;

#[derive(Debug, Clone, Args)]
pub(crate) struct QueryOptions {
    /// Only the records that match, such as "value.t > 30 AND key LIKE 'oven-%'"
    #[arg(long = "where", value_name = "CONDITION", allow_hyphen_values = true)]
    pub condition: Option<String>,
    /// Only these columns, such as "timestamp, value.t, value.loc.hall AS hall"
    #[arg(long, value_name = "COLUMNS", allow_hyphen_values = true)]
    pub select: Option<String>,
    /// Decode Avro and Protobuf with the schemas in this topic of a registry, such as _schemas
    #[arg(long, value_name = "TOPIC")]
    pub schemas_topic: Option<String>,
    /// Decode the values as json, cbor, influx, senml or sparkplug; none ignores the topic's settings [default: its tidemark.payload]
    #[arg(long, value_name = "FORMAT")]
    payload: Option<String>,
    /// Decode the values as Protobuf with this .proto file
    #[arg(long, value_name = "FILE")]
    proto: Option<PathBuf>,
    /// The message in that file [default: the only one that no other contains]
    #[arg(long, value_name = "NAME")]
    proto_message: Option<String>,
}

#[derive(Debug, Clone, Default, Args)]
pub(crate) struct SummaryOptions {
    /// One row for each window of this length, such as 1m, 1d or 1mo; --select then takes COUNT, SUM, MIN, MAX, AVG, FIRST, LAST,
    /// INCREASE, MEDIAN and PERCENTILE
    #[arg(long, value_name = "SPAN")]
    pub window: Option<String>,
    /// One row for each value of these columns, such as "key" or "value.hall, value.line"
    #[arg(long, value_name = "COLUMNS", allow_hyphen_values = true)]
    group_by: Option<String>,
    /// The time that decides the window, such as value.at; timestamp also counts for ranges [default: the topic's
    /// tidemark.payload.time, or timestamp]
    #[arg(long, value_name = "COLUMN")]
    time: Option<String>,
    /// How long a window of a route or of `consume --follow` waits for further records [default: 10s]
    #[arg(long, value_name = "SPAN")]
    grace: Option<String>,
    /// What such a window does with a record that comes after it has closed: skip it, or correct its row [default: skip]
    #[arg(long, value_name = "ACTION")]
    pub late: Option<String>,
    /// The zone of days and months, and of dates that name none, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    time_zone: Option<String>,
}

impl QueryOptions {
    pub(crate) fn query(&self, summary: &SummaryOptions) -> Result<Query, Failure> {
        let proto = self.proto.as_deref().map(read_proto).transpose().map_err(Failure::new)?;
        let clauses = Clauses::from_fn(|name| match name {
            "where" => self.condition.as_ref(),
            "select" => self.select.as_ref(),
            "window" => summary.window.as_ref(),
            "group-by" => summary.group_by.as_ref(),
            "time" => summary.time.as_ref(),
            "grace" => summary.grace.as_ref(),
            "late" => summary.late.as_ref(),
            "time-zone" => summary.time_zone.as_ref(),
            "payload" => self.payload.as_ref(),
            "proto" => proto.as_ref(),
            "proto-message" => self.proto_message.as_ref(),
            _ => None,
        });
        Ok(Query::from_clauses(clauses)?)
    }
}

/// Whether a setting has the name of a `.proto` file. The text of one has a message in braces.
pub(crate) fn names_proto_file(value: &str) -> bool {
    !value.is_empty() && !value.contains('{')
}

/// Reads a `.proto` file with its imports, which are looked for in its folder and then in those above it.
pub(crate) fn read_proto(path: &Path) -> Result<String, String> {
    #[allow(clippy::disallowed_methods, reason = "this is the user's file, not a broker's data")]
    let read = |path: &Path| std::fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    let named = |cause: &dyn std::fmt::Display| format!("cannot read {}: {cause}", path.display());
    let (text, absolute) = (read(path).map_err(|cause| named(&cause))?, std::path::absolute(path).unwrap_or_default());
    if text.contains('\0') {
        return Err(named(&"it is binary or UTF-16; name the .proto file itself, saved as UTF-8"));
    }
    bundle_proto(&text, |name| absolute.ancestors().skip(1).find_map(|folder| read(&folder.join(name)).ok()))
        .map_err(|cause| named(&cause))
}

#[derive(Debug, Clone, Args)]
pub(crate) struct FilterOptions {
    #[command(flatten)]
    pub query: QueryOptions,
    /// Decode Avro and Protobuf with the schemas of this registry, such as http://localhost:8081 or https://USER:PASSWORD@HOST
    #[arg(long, value_name = "URL", env = "TIDEMARK_SCHEMA_REGISTRY", hide_env_values = true)]
    schema_registry: Option<String>,
    /// A PEM file with the CA of the registry, if the operating system does not trust it
    #[arg(long, value_name = "FILE", requires = "schema_registry")]
    schema_registry_ca: Option<String>,
}

impl FilterOptions {
    /// A topic takes precedence, because the URL may come from the environment.
    pub(crate) fn location(&self) -> Result<Option<SchemaLocation>, Failure> {
        if let Some(topic) = &self.query.schemas_topic {
            return Ok(Some(SchemaLocation::Topic(topic.clone())));
        }
        let Some(url) = self.schema_registry.as_deref().filter(|url| !url.is_empty()) else { return Ok(None) };
        let endpoint = HttpEndpoint::new(url, self.schema_registry_ca.as_deref());
        let endpoint = endpoint.map_err(|cause| Failure::new(format!("--schema-registry: {cause}")))?;
        Ok(Some(SchemaLocation::Registry(SchemaSource::registry(endpoint))))
    }
}
