//! Where schemas come from: the HTTP API of a registry, or the topic in which a registry keeps them.

use std::{collections::HashMap, fmt, sync::Arc};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tidemark_client::{Bound, Client, Cursor, Event, HttpEndpoint, Order, ReadError, TopicReader, TopicReaderConfig};
use tidemark_system::Mutex;

use super::Schemas;

/// The largest response of a registry.
const RESPONSE_BYTES_MAX: usize = 4 << 20;
/// The most bytes of schemas that are kept from a topic.
const TOPIC_BYTES_MAX: usize = 32 << 20;

/// The source of the schemas cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum SchemaError {
    /// The registry does not respond as it should. The text includes the cause.
    #[error("{0}")]
    Registry(String),
    /// The topic cannot be read.
    #[error("cannot read the schemas: {0}")]
    Topic(#[from] ReadError),
}

/// Where schemas are, before there is a client.
#[derive(Debug, Clone)]
pub enum SchemaLocation {
    /// A registry, which needs no client.
    Registry(SchemaSource),
    /// The name of a registry's topic, as for [`SchemaSource::topic`].
    Topic(String),
}

impl SchemaLocation {
    /// Returns the source for the records of the topics that match a pattern.
    ///
    /// # Errors
    /// As [`SchemaSource::topic`].
    pub fn open(&self, client: &Client, pattern: &str) -> Result<SchemaSource, String> {
        match self {
            Self::Registry(source) => Ok(source.clone()),
            Self::Topic(name) => SchemaSource::topic(client.clone(), name, pattern),
        }
    }
}

/// Finds the schemas for the records of any topic. Clones share what was found.
#[derive(Debug, Clone)]
pub struct SchemaSource(Arc<Kind>);

#[derive(Debug)]
enum Kind {
    Registry(Arc<Schemas>),
    /// The name of the topic, the pattern of the topics that are decoded, and the schemas that were used last.
    Topic(Client, String, String, Mutex<Option<(String, Arc<Schemas>)>>),
}

impl SchemaSource {
    /// Asks a registry with Confluent's API.
    pub fn registry(endpoint: HttpEndpoint) -> Self {
        Self(Arc::new(Kind::Registry(Arc::new(Schemas::new(Origin::Registry(Box::new(endpoint)))))))
    }

    /// Reads a registry's topic. Each site has its own ids, so a `*` in `name` stands for what the `*` in `pattern` matches
    /// in the topic of a record.
    ///
    /// # Errors
    /// `name` has a `*`, and `pattern` does not have exactly one.
    pub fn topic(client: Client, name: &str, pattern: &str) -> Result<Self, String> {
        if name.contains('*') && pattern.matches('*').count() != 1 {
            return Err("a * in the topic of the schemas needs exactly one * in the topic that is read".to_owned());
        }
        Ok(Self(Arc::new(Kind::Topic(client, name.to_owned(), pattern.to_owned(), Mutex::default()))))
    }

    pub(super) fn for_topic(&self, topic: &str) -> Arc<Schemas> {
        let (client, name, pattern, last) = match &*self.0 {
            Kind::Registry(schemas) => return schemas.clone(),
            Kind::Topic(client, name, pattern, last) => (client, name, pattern, last),
        };
        let site = pattern.split_once('*').and_then(|(before, after)| topic.strip_prefix(before)?.strip_suffix(after));
        let (name, mut last) = (name.replace('*', site.unwrap_or_default()), last.lock());
        last.take_if(|(known, _)| *known != name);
        let new = || {
            let topic =
                SchemasTopic { client: client.clone(), name: name.clone(), cursor: None, entries: HashMap::new() };
            (name.clone(), Arc::new(Schemas::new(Origin::Topic(topic))))
        };
        last.get_or_insert_with(new).1.clone()
    }
}

/// A way to name a schema.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Wanted {
    Id(u64),
    /// A subject and a version.
    Version(String, i64),
}

