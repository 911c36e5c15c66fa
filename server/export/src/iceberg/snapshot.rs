//! Writes the manifests and the manifest list of a new snapshot.

use std::collections::{BTreeMap, BTreeSet};

use tidemark_table::days::{Day, DayFile};

use super::{
    Table, avro,
    manifest::{ADDED, DELETED, DataFile, Days, EXISTING, Entry, Manifest, schema_of_entries, schema_of_list},
    metadata::{Schema, Snapshot, fields_of_spec, spec_of},
    objects::{DATA, MANIFESTS},
};
use crate::{failure::Failure, time};

pub(super) const DAY_MS: i64 = 86_400_000;
/// The most entries in a manifest.
pub(super) const ENTRIES_MAX: usize = 512;

/// What a snapshot changes.
#[derive(Debug, Default)]
pub(super) struct Change {
    pub added: Vec<DataFile>,
    /// The URLs of the files that the added ones replace.
    pub removed: BTreeSet<String>,
    /// The URLs of the manifests that are written anew, among which are those of the removed files.
    pub rewritten: BTreeSet<String>,
}

impl Change {
    pub fn is_empty(&self) -> bool {
        self.added.is_empty() && self.rewritten.is_empty()
    }
}

/// Collects entries, and stores them when they fill a manifest.
struct Manifests<'a> {
    table: &'a Table,
    schema: &'a Schema,
    snapshot_id: i64,
    /// The entries by their partition spec.
    open: BTreeMap<i32, Vec<Entry>>,
    written: Vec<Manifest>,
}

/// The number of files, of rows and of bytes.
fn sums<'a>(files: impl IntoIterator<Item = &'a DataFile>) -> [i64; 3] {
    files.into_iter().fold([0; 3], |[count, rows, bytes], file| {
        [count + 1, rows + file.record_count, bytes + file.file_size_in_bytes]
    })
}

impl Table {
    /// `manifests` are those of the current snapshot, and become those of the new one.
    pub(super) async fn write_snapshot(
        &self,
        manifests: &mut Vec<Manifest>,
        schema: &Schema,
        change: Change,
    ) -> Result<Snapshot, Failure> {
        let version = self.version + 1;
        let snapshot_id = (self.terms.environment.random().u64() >> 1) as i64;
        let mut new = Manifests { table: self, schema, snapshot_id, open: BTreeMap::new(), written: Vec::new() };
        let mut removed = Vec::new();
        for manifest in manifests.iter().filter(|manifest| change.rewritten.contains(&manifest.manifest_path)) {
            for entry in manifest.read(&self.objects).await? {
                if change.removed.contains(&entry.data_file.file_path) {
                    removed.push(entry.data_file.clone());
                    new.add(Entry { status: DELETED, snapshot_id: Some(snapshot_id), ..entry }).await?;
                } else {
                    new.add(Entry { status: EXISTING, ..entry }).await?;
                }
            }
        }
        let is_append = change.rewritten.is_empty();
        let summary = self.summary(is_append, sums(&change.added), sums(&removed))?;
        for data_file in change.added {
            let sequence_number = Some(version as i64);
            let snapshot_id = Some(snapshot_id);
            new.add(Entry {
                status: ADDED,
                snapshot_id,
                sequence_number,
                file_sequence_number: sequence_number,
                data_file,
            })
            .await?;
        }
        while let Some((spec, entries)) = new.open.pop_first() {
            new.store(spec, &entries).await?;
        }
        manifests.retain(|manifest| manifest.files() > 0 && !change.rewritten.contains(&manifest.manifest_path));
        manifests.append(&mut new.written);
        let parent_snapshot_id = self.metadata.snapshots.last().map(|parent| parent.snapshot_id);
        let header = [
            ("snapshot-id", snapshot_id.to_string()),
            ("parent-snapshot-id", serde_json::Value::from(parent_snapshot_id).to_string()),
            ("sequence-number", version.to_string()),
            ("format-version", "2".to_owned()),
        ];
        let list = avro::encode(schema_of_list(), &header, manifests)?;
        Ok(Snapshot {
            snapshot_id,
            parent_snapshot_id,
            sequence_number: version,
            timestamp_ms: self.terms.environment.now_ms(),
            manifest_list: self.objects.add(&format!("{MANIFESTS}/list"), version, "avro", list).await?,
            summary,
            schema_id: schema.schema_id,
        })
    }

