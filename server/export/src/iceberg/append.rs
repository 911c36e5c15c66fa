//! Adds the new records of all topics to a table, as many at a time as fit into memory.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::{StreamExt, TryStreamExt, stream};
use tidemark_client::{
    Admin, Client, Isolation,
    admin::OffsetSpec,
    wire::{health::Loss, route_sources::RouteSources, topic_pattern},
};
use tidemark_query::SchemaSource;
use tidemark_table::{
    Part,
    days::{DayRows, RAW_ID, TIMESTAMP_ID},
};
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    Table,
    manifest::DataFile,
    snapshot::Change,
    state::{Place, State},
};
use crate::{failure::Failure, time};

/// A step reads for one interval, or for this long if that is shorter.
const STEP_MIN: Duration = Duration::from_secs(5);
/// A partition that has failed is left alone for one interval, or for this long if that is shorter.
const REST_MAX: Duration = Duration::from_secs(30);
/// The most files that are uploaded at once.
const UPLOADS_MAX: usize = 8;

/// The topics that match a table's pattern.
pub type Sources = RouteSources;

/// Which partitions a step reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pass {
    All,
    /// Those that have failed.
    Failed,
}

pub struct Appender {
    pub(super) name: String,
    pattern: String,
    /// It has the permissions of the table's creator.
    pub(super) client: Client,
    /// It records the losses.
    admin: Admin,
    pub(super) schemas: Option<SchemaSource>,
    /// The partition with which the last step has ended early. The next one begins behind it, so each gets its turn.
    last: Option<(String, i32)>,
    /// Why partitions cannot be read, and when they were last tried.
    failed: BTreeMap<(String, i32), (String, Instant)>,
    /// The partitions whose logs have the table's last record, with the leader epochs in which that was checked.
    pub(super) checked: BTreeMap<(String, i32), Option<i32>>,
    /// The last sentence about records that could not be decoded.
    pub undecoded: Option<String>,
}

/// What the table may lack of a partition.
pub(super) struct Unread {
    pub part: Part,
    /// The current leader epoch.
    pub epoch: Option<i32>,
    /// Whether the start is known to fit the log.
    pub is_checked: bool,
}

/// What a step will commit.
pub(super) struct Draft {
    pub state: State,
    pub rows: DayRows,
    pub losses: Vec<Loss>,
}

impl Appender {
    pub fn new(name: &str, pattern: &str, client: Client, admin: Admin, schemas: Option<SchemaSource>) -> Self {
        let [name, pattern] = [name, pattern].map(str::to_owned);
        Self {
            name,
            pattern,
            client,
            admin,
            schemas,
            last: None,
            failed: BTreeMap::new(),
            checked: BTreeMap::new(),
            undecoded: None,
        }
    }

    /// Returns the partitions that cannot be read, each with the cause.
    pub fn failures(&self) -> impl ExactSizeIterator<Item = (&(String, i32), &String)> {
        self.failed.iter().map(|(place, (cause, _))| (place, cause))
    }

    /// Returns how long it waits before it tries such a partition again.
    pub fn rest(table: &Table) -> Duration {
        table.terms.interval.min(REST_MAX)
    }

    /// Makes this the table's writer. The topics that the table lacks begin with their oldest records.
    pub async fn take_over(
        &self,
        table: &mut Table,
        sources: &Sources,
        cluster: &str,
        id: Uuid,
    ) -> Result<(), Failure> {
        let mut state = table.state.clone();
        cluster.clone_into(&mut state.cluster);
        state.writers.push(id);
        let mut new = partitions_of(sources, OffsetSpec::Earliest);
        new.retain(|(topic, ..)| !state.positions.has(topic));
        for (name, partition, listed) in self.client.admin().list_offsets(&new).await {
            let topic = state.positions.topic(&name);
            topic.id = sources.topics[&name].id;
            topic.partitions.entry(partition).or_default().offset =
                listed.ok().and_then(|listed| listed.offset).unwrap_or(0);
        }
        table.commit(state, Change::default()).await
    }

    /// Commits the records that one step reads. Returns whether these were all.
    pub async fn step(&mut self, table: &mut Table, sources: &Sources, pass: Pass) -> Result<bool, Failure> {
        let began = Instant::now();
        let mut state = table.state.clone();
        let losses = Vec::from_iter(self.follow_topics(table, &mut state, sources));
        let parts = self.unread(table, &state, sources, pass).await;
        self.choose_first_types(&mut state, sources, &parts).await;
        let rows = DayRows::new(state.schema.clone(), table.terms.file_bytes / 2, table.terms.environment.now_ms());
        let mut draft = Draft { state, rows, losses };
        let mut is_complete = true;
        for unread in parts {
            let place = (unread.part.topic.clone(), unread.part.partition);
            match self.read(table, &mut draft, unread, &sources.topics[&place.0].payload).await {
                Ok(has_ended) => {
                    self.failed.remove(&place);
                    is_complete &= has_ended;
                }
                Err(failure) => self.note_failure(place.clone(), &failure),
            }
            if draft.rows.is_full() || began.elapsed() >= table.terms.interval.max(STEP_MIN) {
                self.last = Some(place);
                is_complete = false;
                break;
            }
        }
        // A check counts only together with the position that it has corrected.
        self.commit(table, draft).await.inspect_err(|_| self.checked.clear())?;
        Ok(is_complete)
    }

