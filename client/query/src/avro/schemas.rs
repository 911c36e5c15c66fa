//! The schemas of one registry by their subjects and ids. Each is looked up once.

use std::{collections::HashMap, sync::Arc, time::Duration};

use serde_json::Value;
use tidemark_system::Mutex;
use tokio::time::{Instant, sleep};

use super::{
    AvroSchema, SchemaError,
    name::{Wanted, split_subject},
    source::Origin,
};

/// Beyond this many ids, all are forgotten.
const IDS_MAX: usize = 2000;
/// How long an id counts as unknown before it is looked up again.
const UNKNOWN_FOR: Duration = Duration::from_secs(10);
/// The most unknown ids that are looked up in that time, because other binary data has a new "id" in every record. The
/// limit holds for each subject, and for plausible ids apart from others, so that such data cannot use it up for Avro.
const UNKNOWN_MAX: usize = 100;
/// The most schemas that one schema may refer to.
const REFERENCES_MAX: usize = 100;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Why data cannot be decoded.
#[derive(Debug, Clone)]
pub(crate) enum Undecoded {
    /// Its schema is not known, but may be later.
    Pending(String),
    Final(String),
}

type Found = Result<Arc<AvroSchema>, Undecoded>;

/// The schemas of a registry or of its topic.
#[derive(Debug)]
pub(crate) struct Schemas {
    /// Only one task looks up at a time.
    origin: tokio::sync::Mutex<Origin>,
    subjects: Mutex<HashMap<String, Subject>>,
    /// A wait for a schema was in vain. There is no other until one is found.
    has_given_up: Mutex<bool>,
}

#[derive(Debug, Default)]
struct Subject {
    known: HashMap<Wanted, Found>,
    /// When each unknown id was looked up, and with which result.
    unknown: HashMap<Wanted, (Instant, String)>,
}

fn unknown(id: &Wanted, cause: String) -> Found {
    Err(if id.is_plausible() { Undecoded::Pending(cause) } else { Undecoded::Final(cause) })
}

impl Schemas {
    pub(super) fn new(origin: Origin) -> Self {
        Self { origin: origin.into(), subjects: Mutex::default(), has_given_up: Mutex::default() }
    }

    pub(crate) async fn get(&self, subject: &str, id: Wanted, patience: Duration) -> Result<Found, SchemaError> {
        match self.cached(subject, &id) {
            Some(found) => Ok(found),
            None => self.look_up(subject, id, patience).await,
        }
    }

    fn cached(&self, subject: &str, id: &Wanted) -> Option<Found> {
        let mut subjects = self.subjects.lock();
        let subject = subjects.get_mut(subject)?;
        if let Some(found) = subject.known.get(id) {
            return Some(found.clone());
        }
        let now = Instant::now();
        subject.unknown.retain(|_, (at, _)| now - *at < UNKNOWN_FOR);
        let is_full =
            subject.unknown.keys().filter(|other| other.is_plausible() == id.is_plausible()).count() >= UNKNOWN_MAX;
        let cause = subject.unknown.get(id).map(|(_, cause)| cause.clone());
        let cause = cause.or_else(|| {
            is_full.then(|| format!("schema {id} was not looked up, because {UNKNOWN_MAX} other ids were unknown"))
        });
        Some(unknown(id, cause?))
    }

    async fn look_up(&self, subject: &str, id: Wanted, patience: Duration) -> Result<Found, SchemaError> {
        let (begun, waits) = (Instant::now(), !patience.is_zero() && id.is_plausible() && !*self.has_given_up.lock());
        let found = loop {
            match load(&mut *self.origin.lock().await, subject, &id).await? {
                Err(Undecoded::Pending(_)) if waits && begun.elapsed() < patience => {}
                found => break found,
            }
            sleep(RETRY_PAUSE).await;
        };
        let mut subjects = self.subjects.lock();
        if subjects.values().map(|subject| 1 + subject.known.len() + subject.unknown.len() / 10).sum::<usize>()
            >= IDS_MAX
        {
            subjects.clear();
        }
        let subject = subjects.entry(subject.to_owned()).or_default();
        if let Err(Undecoded::Pending(cause)) = found {
            *self.has_given_up.lock() |= waits;
            subject.unknown.insert(id.clone(), (Instant::now(), cause.clone()));
            return Ok(unknown(&id, cause));
        }
        *self.has_given_up.lock() = false;
        Ok(subject.known.entry(id).or_insert(found).clone())
    }
}

fn context_of(entry: &Value) -> &str {
    split_subject(entry["subject"].as_str().unwrap_or_default()).0
}

/// Looks up a schema with all that it refers to.
async fn load(origin: &mut Origin, subject: &str, id: &Wanted) -> Result<Found, SchemaError> {
    let pending = |cause| Ok(Err(Undecoded::Pending(cause)));
    let unusable = |cause: String| Undecoded::Final(format!("schema {id} {cause}"));
    let (mut entries, mut seen, mut next) = (origin.get(id, subject).await?, Vec::new(), 0);
    match &entries[..] {
        [] => return pending(format!("{origin} has no schema with the id {id}")),
        [root] => match root["schemaType"].as_str() {
            None | Some("AVRO" | "PROTOBUF") => {}
            Some("JSON") => return Ok(Ok(Arc::new(AvroSchema::of_json()))),
            Some(other) => {
                return Ok(Err(unusable(format!("is {other:.20}, and only Avro, Protobuf and JSON can be decoded"))));
            }
        },
        [one, other, ..] => {
            let [one, other] = [one, other].map(context_of);
            return pending(format!(
                "the id {id} has different schemas in the contexts `.{one:.60}` and `.{other:.60}`; name the context, as in {origin}:.{other:.60}"
            ));
        }
    }
    while let Some(entry) = entries.get(next) {
        next += 1;
        let references = entry["references"].as_array().into_iter().flatten();
        for wanted in
            references.filter_map(|reference| Wanted::version_of(reference, context_of(entry))).collect::<Vec<_>>()
        {
            if seen.len() == REFERENCES_MAX {
                return Ok(Err(unusable(format!("refers to more than {REFERENCES_MAX} others"))));
            } else if !seen.contains(&wanted) {
                let Some(entry) = origin.get(&wanted, subject).await?.pop() else {
                    return pending(format!("{origin} lacks {wanted}, to which schema {id} refers"));
                };
                entries.push(entry);
                seen.push(wanted);
            }
        }
    }
    let texts: Vec<&str> = entries.iter().map(|entry| entry["schema"].as_str().unwrap_or_default()).collect();
    if entries[0]["schemaType"] == "PROTOBUF" {
        let mut read = |name: &str| {
            let wanted = entries.iter().find_map(|entry| {
                let reference = entry["references"].as_array()?.iter().find(|reference| reference["name"] == name)?;
                Wanted::version_of(reference, context_of(entry))
            })?;
            Some(texts[1 + seen.iter().position(|known| *known == wanted)?].to_owned())
        };
        return Ok(AvroSchema::of_protobuf(texts[0], &mut read).map(Arc::new).map_err(unusable));
    }
    Ok(AvroSchema::parse(texts[0], &texts[1..]).map(Arc::new).map_err(unusable))
}
