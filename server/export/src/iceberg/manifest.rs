//! Iceberg's manifests, which list data files, and its manifest lists. Both are Avro files.

use apache_avro::serde::bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidemark_table::days::{Day, DayFile};

use super::{
    avro::read,
    metadata::{DAY_ID, DAY_NAME},
    objects::Objects,
};
use crate::failure::Failure;

/// The states of an entry.
pub(super) const EXISTING: i32 = 0;
pub(super) const ADDED: i32 = 1;
pub(super) const DELETED: i32 = 2;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename = "manifest_entry")]
pub(super) struct Entry {
    pub status: i32,
    pub snapshot_id: Option<i64>,
    pub sequence_number: Option<i64>,
    pub file_sequence_number: Option<i64>,
    pub data_file: DataFile,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename = "r2")]
pub(super) struct DataFile {
    content: i32,
    pub file_path: String,
    file_format: String,
    partition: Partition,
    pub record_count: i64,
    pub file_size_in_bytes: i64,
    /// These two are empty, because pyiceberg cannot show entries without them.
    column_sizes: Option<Vec<Count>>,
    nan_value_counts: Option<Vec<Count>>,
    value_counts: Option<Vec<Count>>,
    null_value_counts: Option<Vec<Count>>,
    lower_bounds: Option<Vec<Bound>>,
    upper_bounds: Option<Vec<Bound>>,
}

