//! One version of a table: how it is created, loaded, and followed by the next.

use std::time::Duration;

use bytes::Bytes;
use tidemark_store::{ErrorKind, SharedStore, require_conditions};
use tidemark_system::Environment;
use uuid::Uuid;

use super::{
    Positions, avro,
    manifest::Manifest,
    metadata::{Metadata, STATE, VERSION},
    objects::{self, HINT, METADATA, Objects, damaged, metadata_name, version_of_metadata},
    snapshot::Change,
    state::{FORMAT, State},
};
use crate::failure::Failure;

/// What the writer of a table is told.
#[derive(Debug, Clone)]
pub struct Terms {
    pub interval: Duration,
    /// How long a snapshot stays after the next one has replaced it.
    pub snapshot_life: Duration,
    /// The size of a file that is not merged any more is between half of this and this.
    pub file_bytes: usize,
    pub environment: Environment,
}

#[derive(Debug, Clone, Default)]
pub struct Totals {
    pub rows: u64,
    pub files: u64,
    pub bytes: u64,
    /// The fields that have a column.
    pub fields: usize,
    pub misfits: u64,
    /// The deletions of topics up to this time are accounted for.
    pub deletions_seen_ms: i64,
    pub undecoded: u64,
    pub undecoded_example: String,
    /// The time of the newest snapshot.
    pub updated_ms: Option<i64>,
}

#[derive(Debug)]
pub struct Table {
    pub(super) objects: Objects,
    pub(super) terms: Terms,
    pub(super) version: u64,
    pub(super) metadata: Metadata,
    pub(super) state: State,
    pub(super) manifests: Vec<Manifest>,
    /// The names in the folder of the metadata, as they were last listed.
    pub(super) listed: Vec<String>,
}

async fn list(objects: &Objects) -> Result<Vec<String>, Failure> {
    Ok(objects.store.list(METADATA).await?.objects.into_iter().map(|object| object.name).collect())
}

fn newest(objects: &Objects, listed: &[String]) -> Result<u64, Failure> {
    listed.iter().filter_map(|name| version_of_metadata(name)).max().ok_or_else(|| {
        Failure::new(format!("{} has no table any more", objects.location))
            .next("bring its files back or mount its folder; to begin anew, delete the table and create it again")
    })
}

/// The newest version of a table, for its readers.
#[derive(Debug)]
pub struct Newest {
    pub url: String,
    pub json: Bytes,
    /// All topics that the table has ever read.
    pub topics: Vec<String>,
}

impl Newest {
    pub async fn load(store: SharedStore) -> Result<Self, Failure> {
        let objects = Objects::new(store);
        let name = metadata_name(newest(&objects, &list(&objects).await?)?);
        let url = objects.url_of(&name);
        let json = objects.store.get(&name, None).await?;
        let parsed: serde_json::Value = serde_json::from_slice(&json).map_err(|error| damaged(&url, error))?;
        let state = read_state(&objects, parsed["properties"][STATE].as_str().unwrap_or_default()).await?;
        Ok(Self { url, json, topics: state.positions.0.keys().cloned().collect() })
    }
}

impl Table {
    /// Returns the table in a store, and creates an empty one if the store is empty.
    pub async fn load_or_create(store: SharedStore, terms: Terms, cluster: &str) -> Result<Self, Failure> {
        let objects = Objects::new(store.clone());
        let listed = list(&objects).await?;
        if newest(&objects, &listed).is_ok() {
            require_conditions(&*store, terms.environment.random()).await?;
            return Self::load(store, terms).await;
        }
        let top = store.list("").await?;
        let folders = top.folders.into_iter().filter(|name| ![METADATA, "lost+found"].contains(&name.as_str()));
        let names = top.objects.into_iter().map(|object| object.name).chain(folders);
        let mut foreign = names.chain(listed.into_iter().filter(|name| objects::parse(name).is_none()));
        if let Some(name) = foreign.find(|name| !name.starts_with(['.', '_'])) {
            let failure = Failure::new(format!("{} has other files, such as {name}", objects.location));
            return Err(failure.next("give each table a folder of its own"));
        }
        require_conditions(&*store, terms.environment.random()).await?;
        let metadata = Metadata::new(terms.environment.random().uuid(), objects.location.clone());
        let state = State {
            format: FORMAT,
            cluster: cluster.to_owned(),
            deletions_seen_ms: terms.environment.now_ms(),
            ..State::default()
        };
        let mut table = Self {
            objects,
            terms,
            version: 0,
            metadata,
            state: state.clone(),
            manifests: Vec::new(),
            listed: Vec::new(),
        };
        table.commit(state, Change::default()).await?;
        Ok(table)
    }

