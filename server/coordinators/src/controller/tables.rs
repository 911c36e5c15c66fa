//! Adds and removes the definitions of Iceberg tables.

use std::{ops::RangeInclusive, sync::Arc, time::Duration};

use tidemark_wire::own_topics::is_state;

use super::{
    controller::Controller,
    error::ControllerError::{self, InvalidRequest},
    features,
};
use crate::metadata::{Image, MetadataRecord, Table, check_topic_name};

const TABLES_MAX: usize = 64;
const NAME_BYTES_MAX: usize = 100;
const LOCATION_BYTES_MAX: usize = 800;
const SECOND: Duration = Duration::from_secs(1);
const INTERVALS: RangeInclusive<Duration> = SECOND..=Duration::from_hours(24);
const SNAPSHOT_LIVES: RangeInclusive<Duration> = SECOND..=Duration::from_hours(366 * 24);

#[doc(hidden)]
impl Controller {
    /// Returns why [`Self::add_table`] would fail.
    pub fn check_table(&self, name: &str, table: &Table) -> Result<(), ControllerError> {
        let image = self.image.load();
        features::check_level(&image, &[MetadataRecord::Table { name: name.to_owned(), table: None }])?;
        refusal(&image, name, table).map_or(Ok(()), |cause| Err(InvalidRequest(cause)))
    }

    pub async fn add_table(&self, name: &str, table: Table) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        self.check_table(name, &table)?;
        let table = Some(Arc::new(Table { writer: self.random.uuid(), ..table }));
        self.commit(&[MetadataRecord::Table { name: name.to_owned(), table }]).await
    }

    /// Returns the definition, if there was one. The table's files stay.
    pub async fn remove_table(&self, name: &str) -> Result<Option<Arc<Table>>, ControllerError> {
        let _guard = self.lock_changes().await?;
        let table = self.image.load().tables().get(name).cloned();
        if table.is_some() {
            self.commit(&[MetadataRecord::Table { name: name.to_owned(), table: None }]).await?;
        }
        Ok(table)
    }
}

fn refusal(image: &Image, name: &str, table: &Table) -> Option<String> {
    let is_name = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    let is_pattern = |pattern: &str| check_topic_name(&pattern.replace('*', "x")).is_ok();
    let is_within = |inner: &str, outer: &str| format!("{inner}/").starts_with(&format!("{outer}/"));
    let overlaps =
        |other: &Table| is_within(&other.location, &table.location) || is_within(&table.location, &other.location);
    let schemas = table.schemas_topic.as_deref();
    Some(if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !is_name(name) {
        format!("The name of a table has up to {NAME_BYTES_MAX} letters, digits, '_' and '-'.")
    } else if let Some(other) = image.tables().keys().find(|other| other.eq_ignore_ascii_case(name)) {
        format!("The table {other} exists. To change it, delete it and create it again at the same location.")
    } else if image.tables().len() >= TABLES_MAX {
        format!("A cluster has at most {TABLES_MAX} tables. Delete one first.")
    } else if !is_pattern(&table.source) || is_state(&table.source) {
        "The source must be the name of a user's topic, or a pattern such as '*.sensors'.".to_owned()
    } else if schemas.is_some_and(|name| name.len() > LOCATION_BYTES_MAX || !name.split(':').all(is_pattern)) {
        "The topic with the schemas has an invalid name.".to_owned()
    } else if !INTERVALS.contains(&table.interval) {
        "The interval must be between a second and a day.".to_owned()
    } else if !SNAPSHOT_LIVES.contains(&table.snapshot_life) {
        "Snapshots must be kept for between a second and a year.".to_owned()
    } else if table.location.len() > LOCATION_BYTES_MAX {
        format!("The location has at most {LOCATION_BYTES_MAX} bytes.")
    } else {
        let (other, own) = image.tables().iter().find(|(_, other)| overlaps(other))?;
        format!("The table {other} is in {}. Give each table a folder of its own.", own.location)
    })
}