impl Wanted {
    pub(super) fn version_of(entry: &Value) -> Option<Self> {
        Some(Self::Version(entry["subject"].as_str()?.to_owned(), entry["version"].as_i64()?))
    }
}

#[derive(Debug)]
pub(super) enum Origin {
    Registry(Box<HttpEndpoint>),
    Topic(SchemasTopic),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Registry(endpoint) => write!(f, "the schema registry {}", endpoint.address()),
            Self::Topic(topic) => write!(f, "topic {}", topic.name),
        }
    }
}

impl Origin {
    /// Returns an object with the member `schema`, and maybe `schemaType` and `references`.
    pub(super) async fn get(&mut self, wanted: &Wanted) -> Result<Option<Value>, SchemaError> {
        let name = self.to_string();
        let endpoint = match self {
            Self::Topic(topic) => return topic.get(wanted).await,
            Self::Registry(endpoint) => endpoint,
        };
        let path = match wanted {
            Wanted::Id(id) if i32::try_from(*id).is_err() => return Ok(None),
            Wanted::Id(id) => format!("/schemas/ids/{id}"),
            Wanted::Version(subject, version) => {
                format!("/subjects/{}/versions/{version}?deleted=true", utf8_percent_encode(subject, NON_ALPHANUMERIC))
            }
        };
        let failed = |cause: String| SchemaError::Registry(format!("{name} {cause}"));
        let response = endpoint.get(&path, RESPONSE_BYTES_MAX).await;
        let (status, body) = response.map_err(|cause| failed(format!("cannot be reached: {cause}")))?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        // A registry says what it lacks with a code of five digits. Any other 404 comes from a wrong URL.
        match (status, body["error_code"].as_u64()) {
            (200, _) if body["schema"].is_string() => Ok(Some(body)),
            (404, Some(40400..40500)) => Ok(None),
            (401 | 403, _) => {
                Err(failed(format!("refuses the request with {status}; write USER:PASSWORD@ before the host")))
            }
            _ => Err(failed(format!("responds with {status} and without a schema; check its URL"))),
        }
    }
}

/// What was read of a registry's topic.
#[derive(Debug)]
pub(super) struct SchemasTopic {
    client: Client,
    name: String,
    cursor: Option<Cursor>,
    entries: HashMap<Wanted, bytes::Bytes>,
}

impl SchemasTopic {
    async fn get(&mut self, wanted: &Wanted) -> Result<Option<Value>, SchemaError> {
        if !self.entries.contains_key(wanted) {
            self.catch_up().await?;
        }
        Ok(self.entries.get(wanted).and_then(|entry| serde_json::from_slice(entry).ok()))
    }

    /// Deleted schemas are kept, because old records still have their ids.
    async fn catch_up(&mut self) -> Result<(), SchemaError> {
        let from = self.cursor.take().map_or(Bound::Earliest, Bound::Cursor);
        let config =
            TopicReaderConfig { from, order: Order::Arrival, fetch_bytes: 1 << 20, ..TopicReaderConfig::default() };
        let mut reader = TopicReader::open(self.client.clone(), &self.name, config).await?;
        let mut bytes = self.entries.values().map(bytes::Bytes::len).sum::<usize>() / 2;
        while let Some(event) = reader.next().await? {
            let Event::Record(_, record) = event else { continue };
            let text = record.value.unwrap_or_default();
            let entry: Value = serde_json::from_slice(&text).unwrap_or_default();
            let Some(id) = entry["id"].as_u64().filter(|_| entry["schema"].is_string()) else { continue };
            bytes += text.len();
            if bytes > TOPIC_BYTES_MAX {
                let limit = TOPIC_BYTES_MAX >> 20;
                return Err(SchemaError::Registry(format!(
                    "topic {} has over {limit} MiB of schemas; use its registry",
                    self.name
                )));
            }
            let names = Wanted::version_of(&entry).into_iter().chain([Wanted::Id(id)]);
            self.entries.extend(names.map(|name| (name, text.clone())));
        }
        self.cursor = Some(reader.cursor());
        Ok(())
    }
}