    /// Loads the newest version.
    pub async fn load(store: SharedStore, terms: Terms) -> Result<Self, Failure> {
        let objects = Objects::new(store);
        let listed = list(&objects).await?;
        let version = newest(&objects, &listed)?;
        let name = metadata_name(version);
        let url = objects.url_of(&name);
        let text = objects.store.get(&name, None).await?;
        let json: serde_json::Value = serde_json::from_slice(&text).map_err(|error| damaged(&url, error))?;
        let state_url = json["properties"][STATE].as_str().unwrap_or_default().to_owned();
        if json["properties"][VERSION].as_str().and_then(|text| text.parse().ok()) != Some(version) {
            let failure = Failure::new(format!("another program has written {url}, and only Tidemark may write there"));
            return Err(failure.next(match state_url.is_empty() {
                true => "give each table a folder of its own",
                false => "delete that file, which undoes its change",
            }));
        }
        let metadata: Metadata = serde_json::from_value(json).map_err(|error| damaged(&url, error))?;
        if metadata.location != objects.location {
            let failure =
                Failure::new(format!("the table in {} names its files in {}", objects.location, metadata.location));
            return Err(failure.next("an Iceberg table cannot move; use its first location"));
        }
        let state = read_state(&objects, &state_url).await?;
        let manifests = match metadata.snapshots.last() {
            Some(current) => avro::read(&objects, &current.manifest_list).await?,
            None => Vec::new(),
        };
        Ok(Self { objects, terms, version, metadata, state, manifests, listed })
    }

    /// Loads the newest version if that is another one.
    pub async fn refresh(&mut self) -> Result<(), Failure> {
        self.listed = list(&self.objects).await?;
        if newest(&self.objects, &self.listed)? != self.version {
            *self = Self::load(self.objects.store.clone(), self.terms.clone()).await?;
        }
        Ok(())
    }

    pub fn id(&self) -> Uuid {
        self.metadata.table_uuid
    }

    /// Returns the id of the cluster that has written it last.
    pub fn cluster(&self) -> &str {
        &self.state.cluster
    }

    /// Returns the ids of all its writers. The last is the current one.
    pub fn writers(&self) -> &[Uuid] {
        &self.state.writers
    }

    pub fn positions(&self) -> Positions {
        self.state.positions.clone()
    }

    pub fn totals(&self) -> Totals {
        let current = self.metadata.snapshots.last();
        let total = |name| current.map_or(0, |current| current.count(name));
        Totals {
            rows: total("total-records"),
            files: total("total-data-files"),
            bytes: total("total-files-size"),
            fields: self.state.schema.fields(),
            misfits: self.state.misfits,
            deletions_seen_ms: self.state.deletions_seen_ms,
            undecoded: self.state.undecoded,
            undecoded_example: self.state.undecoded_example.clone(),
            updated_ms: current.map(|current| current.timestamp_ms),
        }
    }

    /// Adds the next version. After an error, that version may exist all the same, and [`Self::refresh`] finds out.
    pub(super) async fn commit(&mut self, mut state: State, change: Change) -> Result<(), Failure> {
        let version = self.version + 1;
        let mut metadata = self.metadata.clone();
        if self.version > 0 {
            metadata.log_version(self.objects.url_of(&metadata_name(self.version)));
        }
        let schema = metadata.set_schema(&state.schema);
        let mut manifests = self.manifests.clone();
        if !change.is_empty() {
            let snapshot = self.write_snapshot(&mut manifests, &schema, change).await?;
            metadata.last_sequence_number = version;
            metadata.snapshots.push(snapshot);
        }
        let now_ms = self.terms.environment.now_ms();
        metadata.complete(now_ms, self.expiry_ms(now_ms));
        state.marks = self.marks_for(&metadata, now_ms);
        let json = serde_json::to_vec(&state).map_err(Failure::new)?;
        let state_url = self.objects.add(&format!("{METADATA}/state"), version, "json", json.into()).await?;
        metadata.properties.extend([(VERSION.to_owned(), version.to_string()), (STATE.to_owned(), state_url)]);
        let json = serde_json::to_vec(&metadata).map_err(Failure::new)?;
        match self.objects.store.create(&metadata_name(version), json.into()).await {
            Err(error) if error.kind == ErrorKind::Exists => {
                return Err(Failure::new(format!(
                    "version {version} of the table exists already, so it is loaded again"
                )));
            }
            created => created?,
        }
        self.version = version;
        self.metadata = metadata;
        self.state = state;
        self.manifests = manifests;
        Ok(self.objects.store.put(HINT, version.to_string().into()).await?)
    }

    /// Corrects the hint, which a writer may have failed to write, or may have written late.
    pub async fn check_hint(&self) -> Result<(), Failure> {
        let wanted = self.version.to_string();
        match self.objects.store.get(HINT, None).await {
            Ok(hint) if hint == wanted => Ok(()),
            Err(error) if error.kind != ErrorKind::Missing => Err(error.into()),
            _ => Ok(self.objects.store.put(HINT, wanted.into()).await?),
        }
    }
}

async fn read_state(objects: &Objects, url: &str) -> Result<State, Failure> {
    let json: serde_json::Value =
        serde_json::from_slice(&objects.read(url).await?).map_err(|error| damaged(url, error))?;
    if json["format"] != FORMAT {
        return Err(Failure::new(format!("a newer release has written {url}")).next("upgrade the brokers"));
    }
    serde_json::from_value(json).map_err(|error| damaged(url, error))
}
