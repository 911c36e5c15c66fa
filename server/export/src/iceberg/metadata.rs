//! Iceberg's table metadata in format 2, as far as this writer uses it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidemark_table::days::{Day, DaySchema, TIME_ID};
use uuid::Uuid;

/// The property with the number of the version. Another program would copy it into a version with another number.
pub(super) const VERSION: &str = "tidemark.version";
/// The property with the URL of the writer's state.
pub(super) const STATE: &str = "tidemark.state";

/// The partition field, which is the day of `_time`.
pub(super) const DAY_NAME: &str = "_time_day";
pub(super) const DAY_ID: i32 = 1000;

/// Every reader loads all snapshots and schemas, so there are no more than these.
const SNAPSHOTS_MAX: usize = 400;
const SCHEMAS_MAX: usize = 8;
/// A reader of the bare location needs the version that it has read last.
pub(super) const VERSIONS_KEPT: u64 = 100;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Metadata {
    format_version: u8,
    pub table_uuid: Uuid,
    pub location: String,
    pub last_sequence_number: u64,
    pub last_updated_ms: i64,
    last_column_id: usize,
    current_schema_id: i32,
    schemas: Vec<Schema>,
    default_spec_id: i32,
    partition_specs: Value,
    last_partition_id: i32,
    default_sort_order_id: i32,
    sort_orders: Value,
    pub properties: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    current_snapshot_id: Option<i64>,
    refs: Value,
    /// The current one is the last.
    pub snapshots: Vec<Snapshot>,
    snapshot_log: Vec<Value>,
    metadata_log: Vec<EarlierVersion>,
}

/// DuckDB reads the version that was current when its transaction began.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct EarlierVersion {
    timestamp_ms: i64,
    metadata_file: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "type", rename = "struct")]
pub(super) struct Schema {
    pub schema_id: i32,
    fields: Vec<Value>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Snapshot {
    pub snapshot_id: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent_snapshot_id: Option<i64>,
    /// It is also the version that has added the snapshot.
    pub sequence_number: u64,
    pub timestamp_ms: i64,
    pub manifest_list: String,
    pub summary: BTreeMap<String, String>,
    pub schema_id: i32,
}

/// The rows without a day have a partition spec without fields.
pub(super) fn spec_of(day: Day) -> i32 {
    i32::from(day.is_none())
}

pub(super) fn fields_of_spec(spec: i32) -> Value {
    let day = json!({"name": DAY_NAME, "transform": "day", "source-id": TIME_ID, "field-id": DAY_ID});
    Value::from_iter((spec == 0).then_some(day))
}

impl Snapshot {
    pub fn count(&self, name: &str) -> u64 {
        self.summary.get(name).and_then(|text| text.parse().ok()).unwrap_or(0)
    }
}

impl Metadata {
    pub fn new(table_uuid: Uuid, location: String) -> Self {
        Self {
            format_version: 2,
            table_uuid,
            location,
            last_sequence_number: 0,
            last_updated_ms: 0,
            last_column_id: 0,
            current_schema_id: -1,
            schemas: Vec::new(),
            default_spec_id: 0,
            partition_specs: [0, 1].map(|spec| json!({"spec-id": spec, "fields": fields_of_spec(spec)})).into(),
            last_partition_id: DAY_ID,
            default_sort_order_id: 0,
            sort_orders: json!([{"order-id": 0, "fields": []}]),
            // This keeps Spark's procedures from deleting files.
            properties: BTreeMap::from([("gc.enabled".to_owned(), "false".to_owned())]),
            current_snapshot_id: None,
            refs: json!({}),
            snapshots: Vec::new(),
            snapshot_log: Vec::new(),
            metadata_log: Vec::new(),
        }
    }

    /// Makes these columns the current schema, and returns that.
    pub fn set_schema(&mut self, columns: &DaySchema) -> Schema {
        if let Some(current) = self.schemas.last().filter(|_| columns.columns().len() == self.last_column_id) {
            return current.clone();
        }
        let mut fields = Vec::new();
        for (id, column) in columns.columns() {
            let mut field = json!({"id": id, "name": column.name, "required": false, "type": column.column_type});
            if column.origin != column.name && id > TIME_ID {
                field["doc"] = column.origin.as_str().into();
            }
            fields.push(field);
        }
        self.last_column_id = fields.len();
        self.current_schema_id += 1;
        let schema = Schema { schema_id: self.current_schema_id, fields };
        self.schemas.push(schema.clone());
        schema
    }

    /// Notes the URL of this version, before it becomes the next one.
    pub fn log_version(&mut self, metadata_file: String) {
        self.metadata_log.push(EarlierVersion { timestamp_ms: self.last_updated_ms, metadata_file });
        self.metadata_log.drain(..self.metadata_log.len().saturating_sub(VERSIONS_KEPT as usize - 1));
    }

    /// Returns how many snapshots were replaced before a time.
    pub fn expired(&self, expiry_ms: i64) -> usize {
        self.snapshots.iter().skip(1).take_while(|next| next.timestamp_ms <= expiry_ms).count()
    }

    /// Drops these snapshots, and fills in what follows from the others.
    pub fn complete(&mut self, now_ms: i64, expiry_ms: i64) {
        self.snapshots.drain(..self.expired(expiry_ms).max(self.snapshots.len().saturating_sub(SNAPSHOTS_MAX)));
        self.schemas.drain(..self.schemas.len().saturating_sub(SCHEMAS_MAX));
        let oldest_schema = self.schemas.first().map_or(0, |schema| schema.schema_id);
        for snapshot in &mut self.snapshots {
            // A later schema only has more columns. Readers refuse a table whose times go back.
            snapshot.schema_id = snapshot.schema_id.max(oldest_schema);
            snapshot.timestamp_ms = snapshot.timestamp_ms.min(now_ms);
        }
        self.metadata_log.iter_mut().for_each(|earlier| earlier.timestamp_ms = earlier.timestamp_ms.min(now_ms));
        self.last_updated_ms = now_ms;
        self.current_snapshot_id = self.snapshots.last().map(|current| current.snapshot_id);
        self.refs =
            self.current_snapshot_id.map_or(json!({}), |id| json!({"main": {"snapshot-id": id, "type": "branch"}}));
        let logged = |one: &Snapshot| json!({"snapshot-id": one.snapshot_id, "timestamp-ms": one.timestamp_ms});
        self.snapshot_log = self.snapshots.iter().map(logged).collect();
    }
}
