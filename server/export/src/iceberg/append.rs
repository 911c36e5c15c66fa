//! Adds the new records of all topics to a table, as many at a time as fit into memory.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::{StreamExt, TryStreamExt, stream};
use tidemark_client::{
    Admin, Client, Isolation,
    admin::OffsetSpec,
    wire::{health::Loss, route_sources::RouteSources},
};
use tidemark_query::SchemaSource;
use tidemark_table::{
    Part,
    days::{DayRows, RAW_ID, TIMESTAMP_ID},
};
use tokio::time::Instant;
use uuid::Uuid;

use super::{Table, manifest::DataFile, snapshot::Change, state::State, topics::partitions_of};
use crate::failure::Failure;

/// A step reads for one interval, or for this long if that is shorter.
const STEP_MIN: Duration = Duration::from_secs(5);
/// A partition that has failed is left alone for one interval, or for this long if that is shorter.
const REST_MAX: Duration = Duration::from_secs(30);
/// The most files that are uploaded at once.
const UPLOADS_MAX: usize = 8;

/// The topics that match a table's pattern.
#[derive(Debug)]
pub struct Sources {
    pub present: RouteSources,
    /// Those of them that are copies, to which no producer writes.
    pub copies: BTreeSet<String>,
    /// Those that come from a backup: the epoch of their restore, and the ends of their partitions in the backup.
    pub restored: BTreeMap<String, (i32, Vec<i64>)>,
    /// The deleted ones that the cluster still knows, with their ids and the times of their deletion.
    pub deleted: Vec<(String, Uuid, i64)>,
}

/// Which partitions a step reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pass {
    All,
    /// Those that have failed.
    Failed,
}

pub struct Appender {
    pub(super) name: String,
    pub(super) pattern: String,
    /// It has the permissions of the table's creator.
    pub(super) client: Client,
    /// It has the broker's permissions.
    pub(super) admin: Admin,
    pub(super) schemas: Option<SchemaSource>,
    /// The partition with which the last step has ended early. The next one begins behind it, so each gets its turn.
    last: Option<(String, i32)>,
    /// Why partitions cannot be read, and when they were last tried.
    failed: BTreeMap<(String, i32), (String, Instant)>,
    /// The partitions whose logs have the table's last record, with the leader epochs in which that was checked.
    pub(super) checked: BTreeMap<(String, i32), Option<i32>>,
    /// Since when partitions have waited for a schema.
    pub(super) awaiting_schema: BTreeMap<(String, i32), Instant>,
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
            awaiting_schema: BTreeMap::new(),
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

    /// Commits the records that one step reads. Returns whether these were all.
    pub async fn step(&mut self, table: &mut Table, sources: &Sources, pass: Pass) -> Result<bool, Failure> {
        let began = Instant::now();
        let mut state = table.state.clone();
        let losses = Vec::from_iter(self.follow_topics(table, &mut state, sources).await);
        let parts = self.unread(table, &state, sources, pass).await;
        self.choose_first_types(&mut state, sources, &parts).await;
        let rows = DayRows::new(state.schema.clone(), table.terms.file_bytes / 2, table.terms.environment.now_ms());
        let mut draft = Draft { state, rows, losses };
        let mut is_complete = true;
        for unread in parts {
            let place = (unread.part.topic.clone(), unread.part.partition);
            match self.read(table, &mut draft, unread, sources).await {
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

    /// Returns what the table lacks, beginning with the partition whose turn it is.
    async fn unread(&mut self, table: &Table, state: &State, sources: &Sources, pass: Pass) -> Vec<Unread> {
        self.failed.retain(|(topic, _), _| sources.present.topics.contains_key(topic));
        self.awaiting_schema.retain(|(topic, _), _| sources.present.topics.contains_key(topic));
        self.checked.retain(|(topic, _), _| sources.present.topics.contains_key(topic));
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
