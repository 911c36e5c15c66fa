//! Waits until every broker has applied a change of users, ACLs or quotas.
//!
//! The controller acknowledges a change when it is committed, and brokers apply it a moment later. Clients do not retry
//! a rejected login or a denied request, so the next line of a script would fail on a broker that lags.

use std::time::Duration;

use futures_util::future::join_all;
use tidemark_client::{Admin, Client, ClientConfig, ClientError};
use tokio::time::{sleep, timeout};

use crate::{connect::Bootstrap, output};

const WAIT_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Polls each broker until `is_applied` returns true there, and warns about a broker that takes too long.
///
/// Errors are ignored: the change is committed, and it may have removed the caller's own access.
pub(crate) async fn wait(
    bootstrap: &Bootstrap,
    admin: &Admin,
    is_applied: impl AsyncFn(&Admin) -> Result<bool, ClientError>,
) {
    let Ok(Ok(cluster)) = timeout(WAIT_MAX, admin.describe_cluster()).await else { return };
    let poll = async |address| {
        // A client with one open connection sends all its queries there.
        let admin =
            Client::connect_once(ClientConfig { bootstrap: vec![address], ..bootstrap.config() }).await?.admin();
        while !is_applied(&admin).await? {
            sleep(POLL_INTERVAL).await;
        }
        Ok::<(), ClientError>(())
    };
    let results = join_all(cluster.brokers.iter().map(|broker| timeout(WAIT_MAX, poll(broker.address())))).await;
    for (broker, _) in cluster.brokers.iter().zip(results).filter(|(_, result)| result.is_err()) {
        output::note(&format!("warning: the change is saved, but broker {} has not confirmed it yet", broker.id));
    }
}
