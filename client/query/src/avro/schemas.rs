//! The schemas of one registry by their ids. Each is looked up once.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use serde_json::Value;
use tidemark_system::Mutex;
use tokio::time::{Instant, sleep};

use super::{
    AvroSchema, SchemaError,
    source::{Origin, Wanted},
};

/// Beyond this many schemas, all are forgotten.
const KNOWN_MAX: usize = 1000;
/// How long an id counts as unknown before it is looked up again.
const UNKNOWN_FOR: Duration = Duration::from_secs(10);
/// The most unknown ids that are looked up in that time, because other binary data has a new "id" in every record.
const UNKNOWN_MAX: usize = 100;
/// The most schemas that one schema may refer to.
const REFERENCES_MAX: usize = 100;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// A schema, or the reason why records with its id cannot be decoded.
type Found = Result<Arc<AvroSchema>, String>;

/// The schemas of a registry or of its topic.
#[derive(Debug)]
pub(super) struct Schemas {
    /// Only one task looks up at a time.
    origin: tokio::sync::Mutex<Origin>,
    name: String,
    cache: Mutex<Cache>,
}

#[derive(Debug, Default)]
struct Cache {
    known: HashMap<u32, Found>,
    /// When each unknown id was looked up.
    unknown: HashMap<u32, Instant>,
    /// A wait for a schema was in vain. There is no other until one is found.
    has_given_up: bool,
}

impl Schemas {
    pub(super) fn new(origin: Origin) -> Self {
        Self { name: origin.to_string(), origin: origin.into(), cache: Mutex::default() }
    }

    pub(super) async fn get(&self, id: u32, patience: Duration) -> Result<Found, SchemaError> {
        match self.cached(id) {
            Some(found) => Ok(found),
            None => Box::pin(self.look_up(id, patience)).await,
        }
    }

    fn cached(&self, id: u32) -> Option<Found> {
        let mut cache = self.cache.lock();
        if let Some(found) = cache.known.get(&id) {
            return Some(found.clone());
        }
        cache.unknown.retain(|_, at| at.elapsed() < UNKNOWN_FOR);
        (cache.unknown.contains_key(&id) || cache.unknown.len() >= UNKNOWN_MAX).then(|| self.unknown(id))
    }

    fn unknown(&self, id: u32) -> Found {
        Err(format!("{} has no schema with the id {id}", self.name))
    }

    fn look_up(&self, id: u32, patience: Duration) -> BoxFuture<'_, Result<Found, SchemaError>> {
        Box::pin(async move {
            let (begun, patience) =
                (Instant::now(), if self.cache.lock().has_given_up { Duration::ZERO } else { patience });
            let found = loop {
                match load(&mut *self.origin.lock().await, id).await? {
                    None if begun.elapsed() < patience => {}
                    found => break found,
                }
                sleep(RETRY_PAUSE).await;
            };
            let mut cache = self.cache.lock();
            let Some(found) = found else {
                cache.has_given_up |= !patience.is_zero();
                cache.unknown.insert(id, Instant::now());
                return Ok(self.unknown(id));
            };
            if cache.known.len() >= KNOWN_MAX {
                cache.known.clear();
            }
            let found = found.map_err(|cause| format!("schema {id} {cause}"));
            cache.has_given_up = false;
            Ok(cache.known.entry(id).or_insert(found).clone())
        })
    }
}

/// Looks up a schema with all that it refers to.
async fn load(origin: &mut Origin, id: u32) -> Result<Option<Found>, SchemaError> {
    let Some(root) = origin.get(&Wanted::Id(id.into())).await? else { return Ok(None) };
    match root["schemaType"].as_str() {
        None | Some("AVRO") => {}
        Some("JSON") => return Ok(Some(Ok(Arc::new(AvroSchema::of_json())))),
        Some(other) => return Ok(Some(Err(format!("is {other:.20}, and only Avro and JSON can be decoded")))),
    }
    let (mut entries, mut seen, mut next) = (vec![root], Vec::new(), 0);
    while let Some(references) = entries.get(next).map(|entry| entry["references"].as_array().cloned()) {
        next += 1;
        for wanted in references.iter().flatten().filter_map(Wanted::version_of) {
            if seen.len() == REFERENCES_MAX {
                return Ok(Some(Err(format!("refers to more than {REFERENCES_MAX} others"))));
            } else if !seen.contains(&wanted) {
                let Some(entry) = origin.get(&wanted).await? else { return Ok(None) };
                entries.push(entry);
                seen.push(wanted);
            }
        }
    }
    let texts: Vec<&str> = entries.iter().map(|entry: &Value| entry["schema"].as_str().unwrap_or_default()).collect();
    Ok(Some(AvroSchema::parse(texts[0], &texts[1..]).map(Arc::new)))
}
