//! Runs everything that a properties file describes.

use futures_util::future::{join, join_all, try_join_all};
use tokio::sync::watch;
use tracing::Instrument;

use super::file::MirrorMakerFile;
use crate::{
    FlowError, Metrics,
    flow::{
        heartbeats,
        run::{follow_stored_limit, run, until_shutdown},
    },
};

/// Runs the flows and the heartbeats of a properties file until `shutdown` resolves. Each flow sends at most
/// `bytes_per_second`.
///
/// # Errors
/// A flow cannot start for a reason that retries do not remove, such as a failed login or a missing permission.
pub async fn run_file(
    mut file: MirrorMakerFile,
    bytes_per_second: Option<u64>,
    metrics: Metrics,
    shutdown: impl Future<Output = ()>,
) -> Result<(), FlowError> {
    for flow in &mut file.flows {
        flow.bandwidth.set(bytes_per_second);
        flow.metrics = metrics.clone();
    }
    let (sender, stop) = watch::channel(false);
    let flows = file
        .flows
        .iter()
        .map(|flow| run(flow, &stop, true).instrument(tracing::warn_span!("flow", name = flow.name())));
    let heartbeats = join_all(file.heartbeats.iter().map(heartbeats::run));
    let limits =
        file.flows.iter().map(|flow| follow_stored_limit(&flow.source.admin, &flow.target.consumer, &flow.bandwidth));
    let work = async {
        tokio::select! {
            result = try_join_all(flows) => result.map(drop),
            _ = join(heartbeats, join_all(limits)) => Ok(()),
        }
    };
    until_shutdown(work, shutdown, sender).await
}
