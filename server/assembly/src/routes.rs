//! Runs the routes that the cluster's metadata gives to this broker.

use std::{net::Ipv4Addr, sync::Arc};

use futures_util::{FutureExt, future::join_all};
use tidemark_client::wire::route_sources::START;
use tidemark_mirror::{CopyFilter, RouteConfig, RouteInput, RouteProgress, run_route_as_job};
use tidemark_query::{Clauses, Query, SchemaLocation, position::Position};
use tidemark_server::{
    api::{RouteReport, RouteReporter},
    auth::Principal,
    node::{DueRoute, LocalRoutes},
    tasks::{self, TaskKind},
};
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
};

use super::connector::LocalClients;

/// The client id of routes, by which a quota can address their reads.
const CLIENT_ID: &str = "tidemark-route";

struct Running {
    due: DueRoute,
    /// The route stops when this is dropped.
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

/// Starts and stops routes until `stopped` turns true, and then waits for their last commits.
pub(super) async fn run(mut routes: LocalRoutes, clients: &LocalClients, mut stopped: watch::Receiver<bool>) {
    let (mut running, mut is_stopped) = (Vec::<Running>::new(), false);
    loop {
        let due = if is_stopped { Vec::new() } else { routes.due() };
        let ending = running.extract_if(.., |one| !due.contains(&one.due)).map(|Running { due, stop, task }| {
            routes.set_reporter(&due.route, None);
            tracing::info!(route = due.name, "the route stops on this broker");
            drop(stop);
            task
        });
        join_all(ending).await;
        for due in due {
            if running.iter().all(|one| one.due != due) {
                running.push(start(&routes, clients, due));
            }
        }
        if is_stopped {
            return;
        }
        tokio::select! {
            () = routes.changed() => {}
            _ = stopped.wait_for(|stopped| *stopped) => is_stopped = true,
        }
    }
}

fn start(routes: &LocalRoutes, clients: &LocalClients, due: DueRoute) -> Running {
    tracing::info!(route = due.name, "the route starts on this broker");
    let ((stop, stopped), progress) = (oneshot::channel(), RouteProgress::default());
    let (task, failure) = match config(clients, &due) {
        Ok((config, input)) => {
            (run_route_as_job(&routes.jobs(), config, input, progress.clone(), stopped.map(drop).boxed()), None)
        }
        Err(cause) => (stopped.map(drop).boxed(), Some(cause)),
    };
    let task = tasks::spawn(TaskKind::Route, task);
    let handle = task.abort_handle();
    let reporter: RouteReporter = Arc::new(move || {
        let status = progress.status();
        let panic = || {
            handle
                .is_finished()
                .then(|| "it has failed; the broker's log has the cause, and a restart continues it".to_owned())
        };
        RouteReport {
            stopped: failure.clone().or_else(panic).or(status.stopped),
            positions: status.positions,
            problem: status.problem,
            note: Some(status.notes.join("; ")).filter(|notes| !notes.is_empty()),
            missed_offsets: status.missed_offsets,
            late_records: status.late_records,
            records_without_room: status.records_without_room,
            topics: status.topics,
        }
    });
    routes.set_reporter(&due.route, Some(reporter));
    Running { due, stop, task }
}

/// The route reads as its creator. It writes as the broker, because each transaction also has its positions, and the
/// broker stops it when the creator may no longer write.
fn config(
    clients: &LocalClients,
    DueRoute { name, route, sources, .. }: &DueRoute,
) -> Result<(RouteConfig, RouteInput), String> {
    let mut clauses = Clauses::of(route.condition.as_deref(), route.columns.as_deref());
    let mut start = Position::Earliest;
    for (name, text) in &route.options {
        match name.as_str() {
            START => start = text.parse()?,
            name => clauses.set(name, text)?,
        }
    }
    let query = Query::for_route(clauses, &route.source.0).map_err(|error| error.summary())?;
    let creator = Principal::parse(&route.principal).ok_or("its creator is not a principal")?;
    let address = route.address.parse().unwrap_or(Ipv4Addr::UNSPECIFIED.into());
    let config = RouteConfig {
        name: name.clone(),
        source: route.source.0.clone(),
        target: route.target.0.clone(),
        state_topic: route.state.0.clone(),
        filter: CopyFilter { query: Arc::new(query), schemas: route.schemas_topic.clone().map(SchemaLocation::Topic) },
        starts: route.starts.clone(),
        reader: clients.config(CLIENT_ID, creator, address),
        writer: clients.config(CLIENT_ID, Principal::broker(), Ipv4Addr::LOCALHOST.into()),
    };
    Ok((config, RouteInput { sources: Some(sources.clone()), start: start.bound(0) }))
}