/// It has the day under [`DAY_NAME`], or nothing.
type Partition = std::collections::BTreeMap<String, Option<i32>>;

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Count {
    key: i32,
    value: i64,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Bound {
    key: i32,
    #[serde(with = "bytes")]
    value: Vec<u8>,
}

/// A manifest as its list describes it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename = "manifest_file")]
pub(super) struct Manifest {
    pub manifest_path: String,
    pub manifest_length: i64,
    pub partition_spec_id: i32,
    pub content: i32,
    pub sequence_number: i64,
    pub min_sequence_number: i64,
    pub added_snapshot_id: i64,
    pub added_files_count: i32,
    pub existing_files_count: i32,
    pub deleted_files_count: i32,
    pub added_rows_count: i64,
    pub existing_rows_count: i64,
    pub deleted_rows_count: i64,
    pub partitions: Option<Vec<Days>>,
}

/// The first and the last day of a manifest.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename = "r508")]
pub(super) struct Days {
    contains_null: bool,
    #[serde(with = "apache_avro::serde::bytes_opt")]
    lower_bound: Option<Vec<u8>>,
    #[serde(with = "apache_avro::serde::bytes_opt")]
    upper_bound: Option<Vec<u8>>,
}

impl Days {
    pub fn new(first: i32, last: i32) -> Self {
        let [lower_bound, upper_bound] = [first, last].map(|day| Some(day.to_le_bytes().into()));
        Self { contains_null: false, lower_bound, upper_bound }
    }
}

impl Manifest {
    pub fn files(&self) -> usize {
        (self.added_files_count + self.existing_files_count) as usize
    }

    /// Returns the entries of the files that belong to the table.
    pub async fn read(&self, objects: &Objects) -> Result<Vec<Entry>, Failure> {
        let mut entries: Vec<Entry> = read(objects, &self.manifest_path).await?;
        entries.retain(|entry| entry.status != DELETED);
        Ok(entries)
    }
}

impl DataFile {
    pub fn new(url: String, day: Day, file: &DayFile) -> Self {
        let counts = |count: &dyn Fn(u64) -> u64| {
            Some(file.columns.iter().map(|one| Count { key: one.id, value: count(one.nulls) as i64 }).collect())
        };
        let bounds = |side: usize| {
            let bounded = file.columns.iter().filter_map(|one| Some((one.id, one.bounds.as_ref()?)));
            Some(bounded.map(|(key, bounds)| Bound { key, value: bounds[side].clone() }).collect())
        };
        Self {
            content: 0,
            file_path: url,
            file_format: "PARQUET".to_owned(),
            partition: day.map(|day| (DAY_NAME.to_owned(), Some(day))).into_iter().collect(),
            record_count: file.rows as i64,
            file_size_in_bytes: file.bytes.len() as i64,
            column_sizes: Some(Vec::new()),
            nan_value_counts: Some(Vec::new()),
            value_counts: counts(&|_| file.rows),
            null_value_counts: counts(&|nulls| nulls),
            lower_bounds: bounds(0),
            upper_bounds: bounds(1),
        }
    }

    pub fn day(&self) -> Day {
        *self.partition.get(DAY_NAME)?
    }

    /// Returns the lowest and the highest value in a column of integers or times.
    pub fn bounds_of(&self, id: i32) -> Option<(i64, i64)> {
        let find = |bounds: &Option<Vec<Bound>>| {
            let bound = bounds.iter().flatten().find(|bound| bound.key == id)?;
            Some(i64::from_le_bytes(*bound.value.as_array()?))
        };
        find(&self.lower_bounds).zip(find(&self.upper_bounds))
    }
}

fn field(id: i32, name: &str, kind: impl Into<Value>) -> Value {
    json!({"name": name, "type": kind.into(), "field-id": id})
}

fn optional(id: i32, name: &str, kind: impl Into<Value>) -> Value {
    json!({"name": name, "type": ["null", kind.into()], "default": null, "field-id": id})
}

fn record(name: &str, fields: Vec<Value>) -> Value {
    json!({"type": "record", "name": name, "fields": Value::Array(fields)})
}

/// A map from field ids is an array of pairs. The id of its values follows that of its keys.
fn map(id: i32, name: &str, key_id: i32, kind: &str) -> Value {
    let pair = vec![field(key_id, "key", "int"), field(key_id + 1, "value", kind)];
    optional(id, name, json!({"type": "array", "items": record(&format!("k{key_id}_v{}", key_id + 1), pair)}))
}

pub(super) fn schema_of_entries(spec: i32) -> Value {
    let day = optional(DAY_ID, DAY_NAME, json!({"type": "int", "logicalType": "date"}));
    let file = vec![
        field(134, "content", "int"),
        field(100, "file_path", "string"),
        field(101, "file_format", "string"),
        field(102, "partition", record("r102", Vec::from_iter((spec == 0).then_some(day)))),
        field(103, "record_count", "long"),
        field(104, "file_size_in_bytes", "long"),
        map(108, "column_sizes", 117, "long"),
        map(137, "nan_value_counts", 138, "long"),
        map(109, "value_counts", 119, "long"),
        map(110, "null_value_counts", 121, "long"),
        map(125, "lower_bounds", 126, "bytes"),
        map(128, "upper_bounds", 129, "bytes"),
    ];
    let fields = vec![
        field(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        optional(4, "file_sequence_number", "long"),
        field(2, "data_file", record("r2", file)),
    ];
    record("manifest_entry", fields)
}

pub(super) fn schema_of_list() -> Value {
    let days = vec![
        field(509, "contains_null", "boolean"),
        optional(510, "lower_bound", "bytes"),
        optional(511, "upper_bound", "bytes"),
    ];
    let fields = vec![
        field(500, "manifest_path", "string"),
        field(501, "manifest_length", "long"),
        field(502, "partition_spec_id", "int"),
        field(517, "content", "int"),
        field(515, "sequence_number", "long"),
        field(516, "min_sequence_number", "long"),
        field(503, "added_snapshot_id", "long"),
        field(504, "added_files_count", "int"),
        field(505, "existing_files_count", "int"),
        field(506, "deleted_files_count", "int"),
        field(512, "added_rows_count", "long"),
        field(513, "existing_rows_count", "long"),
        field(514, "deleted_rows_count", "long"),
        optional(507, "partitions", json!({"type": "array", "items": record("r508", days), "element-id": 508})),
    ];
    record("manifest_file", fields)
}
