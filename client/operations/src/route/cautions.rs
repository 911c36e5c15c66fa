//! What the settings of a route's topics will do to its records, and its creator may not expect.

use std::collections::BTreeSet;

use tidemark_client::{Client, admin::NewRoute};
use tidemark_query::Query;

use super::add::{TIMESTAMP_TYPE, has_device_time, settings_of, sources};
use crate::error::Result;

/// Returns a sentence for each.
///
/// # Errors
/// The settings cannot be read.
#[doc(hidden)]
pub async fn cautions(client: &Client, route: &NewRoute, query: &Query) -> Result<Vec<String>> {
    let NewRoute { source, target, .. } = route;
    let sources = sources(client, route).await?;
    let mut found = Vec::new();
    if query.columns().is_none() && BTreeSet::from_iter(client.admin().describe_payloads(&sources).await?).len() > 1 {
        found.push(format!(
            "the topics of {source} differ in their tidemark.payload settings, and those of {target} fit only some of them; \
             with --select 'time, *', each copy becomes JSON with its time"
        ));
    }
    if query.window().is_some()
        && (query.has_own_window_time() || has_device_time(client, &sources, query).await?)
        && let Ok(Some(ms)) = client.retention_ms(target, 0).await
        && settings_of(client, target).await?.get(TIMESTAMP_TYPE).is_none_or(|kind| kind != "LogAppendTime")
    {
        found.push(format!(
            "topic {target} deletes the rows of windows that are older than retention.ms={ms} at once; to keep those of a \
             backlog, set {TIMESTAMP_TYPE}=LogAppendTime and tidemark.payload.time=value.window_start on it"
        ));
    }
    Ok(found)
}
