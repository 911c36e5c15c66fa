//! Reads and writes the rows of a compacted table as JSON.

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use tidemark_client::{CompactedTable, RowChanges, Rows};

use crate::error::Result;

/// Returns a row. One that cannot be parsed counts as missing.
pub(crate) fn get<T: DeserializeOwned>(rows: &Rows, key: &str) -> Option<T> {
    serde_json::from_slice(rows.get(key)?).ok()
}

/// Returns the rows whose keys begin with `prefix`, by the rest of their keys.
pub(crate) fn under<T: DeserializeOwned>(rows: &Rows, prefix: &str) -> Vec<(String, T)> {
    range(rows, prefix)
        .filter_map(|(name, value)| Some((name.to_owned(), serde_json::from_slice(value).ok()?)))
        .collect()
}

/// Like [`under`], without parsing them.
pub(crate) fn range<'a>(rows: &'a Rows, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a Bytes)> + Clone {
    rows.range(prefix.to_owned()..).map_while(move |(key, value)| Some((key.strip_prefix(prefix)?, value)))
}

/// Returns the change that sets a row.
pub(crate) fn put(key: impl Into<String>, value: &impl Serialize) -> (String, Option<Bytes>) {
    (key.into(), Some(serde_json::to_vec(value).unwrap_or_default().into()))
}

/// Like [`CompactedTable::update`], for a decision that may be a refusal.
pub(crate) async fn update(
    table: &CompactedTable,
    decide: &mut (dyn FnMut(&Rows) -> Result<RowChanges> + Send),
) -> Result<()> {
    let mut refusal = None;
    table.update(&mut |rows| decide(rows).map_err(|error| refusal = Some(error)).unwrap_or_default()).await?;
    refusal.map_or(Ok(()), Err)
}