    fn summary(
        &self,
        is_append: bool,
        added: [i64; 3],
        removed: [i64; 3],
    ) -> Result<BTreeMap<String, String>, Failure> {
        if !is_append && added[1] != removed[1] {
            return Err(Failure::new(format!("a merge would replace {} rows by {}", removed[1], added[1])));
        }
        let names = [
            ["added-data-files", "deleted-data-files", "total-data-files"],
            ["added-records", "deleted-records", "total-records"],
            ["added-files-size", "removed-files-size", "total-files-size"],
        ];
        let mut summary = BTreeMap::from([("operation", if is_append { "append" } else { "replace" }.to_owned())]);
        for (index, [more, fewer, total]) in names.into_iter().enumerate() {
            let before = self.metadata.snapshots.last().map_or(0, |parent| parent.count(total)) as i64;
            summary.insert(total, (before + added[index] - removed[index]).to_string());
            let changes = [(more, added[index]), (fewer, removed[index])].into_iter().filter(|(_, count)| *count > 0);
            summary.extend(changes.map(|(name, count)| (name, count.to_string())));
        }
        // Readers count rows without opening a file only if they know that none are deleted.
        let deletes = ["total-delete-files", "total-position-deletes", "total-equality-deletes"];
        summary.extend(deletes.map(|name| (name, "0".to_owned())));
        Ok(summary.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }
}

impl Manifests<'_> {
    async fn add(&mut self, entry: Entry) -> Result<(), Failure> {
        let spec = spec_of(entry.data_file.day());
        let entries = self.open.entry(spec).or_default();
        entries.push(entry);
        if entries.len() == ENTRIES_MAX {
            let entries = self.open.remove(&spec).unwrap_or_default();
            self.store(spec, &entries).await?;
        }
        Ok(())
    }

    async fn store(&mut self, spec: i32, entries: &[Entry]) -> Result<(), Failure> {
        let header = [
            ("schema", serde_json::to_string(self.schema).map_err(Failure::new)?),
            ("schema-id", self.schema.schema_id.to_string()),
            ("partition-spec", fields_of_spec(spec).to_string()),
            ("partition-spec-id", spec.to_string()),
            ("format-version", "2".to_owned()),
            ("content", "data".to_owned()),
        ];
        let file = avro::encode(schema_of_entries(spec), &header, entries)?;
        let version = self.table.version + 1;
        let with = |status| sums(entries.iter().filter(|entry| entry.status == status).map(|entry| &entry.data_file));
        let [added, existing, deleted] = [ADDED, EXISTING, DELETED].map(with);
        let days = || entries.iter().filter_map(|entry| entry.data_file.day());
        let live = entries.iter().filter(|entry| entry.status != DELETED);
        self.written.push(Manifest {
            manifest_length: file.len() as i64,
            manifest_path: self.table.objects.add(&format!("{MANIFESTS}/files"), version, "avro", file).await?,
            partition_spec_id: spec,
            content: 0,
            sequence_number: version as i64,
            min_sequence_number: live.filter_map(|entry| entry.sequence_number).min().unwrap_or(version as i64),
            added_snapshot_id: self.snapshot_id,
            added_files_count: added[0] as i32,
            existing_files_count: existing[0] as i32,
            deleted_files_count: deleted[0] as i32,
            added_rows_count: added[1],
            existing_rows_count: existing[1],
            deleted_rows_count: deleted[1],
            partitions: Some(Vec::from_iter(
                days().min().zip(days().max()).map(|(first, last)| Days::new(first, last)),
            )),
        });
        Ok(())
    }
}

impl Table {
    /// Stores a data file for the next version.
    pub(super) async fn store_file(&self, day: Day, file: DayFile) -> Result<DataFile, Failure> {
        let date = day.map(|day| time::format(i64::from(day) * DAY_MS));
        let stem = format!("{DATA}/{}", date.as_deref().and_then(|date| date.get(..10)).unwrap_or("undated"));
        let url = self.objects.add(&stem, self.version + 1, "parquet", file.bytes.clone()).await?;
        Ok(DataFile::new(url, day, &file))
    }
}
