//! Asks the cluster which groups, queues, routes and tables have yet to read which records.

use std::collections::BTreeMap;

use tidemark_client::{Admin, ClientError};
use tidemark_messages::table::TablePositions;
use tidemark_operations::table;

/// Somebody who reads a partition.
#[derive(Debug, Clone)]
pub(super) struct Reader {
    /// Such as `group` or `route`.
    pub kind: &'static str,
    pub name: String,
    /// The first offset that it needs.
    pub offset: i64,
}

/// The readers by topic and partition.
#[derive(Debug, Default)]
pub(super) struct Readers(BTreeMap<(String, i32), Vec<Reader>>);

/// Stands for all partitions of a topic.
const EVERY: i32 = -1;

impl Readers {
    pub async fn query(admin: &Admin, has_tables: bool) -> Result<Self, ClientError> {
        let mut readers = Self::default();
        for listed in admin.list_groups().await? {
            let (kind, offsets) = match listed.protocol_type.as_str() {
                "share" => ("queue", admin.share_group_offsets(&listed.group).await?),
                _ => ("group", admin.group_offsets(&listed.group).await?),
            };
            for one in offsets {
                readers
                    .add((one.topic, one.partition), Reader { kind, name: listed.group.clone(), offset: one.offset });
            }
        }
        for route in admin.describe_routes().await? {
            let reader = |offset| Reader { kind: "route", name: route.name.clone(), offset };
            for (topic, positions) in route.sources() {
                if positions.is_empty() {
                    readers.add((topic.to_owned(), EVERY), reader(0));
                }
                for (partition, position) in (0..).zip(positions) {
                    readers.add((topic.to_owned(), partition), reader(position.offset));
                }
            }
        }
        let tables = if has_tables { table::describe(admin, true).await? } else { Vec::new() };
        for table in tables {
            for TablePositions { topic, offsets } in table.positions {
                for (partition, offset) in (0..).zip(offsets) {
                    readers.add((topic.clone(), partition), Reader { kind: "table", name: table.name.clone(), offset });
                }
            }
        }
        Ok(readers)
    }

    fn add(&mut self, place: (String, i32), reader: Reader) {
        self.0.entry(place).or_default().push(reader);
    }

    pub fn of(&self, topic: &str, partition: i32) -> Vec<Reader> {
        [partition, EVERY]
            .iter()
            .filter_map(|index| self.0.get(&(topic.to_owned(), *index)))
            .flatten()
            .cloned()
            .collect()
    }
}
