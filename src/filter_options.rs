//! The options with which commands select records by their content.

use std::sync::Arc;

use clap::Args;
use tidemark_client::{Client, HttpEndpoint};
use tidemark_mirror::{CopyFilter, Mode};
use tidemark_query::{Query, SchemaLocation, SchemaSource};

use crate::failure::Failure;

#[derive(Debug, Clone, Args)]
pub(crate) struct QueryOptions {
    /// Only the records that match, such as "value.t > 30 AND key LIKE 'oven-%'"
    #[arg(long = "where", value_name = "CONDITION", allow_hyphen_values = true)]
    pub condition: Option<String>,
    /// Only these columns, such as "timestamp, value.t, value.loc.hall AS hall"
    #[arg(long, value_name = "COLUMNS", allow_hyphen_values = true)]
    pub select: Option<String>,
    /// Decode Avro with the schemas in this topic of a registry, such as _schemas
    #[arg(long, value_name = "TOPIC")]
    pub schemas_topic: Option<String>,
}

impl QueryOptions {
    pub(crate) fn query(&self) -> Result<Query, Failure> {
        Query::parse(self.condition.as_deref(), self.select.as_deref())
            .map_err(|error| Failure::new(format!("--{error}")))
    }
}

#[derive(Debug, Clone, Args)]
pub(crate) struct FilterOptions {
    #[command(flatten)]
    pub query: QueryOptions,
    /// Decode Avro with the schemas of this registry, such as http://localhost:8081 or https://USER:PASSWORD@HOST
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

    /// Returns the schemas for the topics of a pattern.
    pub(crate) fn schemas(&self, client: &Client, pattern: &str) -> Result<Option<SchemaSource>, Failure> {
        self.location()?.map(|location| location.open(client, pattern).map_err(Failure::new)).transpose()
    }
}

/// Returns the filter of a mirror, if it has one.
pub(crate) fn copy_filter(
    query: Query,
    schemas: Option<SchemaLocation>,
    mode: Mode,
) -> Result<Option<CopyFilter>, Failure> {
    match (query.is_empty(), &schemas) {
        (true, Some(SchemaLocation::Topic(_))) => {
            Err(Failure::new("a mirror uses schemas only for a condition or for columns")
                .next("add one, or leave the schemas out"))
        }
        (true, _) => Ok(None),
        _ if mode == Mode::Exact => Err(Failure::new("an exact copy has all records, so it cannot be filtered")
            .next("use relay mode, or filter with `tidemark route add` and mirror the target of the route")),
        _ => Ok(Some(CopyFilter { query: Arc::new(query), schemas })),
    }
}
