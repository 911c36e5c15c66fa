//! Changes the bandwidth limit of a running mirror. The limit is stored at the target, so an operator can set it for an
//! edge that has no open port, and it survives a restart of the mirror.

use std::{collections::BTreeSet, time::Duration};

use serde_json::{Value, json};
use tidemark_client::{Client, admin::OffsetSpec};

use super::{OPERATOR_PARTITION, StateTopic, Store, StoreError};
use crate::{bandwidth::Bandwidth, lookup::exact_copies};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A mirror that has sent fewer bytes waits this many intervals, because its polls would cost more than its records.
const BUSY_BYTES: usize = 8 << 10;
const TRICKLE_INTERVALS: u64 = 15;

/// The bandwidth limit that an operator sets for the mirrors of a source cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// Each mirror uses the limit that it was started with.
    Default,
    /// There is no limit.
    Unlimited,
    /// Each mirror sends at most this many bytes per second.
    BytesPerSecond(u64),
}

fn key(source_cluster: &str) -> String {
    format!("limit/{source_cluster}")
}

/// Stores the limit for a source cluster. Running mirrors apply it within a few seconds.
///
/// # Errors
/// The limit could not be written to the target.
pub async fn set_limit(target: &Client, source_cluster: &str, limit: Limit) -> Result<(), StoreError> {
    let value = match limit {
        Limit::Default => Value::Null,
        Limit::Unlimited => json!({ "bytes_per_second": null }),
        Limit::BytesPerSecond(rate) => json!({ "bytes_per_second": rate }),
    };
    let copies = exact_copies(&target.admin(), &[]).await?.unwrap_or_default();
    let own = copies.iter().filter(|copy| copy.source.cluster_id == source_cluster);
    let names: Vec<&str> = own.map(|copy| copy.topic.as_str()).collect();
    let mut topics = BTreeSet::from_iter(StateTopic::of_each(target, &names).await?);
    topics.extend(names.is_empty().then(StateTopic::shared));
    for topic in topics {
        topic.prepare(target).await?;
        let store = Store::existing(target, topic, source_cluster);
        store.write_to(OPERATOR_PARTITION, key(source_cluster), value.clone()).await?;
    }
    Ok(())
}

/// Gives a new source cluster the limit of the one that it replaces, unless it has its own.
pub(crate) async fn carry_over(old: &Store, new: &Store) -> Result<(), StoreError> {
    let mut values = old.read_operator_values().await?;
    match values.remove(&key(&old.source_cluster)).filter(|_| !values.contains_key(&key(&new.source_cluster))) {
        Some(limit) => new.write_to(OPERATOR_PARTITION, key(&new.source_cluster), limit).await,
        None => Ok(()),
    }
}

/// Applies the stored limit to `bandwidth` and never returns. It sends no requests while the mirror is idle.
pub(crate) async fn follow_limit(store: &Store, bandwidth: &Bandwidth) {
    let Store { topic, target, source_cluster, .. } = store;
    let (default, mut applied_end) = (bandwidth.get(), Some(0));
    loop {
        let polled = async {
            let end = target.list_offset(topic.name(), OPERATOR_PARTITION, OffsetSpec::Latest).await?.offset;
            if end != applied_end {
                let stored = store.read_operator_values().await?.remove(&key(source_cluster));
                let bytes_per_second = stored.map_or(default, |value| value["bytes_per_second"].as_u64());
                if bytes_per_second != bandwidth.get() {
                    tracing::info!(bytes_per_second, "the bandwidth limit has changed");
                    bandwidth.set(bytes_per_second);
                }
                applied_end = end;
            }
            Ok::<_, StoreError>(())
        };
        if let Err(error) = polled.await {
            tracing::debug!(%error, "the bandwidth limit could not be read");
        }
        for intervals in 1_u64.. {
            tokio::time::sleep(POLL_INTERVAL).await;
            if bandwidth.take_activity(if intervals < TRICKLE_INTERVALS { BUSY_BYTES } else { 1 }) {
                break;
            }
        }
    }
}
