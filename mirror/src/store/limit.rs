//! Changes the bandwidth limit of a running mirror. The limit is stored at the target, so an operator can set it for an
//! edge that has no open port, and it survives a restart of the mirror.

use std::time::Duration;

use serde_json::{Value, json};
use tidemark_client::{Client, admin::OffsetSpec};

use super::{OPERATOR_PARTITION, Store, StoreError, TOPIC, read_operator_values};
use crate::bandwidth::Bandwidth;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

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
    Store::open(target, source_cluster).await?.write_to(OPERATOR_PARTITION, key(source_cluster), value).await
}

/// Applies the stored limit to `bandwidth` and never returns. It sends no requests while the mirror is idle.
pub(crate) async fn follow_limit(target: &Client, source_cluster: &str, bandwidth: &Bandwidth) {
    let (default, mut applied_end) = (bandwidth.get(), Some(0));
    loop {
        let polled = async {
            let end = target.list_offset(TOPIC, OPERATOR_PARTITION, OffsetSpec::Latest).await?.offset;
            if end != applied_end {
                let stored = read_operator_values(target).await?.remove(&key(source_cluster));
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
        tokio::time::sleep(POLL_INTERVAL).await;
        while !bandwidth.take_activity() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