    fn note_failure(&mut self, place: (String, i32), failure: &Failure) {
        self.failed.insert(place, (failure.cause().to_owned(), Instant::now()));
    }

    /// Notes the topics that are new, deleted, or created again. Nobody knows what a deleted topic got after the last step.
    fn follow_topics(&self, table: &Table, state: &mut State, sources: &Sources) -> Option<Loss> {
        let mut deleted = BTreeSet::new();
        for (name, known) in table.state.positions.0.iter() {
            let is_there = sources.topics.get(name).is_some_and(|topic| topic.id == known.id);
            let is_wanted = topic_pattern::matches(&self.pattern, name) && !sources.forbidden.contains_key(name);
            if is_wanted && !is_there && !known.is_deleted {
                state.positions.topic(name).is_deleted = true;
                deleted.insert(name);
            }
        }
        for (name, source) in &sources.topics {
            if state.positions.0.get(name).is_none_or(|known| known.id != source.id || known.is_deleted) {
                let topic = state.positions.topic(name);
                topic.is_deleted = false;
                if std::mem::replace(&mut topic.id, source.id) != source.id {
                    topic.births = None;
                    for place in topic.partitions.values_mut() {
                        *place = Place { rows_end: place.rows_end, missed: place.missed, ..Place::default() };
                    }
                }
            }
        }
        let others = if deleted.len() > 1 { format!(" and {} more", deleted.len() - 1) } else { String::new() };
        let message = format!(
            "the table {} lacks the records that it had not read when topic {}{others} was deleted, if there were any; it \
             had last changed at {}",
            self.name,
            deleted.first()?,
            time::format(table.metadata.last_updated_ms)
        );
        Some(Loss::new(format!("table/{}/{}", table.id(), table.version), message))
    }

    /// Returns what the table lacks, beginning with the partition whose turn it is.
    async fn unread(&mut self, table: &Table, state: &State, sources: &Sources, pass: Pass) -> Vec<Unread> {
        self.failed.retain(|(topic, _), _| sources.topics.contains_key(topic));
        self.checked.retain(|(topic, _), _| sources.topics.contains_key(topic));
        let mut wanted = partitions_of(sources, OffsetSpec::Latest);
        wanted.retain(|(topic, partition, _)| match self.failed.get(&((*topic).to_owned(), *partition)) {
            Some((_, tried)) => tried.elapsed() >= Self::rest(table) / 2,
            None => pass == Pass::All,
        });
        let mut parts = Vec::new();
        for (topic, partition, listed) in self.client.admin().list_offsets_for(&wanted, Isolation::ReadCommitted).await
        {
            let known = &state.positions.0[&topic];
            let start = known.position(partition);
            let place = (topic.clone(), partition);
            let (end, epoch) = match listed {
                Ok(listed) => (listed.offset.unwrap_or(0), listed.leader_epoch),
                Err(error) => {
                    self.note_failure(place, &error.into());
                    continue;
                }
            };
            let is_checked = self.checked.get(&place) == Some(&epoch) && start.offset <= end;
            if is_checked && start.offset == end {
                self.failed.remove(&place);
            } else {
                let part = Part { topic, partition, start, end, held_back: 0 };
                parts.push(Unread { part, epoch, is_checked });
            }
        }
        let last = self.last.take();
        parts.sort_by_cached_key(|Unread { part, .. }| {
            let place = Some((part.topic.clone(), part.partition));
            (place <= last, place)
        });
        parts
    }

    async fn commit(&self, table: &mut Table, Draft { mut state, mut rows, losses }: Draft) -> Result<(), Failure> {
        drop_known(table, &mut rows).await?;
        state.schema = rows.schema().clone();
        let mut files = Vec::new();
        while let Some((day, file)) = rows.next_file().await? {
            let raw = file.columns.iter().find(|column| column.id == RAW_ID);
            state.misfits += raw.map_or(0, |raw| file.rows - raw.nulls);
            files.push((day, file));
        }
        let uploads: Vec<_> = files.into_iter().map(|(day, file)| table.store_file(day, file)).collect();
        let added: Vec<DataFile> = stream::iter(uploads).buffered(UPLOADS_MAX).try_collect().await?;
        // No position passes a loss before the cluster has that.
        if !losses.is_empty() {
            self.admin.record_losses(&losses).await?;
        }
        if added.is_empty() && state == table.state {
            return Ok(());
        }
        table.commit(state, Change { added, ..Change::default() }).await
    }
}

fn partitions_of(sources: &Sources, spec: OffsetSpec) -> Vec<(&str, i32, OffsetSpec)> {
    let topics = sources.topics.iter();
    topics.flat_map(|(name, topic)| (0..topic.partitions).map(move |index| (name.as_str(), index, spec))).collect()
}

/// Drops the rows that the table has already.
async fn drop_known(table: &Table, rows: &mut DayRows) -> Result<(), Failure> {
    let Some(doubted) = rows.doubted_timestamps() else { return Ok(()) };
    for manifest in &table.manifests {
        for entry in manifest.read(&table.objects).await? {
            let bounds = entry.data_file.bounds_of(TIMESTAMP_ID);
            if bounds.is_none_or(|(first, last)| first <= *doubted.end() && last >= *doubted.start()) {
                rows.drop_those_in(table.objects.read(&entry.data_file.file_path).await?).await?;
            }
        }
    }
    Ok(())
}
