//! The columns of an Iceberg table: their field ids, and the names and types that all readers accept.

use std::{collections::HashMap, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    Shape,
    columns::{Columns, Names, Source},
    kind::Kind,
    shape::FIELDS_MAX,
};

pub(super) const TOPIC_ID: i32 = 1;
pub(super) const PARTITION_ID: i32 = 2;
pub(super) const OFFSET_ID: i32 = 3;
pub const TIMESTAMP_ID: i32 = 4;
pub const TIME_ID: i32 = 5;
pub const RAW_ID: i32 = 7;

/// Iceberg and Spark give these names to columns of their own. The last is that of the partition field.
const RESERVED: [&str; 12] = [
    "_change_ordinal",
    "_change_type",
    "_commit_snapshot_id",
    "_deleted",
    "_file",
    "_last_updated_sequence_number",
    "_metadata",
    "_partition",
    "_pos",
    "_row_id",
    "_spec_id",
    "_time_day",
];

/// It is stored under Iceberg's name of the type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ColumnType {
    Boolean,
    Long,
    Double,
    String,
    /// Microseconds since 1970.
    Timestamptz,
}

impl ColumnType {
    fn of(kind: Kind) -> Self {
        match kind {
            Kind::Boolean => Self::Boolean,
            Kind::Integer | Kind::Count => Self::Long,
            Kind::Double => Self::Double,
            Kind::Text | Kind::Any => Self::String,
            Kind::Millis | Kind::Micros | Kind::Nanos => Self::Timestamptz,
        }
    }

    pub(super) fn kind(self) -> Kind {
        match self {
            Self::Boolean => Kind::Boolean,
            Self::Long => Kind::Integer,
            Self::Double => Kind::Double,
            Self::String => Kind::Text,
            Self::Timestamptz => Kind::Micros,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DayColumn {
    pub name: String,
    /// Its name in an export, which is the path of its field.
    pub origin: String,
    #[serde(rename = "type")]
    pub column_type: ColumnType,
}

/// It only grows. The field id of a column is its position, counted from 1.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DaySchema {
    shape: Shape,
    columns: Vec<DayColumn>,
}

impl Default for DaySchema {
    fn default() -> Self {
        let shape = Shape { time: Some("_time".to_owned()), ..Shape::default() };
        let mut schema = Self { shape: Shape::default(), columns: Vec::new() };
        schema.adopt(&shape, &Columns::new(Arc::default(), &shape, false));
        schema
    }
}

impl DaySchema {
    /// The most fields that get a column.
    pub const FIELDS_MAX: usize = FIELDS_MAX;

    pub fn shape(&self) -> &Shape {
        &self.shape
    }

    /// Returns the columns with their field ids.
    pub fn columns(&self) -> impl ExactSizeIterator<Item = (i32, &DayColumn)> {
        self.columns.iter().enumerate().map(|(index, column)| (index as i32 + 1, column))
    }

    /// Returns how many fields of the values have a column.
    pub fn fields(&self) -> usize {
        self.shape.fields.len()
    }

    pub(super) fn column(&self, id: i32) -> Option<&DayColumn> {
        self.columns.get(usize::try_from(id).ok()?.checked_sub(1)?)
    }

    /// Whether a column has a record's whole value, and not one of its fields.
    pub(super) fn has_whole_value(&self, id: i32) -> bool {
        id == RAW_ID || self.column(id).is_some_and(|column| column.origin == "_value")
    }

    /// Whether a column repeats the values of a field in another type.
    pub(super) fn is_further(&self, id: i32) -> bool {
        self.column(id).is_some_and(|column| self.shape.further.iter().any(|further| further.name == column.origin))
    }

    /// Adds the columns of a shape that has grown from its own.
    pub fn grow(&mut self, shape: &Shape) {
        self.adopt(shape, &Columns::new(Arc::default(), shape, false));
    }

    /// Like [`Self::grow`], and returns the field id of each of the shape's columns.
    pub(super) fn adopt(&mut self, shape: &Shape, columns: &Columns) -> Vec<i32> {
        self.shape.clone_from(shape);
        let ids: HashMap<&str, i32> = self.columns().map(|(id, column)| (column.origin.as_str(), id)).collect();
        let known: Vec<_> = columns.list.iter().map(|column| ids.get(column.name.as_str()).copied()).collect();
        let mut names = Names::default();
        if known.contains(&None) {
            for name in self.columns.iter().map(|column| column.name.as_str()).chain(RESERVED) {
                names.add(name);
            }
        }
        let mut all = Vec::with_capacity(known.len());
        for (column, id) in columns.list.iter().zip(known) {
            if id.is_none() {
                // Not every reader can name a column with other characters in a filter.
                let name = match column.source {
                    Source::Partition => "_kafka_partition".to_owned(),
                    _ => column.name.replace(|next: char| !next.is_alphanumeric(), "_"),
                };
                let column_type = ColumnType::of(column.kind);
                self.columns.push(DayColumn { name: names.add(&name), origin: column.name.clone(), column_type });
            }
            all.push(id.unwrap_or(self.columns.len() as i32));
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(schema: &DaySchema) -> Vec<&str> {
        schema.columns().map(|(_, column)| column.name.as_str()).collect()
    }

    #[test]
    fn the_fixed_columns_have_their_ids() {
        let schema = DaySchema::default();
        let name = |id| schema.column(id).unwrap().name.as_str();
        assert_eq!(
            [TOPIC_ID, PARTITION_ID, OFFSET_ID, TIMESTAMP_ID, TIME_ID, RAW_ID].map(name),
            ["_topic", "_kafka_partition", "_offset", "_timestamp", "_time", "_raw"]
        );
    }

    #[test]
    fn a_field_gets_a_free_name_that_readers_accept_and_keeps_it() {
        let mut schema = DaySchema::default();
        for path in ["loc.hall", "loc_hall", "LOC HALL", "_pos", "_partition", "_kafka_partition", "_time", "größe"] {
            let mut shape = schema.shape().clone();
            shape.fields.push((path.split('.').map(str::to_owned).collect(), Kind::Double));
            schema.grow(&shape);
        }
        assert_eq!(
            names(&schema)[7..],
            [
                "loc_hall",
                "loc_hall_2",
                "LOC_HALL_3",
                "_pos_2",
                "_partition_2",
                "_kafka_partition_2",
                "_time_2",
                "größe"
            ]
        );
    }
}
