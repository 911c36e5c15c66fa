//! Where schemas come from: the HTTP API of a registry, or the topic in which a registry keeps them.

use std::{fmt, sync::Arc};

use futures_util::future::BoxFuture;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tidemark_client::{Client, HttpEndpoint, ReadError};
use tidemark_system::Mutex;

use super::{Schemas, name::Wanted, topic::SchemasTopic};

const ESCAPED: &percent_encoding::AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');
/// The largest response of a registry.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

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
pub struct SchemaSource {
    kind: Arc<Kind>,
    is_impatient: bool,
}

#[derive(Debug)]
enum Kind {
    Registry(Arc<Schemas>),
    /// The name of the topic, the pattern of the topics that are decoded, and the schemas that were used last.
    Topic(Client, String, String, Mutex<Option<(String, Arc<Schemas>)>>),
}

impl SchemaSource {
    /// Asks a registry with Confluent's API.
    pub fn registry(endpoint: HttpEndpoint) -> Self {
        Self::of(Kind::Registry(Arc::new(Schemas::new(Origin::Registry(Box::new(endpoint))))))
    }

    /// Reads a registry's topic. Each site has its own ids, so a `*` in `name` stands for what the `*` in `pattern` matches
    /// in the topic of a record. The name may end with one of Confluent's contexts, as `_schemas:.plant` does.
    ///
    /// # Errors
    /// `name` has a `*`, and `pattern` does not have exactly one.
    pub fn topic(client: Client, name: &str, pattern: &str) -> Result<Self, String> {
        if name.contains('*') && pattern.matches('*').count() != 1 {
            return Err("a * in the topic of the schemas needs exactly one * in the topic that is read".to_owned());
        }
        Ok(Self::of(Kind::Topic(client, name.to_owned(), pattern.to_owned(), Mutex::default())))
    }

    fn of(kind: Kind) -> Self {
        Self { kind: Arc::new(kind), is_impatient: false }
    }

    /// Returns a source for whose schemas an export never sleeps, because its caller has other work meanwhile.
    #[doc(hidden)]
    #[must_use]
    pub fn impatient(self) -> Self {
        Self { is_impatient: true, ..self }
    }

    #[doc(hidden)]
    pub fn is_impatient(&self) -> bool {
        self.is_impatient
    }

    pub(crate) fn for_topic(&self, topic: &str) -> Arc<Schemas> {
        let (client, name, pattern, last) = match &*self.kind {
            Kind::Registry(schemas) => return schemas.clone(),
            Kind::Topic(client, name, pattern, last) => (client, name, pattern, last),
        };
        let site = pattern.split_once('*').and_then(|(before, after)| topic.strip_prefix(before)?.strip_suffix(after));
        let (name, mut last) = (name.replace('*', site.unwrap_or_default()), last.lock());
        last.take_if(|(known, _)| *known != name);
        let new = || {
            let topic = Box::new(SchemasTopic::new(client.clone(), &name));
            (name.clone(), Arc::new(Schemas::new(Origin::Topic(topic))))
        };
        last.get_or_insert_with(new).1.clone()
    }
}

#[derive(Debug)]
pub(super) enum Origin {
    Registry(Box<HttpEndpoint>),
    Topic(Box<SchemasTopic>),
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
    /// Returns an object with the member `schema`, and maybe `subject`, `schemaType` and `references`. Returns several if
    /// `subject` does not tell the context of an id.
    pub(super) fn get<'a>(
        &'a mut self,
        wanted: &'a Wanted,
        subject: &'a str,
    ) -> BoxFuture<'a, Result<Vec<Value>, SchemaError>> {
        Box::pin(async move {
            let (name, encoded) = (self.to_string(), |text| utf8_percent_encode(text, ESCAPED));
            let endpoint = match self {
                Self::Topic(topic) => return topic.get(wanted, subject).await,
                Self::Registry(endpoint) => endpoint,
            };
            let paths = match wanted {
                Wanted::Id(id) if i32::try_from(*id).is_err() => vec![],
                // The subject chooses the context. Some registries find nothing if the schema has another subject.
                Wanted::Id(id) => {
                    vec![format!("/schemas/ids/{id}?subject={}", encoded(subject)), format!("/schemas/ids/{id}")]
                }
                Wanted::Guid(_) => vec![format!("/schemas/guids/{wanted}")],
                Wanted::Version(subject, version) => {
                    vec![format!("/subjects/{}/versions/{version}?deleted=true", encoded(subject))]
                }
            };
            let mut found = Ok(None);
            for path in paths {
                found = ask(endpoint, &name, &path).await?;
                if matches!(found, Ok(Some(_))) {
                    break;
                }
            }
            found.map(Vec::from_iter)
        })
    }
}

/// The inner error is a refusal of this request, so another one may succeed.
async fn ask(
    endpoint: &HttpEndpoint,
    name: &str,
    path: &str,
) -> Result<Result<Option<Value>, SchemaError>, SchemaError> {
    let failed = |cause: String| SchemaError::Registry(format!("{name} {cause}"));
    let response = endpoint.get(path, RESPONSE_BYTES_MAX).await;
    let (status, body) = response.map_err(|cause| failed(format!("cannot be reached: {cause}")))?;
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    // A registry says what it lacks with a code of five digits. Any other 404 comes from a wrong URL.
    let found = match (status, body["error_code"].as_u64()) {
        (200, _) if body["schema"].is_string() => Ok(Some(body)),
        (404, Some(40400..40500)) => Ok(None),
        (401 | 403, _) => {
            Err(failed(format!("refuses the request with {status}; write USER:PASSWORD@ before the host")))
        }
        _ => Err(failed(format!("responds with {status} and without a schema; check its URL"))),
    };
    if matches!(status, 429 | 500..) { found.map(Ok) } else { Ok(found) }
}
