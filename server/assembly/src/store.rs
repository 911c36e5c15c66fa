//! Opens the broker's store, and does the part of tiering that needs a client: recovery points, and requests to the controller.

use std::{net::Ipv4Addr, sync::Arc, time::Duration};

use futures_util::FutureExt;
use tidemark_client::{Client, ClientConfig};
use tidemark_jobs::{Audience, Next};
use tidemark_operations::backup::{Manifest, RecoveryPoints, records_only_in};
use tidemark_server::{auth::Principal, config::Config, tiering::Tiering};
use tokio::{sync::watch, time::Instant};

use super::{Machine, Settings, connector::LocalClients, probe::Probe};
use crate::failure::Failure;

/// The client id of recovery points, by which a quota can address their reads.
const CLIENT_ID: &str = "tidemark-recovery";
/// A point that has failed is tried again after this many ticks at most.
const RETRY_TICKS: u32 = 30;
/// A short delay of deletions does not make points more frequent than this.
const SHORTENED_INTERVAL_MIN: Duration = Duration::from_secs(5);

pub(super) fn open(settings: &Settings, config: &mut Config, machine: &Machine) -> Result<(), Failure> {
    if let Some(remote) = &mut config.remote {
        if let Some(folder) =
            remote.store.url.strip_prefix("file://").filter(|path| !std::path::Path::new(path).exists())
        {
            tracing::warn!(
                folder,
                "the store's folder is missing, and a new cluster creates it; if it belongs on a mount, stop the broker and mount that first"
            );
        }
        let opened = machine.network.open_store(&remote.store);
        remote.opened = Some(opened.map_err(|error| settings.refused("tidemark.remote.url", &error))?);
    }
    Ok(())
}

/// Runs until `stopped` turns true.
pub(super) async fn run(
    tiering: Option<Arc<Tiering>>,
    probe: Arc<Probe>,
    clients: &LocalClients,
    mut stopped: watch::Receiver<bool>,
) {
    let Some(tiering) = tiering else { return };
    let client = client_config(clients);
    let host = Arc::new(super::tiering_host::Host { probe: probe.clone(), client, store: tiering.store().clone() });
    tiering.set_host(Arc::downgrade(&host) as _);
    let work =
        Box::pin(async { tokio::join!(send_requests(&tiering, &probe), write_points(&tiering, &probe, clients)) });
    tokio::select! {
        _ = work => {}
        _ = stopped.wait_for(|stopped| *stopped) => {}
    }
}

fn client_config(clients: &LocalClients) -> ClientConfig {
    clients.config(CLIENT_ID, Principal::broker(), Ipv4Addr::LOCALHOST.into())
}

async fn send_requests(tiering: &Tiering, probe: &Probe) {
    let mut requests = tiering.requests();
    while requests.changed().await.is_ok() {
        let request = requests.borrow_and_update().clone();
        if let Some(admin) = probe.admin().await
            && let Err(error) = admin.alter_store(&request).await
        {
            tracing::debug!(%error, "the controller cannot be told about this broker's store at the moment");
        }
    }
}

/// Whether the last point has records that the cluster lacks, as after the start of an older disk image. If that cannot be
/// found out, a new point matters more.
async fn is_ahead(tiering: &Tiering, clients: &LocalClients, generation: u64) -> bool {
    let Ok(client) = Client::connect(client_config(clients)).await else { return false };
    records_only_in(&client, tiering.store().clone(), generation, false)
        .await
        .is_ok_and(|all| all.iter().any(|one| one.lacking.records > 0))
}

async fn write_points(tiering: &Tiering, probe: &Probe, clients: &LocalClients) {
    let Some(wanted) = tiering.config().recovery_interval else { return };
    // The slices of a point must outlive it. After a deletion of records, the last point with them is superseded within one
    // interval, stays for `keep`, and is deleted within another interval. All that must fit into the delay.
    let keep = tiering.config().delete_delay / 2;
    let interval = wanted.min((keep / 2).max(SHORTENED_INTERVAL_MIN));
    if interval < wanted {
        tracing::warn!(
            ?interval,
            "recovery points come more often than tidemark.remote.recovery.ms says, because their slices would not outlive them; raise tidemark.remote.delete.delay.ms"
        );
    }
    let retry = interval.min(tiering.tick() * RETRY_TICKS);
    let job = probe.state.jobs().job("store-points", "no recovery point can be written").telling(Audience::Nobody);
    let begin = || Points { tiering, clients, interval, keep, writer: None, logged: Vec::new() };
    job.pausing(tiering.tick()).retrying(retry, retry).run_with(begin, |points, _| points.write().boxed()).await;
}

struct Points<'a> {
    tiering: &'a Tiering,
    clients: &'a LocalClients,
    interval: Duration,
    keep: Duration,
    /// With its generation.
    writer: Option<(u64, RecoveryPoints)>,
    logged: Vec<String>,
}

impl Points<'_> {
    async fn write(&mut self) -> Result<Next, String> {
        let Self { tiering, clients, interval, keep, writer, logged } = self;
        let Some((generation, is_owner)) = tiering.recovery_generation().await else {
            *writer = None;
            return Ok(Next::Now);
        };
        writer.take_if(|(known, _)| *known != generation);
        if writer.is_none() && is_ahead(tiering, clients, generation).await {
            tiering.leave_newer_generation(generation);
            return Ok(Next::Now);
        }
        let (_, points) =
            writer.get_or_insert_with(|| (generation, RecoveryPoints::new(tiering.store().clone(), generation)));
        let (began, began_ms) = (Instant::now(), clients.environment.now_ms());
        let written = match Client::connect(client_config(clients)).await {
            Ok(client) => points.write(&client, *keep, is_owner).await.map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        let created = written.inspect_err(|cause| tiering.note_recovery_point(Err(cause.clone())))?;
        for note in created.notes.iter().filter(|note| !logged.contains(*note)) {
            tracing::warn!("in the recovery point, {}", note.trim_start_matches("warning: "));
        }
        logged.clone_from(&created.notes);
        tiering.note_recovery_point(require_complete(&created.manifest).map(|()| began_ms));
        Ok(Next::Within(interval.saturating_sub(began.elapsed())))
    }
}

fn require_complete(point: &Manifest) -> Result<(), String> {
    match point.gaps().next() {
        Some(gap) => {
            Err(format!("it would lack {gap}; incomplete points with all readable records are written instead"))
        }
        None => Ok(()),
    }
}
