//! Reads the topic in which a registry keeps its schemas, and finds the context that an id belongs to.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use serde_json::Value;
use tidemark_client::{Bound, Client, Cursor, Event, Order, TopicReader, TopicReaderConfig};

use super::{
    SchemaError,
    name::{Wanted, split_subject},
};

/// The most bytes of schemas that are kept.
const BYTES_MAX: usize = 32 << 20;

/// What was read of a registry's topic.
#[derive(Debug)]
pub(super) struct SchemasTopic {
    client: Client,
    pub name: String,
    /// The context that the user has chosen.
    context: Option<String>,
    cursor: Option<Cursor>,
    /// The latest entry in each context.
    entries: HashMap<Wanted, BTreeMap<String, Bytes>>,
    /// The ids of each subject.
    subjects: HashMap<String, Vec<u64>>,
    bytes: usize,
}

impl SchemasTopic {
    /// `name` may end with a context, as `_schemas:.plant` does.
    pub fn new(client: Client, name: &str) -> Self {
        let (name, context) = name
            .split_once(':')
            .map_or((name, None), |(name, context)| (name, Some(context.trim_matches(['.', ':']).to_owned())));
        Self {
            client,
            name: name.to_owned(),
            context,
            cursor: None,
            entries: HashMap::new(),
            subjects: HashMap::new(),
            bytes: 0,
        }
    }

    /// Returns the entry of a schema that is used under `subject`, or the different entries that it may be.
    pub async fn get(&mut self, wanted: &Wanted, subject: &str) -> Result<Vec<Value>, SchemaError> {
        // An id that is known from one context may have been given out in another since.
        if matches!(wanted, Wanted::Id(_)) || !self.entries.contains_key(wanted) {
            self.catch_up().await?;
        }
        let contexts = if let Wanted::Id(id) = wanted { self.contexts(*id, subject) } else { Vec::new() };
        let all = self.entries.get(wanted).into_iter().flatten();
        let chosen = all.filter(|(context, _)| contexts.is_empty() || contexts.contains(&context.as_str()));
        let mut entries: Vec<Value> = chosen.filter_map(|(_, entry)| serde_json::from_slice(entry).ok()).collect();
        // References are resolved within their context, so equal texts may differ through them.
        entries.dedup_by(|one, other| one["schema"] == other["schema"] && one["references"][0].is_null());
        Ok(entries)
    }

    /// Returns the contexts whose subjects fit best, or none if no subject fits.
    fn contexts(&self, id: u64, wanted: &str) -> Vec<&str> {
        if let Some(context) = &self.context {
            return vec![context];
        }
        let topic_and_hyphen = wanted.trim_end_matches(char::is_alphabetic);
        let ranked = self.subjects.iter().filter_map(|(subject, ids)| {
            let (context, name) = split_subject(subject);
            // A mirror puts the name of the site before that of the topic.
            let rank = match wanted.strip_suffix(name).map(|site| (site, site.strip_suffix('.'))) {
                Some((site, name)) if site.is_empty() || name == Some(context) => 2,
                Some((_, Some(_))) => 1,
                // Another strategy has the name of the record after that of the topic.
                _ if name.starts_with(topic_and_hyphen)
                    && ids.contains(&id)
                    && !name.ends_with("-value")
                    && !name.ends_with("-key") =>
                {
                    0
                }
                _ => return None,
            };
            Some(((rank, ids.contains(&id)), context))
        });
        let best = ranked.clone().map(|(rank, _)| rank).max();
        ranked.filter(|(rank, _)| Some(*rank) == best).map(|(_, context)| context).collect()
    }

    /// Deleted schemas are kept, because old records still have their ids.
    async fn catch_up(&mut self) -> Result<(), SchemaError> {
        if self.cursor.is_none() {
            (self.entries, self.subjects, self.bytes) = Default::default();
        }
        let from = self.cursor.take().map_or(Bound::Earliest, Bound::Cursor);
        let config =
            TopicReaderConfig { from, order: Order::Arrival, fetch_bytes: 1 << 20, ..TopicReaderConfig::default() };
        let mut reader = TopicReader::open(self.client.clone(), &self.name, config).await?;
        while let Some(event) = reader.next().await? {
            if let Event::Record(_, record) = event {
                self.add(&record.value.unwrap_or_default());
            }
            if self.bytes > BYTES_MAX {
                let (name, limit) = (&self.name, BYTES_MAX >> 20);
                return Err(SchemaError::Registry(format!(
                    "topic {name} has over {limit} MiB of schemas; use its registry"
                )));
            }
        }
        self.cursor = Some(reader.cursor());
        Ok(())
    }

    fn add(&mut self, text: &Bytes) {
        let entry: Value = serde_json::from_slice(text).unwrap_or_default();
        let Some(id) = entry["id"].as_u64().filter(|_| entry["schema"].is_string()) else { return };
        let subject = entry["subject"].as_str().unwrap_or_default();
        let guid = ["guid", "md5"].iter().find_map(|name| uuid::Uuid::parse_str(entry[name].as_str()?).ok());
        for name in
            [Some(Wanted::Id(id)), Wanted::version_of(&entry, ""), guid.map(|guid| Wanted::Guid(guid.as_u128()))]
                .into_iter()
                .flatten()
        {
            let context = if matches!(name, Wanted::Id(_)) { split_subject(subject).0 } else { "" };
            self.entries.entry(name).or_default().insert(context.to_owned(), text.clone());
        }
        self.subjects.entry(subject.to_owned()).or_default().push(id);
        self.bytes += text.len();
    }
}
