//! Mirrors this broker's topics to another cluster, from within its process: no port is needed at the edge.

use std::{net::Ipv4Addr, sync::Arc};

use futures_util::{FutureExt, future::OptionFuture};
use tidemark_bridge_http::MetricsPage;
use tidemark_client::ClientConfig;
use tidemark_mirror::{CopyFilter, Findings, MirrorConfig, Mode, await_separate_state, run_filtered, run_with_mode};
use tidemark_query::{Query, SchemaLocation};
use tidemark_server::{
    auth::Principal,
    config::MirrorSettings,
    node::LocalState,
    tasks::{self, TaskKind},
};
use tokio::sync::watch;

use super::{Machine, connector::LocalClients};
use crate::{
    address,
    byte_rate::bytes_per_second,
    client_file::ClientFile,
    failure::Failure,
    mirror_options::{check_own_state, copy_filter, selection},
};

const CLIENT_ID: &str = "tidemark-mirror";

/// The mirror that a broker is configured to run.
pub(super) struct EmbeddedMirror {
    target: ClientConfig,
    config: MirrorConfig,
    mode: Mode,
    filter: Option<CopyFilter>,
    has_own_state: bool,
}

/// Appends the mirror's metrics, if there is a mirror, to the broker's page.
pub(super) fn metrics_page(
    mirroring: Option<&EmbeddedMirror>,
    page: impl Fn() -> String + Send + Sync + 'static,
) -> MetricsPage {
    match mirroring.map(|mirroring| mirroring.config.metrics.clone()) {
        Some(metrics) => Arc::new(move || page() + &metrics.encode()),
        None => Arc::new(page),
    }
}

/// Reads the settings that the mirror and the edge link share.
pub(super) fn mirror_config(
    MirrorSettings { topics, prefix, bandwidth, .. }: &MirrorSettings,
) -> Result<MirrorConfig, Failure> {
    let (config, limit) =
        (MirrorConfig::new(selection(topics, prefix)?), (!bandwidth.is_empty()).then(|| bytes_per_second(bandwidth)));
    config
        .bandwidth
        .set(limit.transpose().map_err(|cause| Failure::new(format!("tidemark.mirror.bandwidth: {cause}")))?);
    Ok(config)
}

impl EmbeddedMirror {
    /// Checks the settings. Returns `None` if they name no target.
    pub fn resolve(settings: Option<&MirrorSettings>, machine: &Machine) -> Result<Option<Self>, Failure> {
        let Some(settings) = settings.filter(|settings| !settings.to.is_empty()) else { return Ok(None) };
        let MirrorSettings { to, prefix, to_config, mode, filter, has_own_state, .. } = settings;
        let invalid = |key: &'static str| move |cause: String| Failure::new(format!("tidemark.mirror.{key}: {cause}"));
        let file = ClientFile::read(to_config)
            .map_err(|cause| format!("{}: {cause}", tidemark_properties::shown_path(to_config.as_ref())));
        let mut target = file.map_err(invalid("to.config"))?.config();
        target.bootstrap =
            to.iter().map(|to| address::with_port(to)).collect::<Result<_, _>>().map_err(invalid("to"))?;
        if target.client_id == ClientFile::default().config().client_id {
            CLIENT_ID.clone_into(&mut target.client_id);
        }
        let security = target.security().clone();
        let target = ClientConfig { connector: machine.network.connector(), ..target };
        let target = target.with_security(security).with_environment(machine.environment());
        let config = mirror_config(settings)?;
        let mode = match mode.to_ascii_lowercase().as_str() {
            "auto" => Mode::Auto,
            "exact" => Mode::Exact,
            "relay" => Mode::Relay,
            _ => return Err(invalid("mode")(format!("`{mode}` is not auto, exact or relay"))),
        };
        let [condition, columns, schemas] =
            filter.each_ref().map(|text| Some(text.as_str()).filter(|text| !text.is_empty()));
        let query =
            Query::parse(condition, columns).map_err(|error| Failure::new(format!("tidemark.mirror.{error}")))?;
        let filter = copy_filter(query, schemas.map(|topic| SchemaLocation::Topic(topic.to_owned())), mode)?;
        if *has_own_state {
            check_own_state(prefix, mode == Mode::Relay || filter.is_some())?;
        }
        Ok(Some(Self { target, config, mode, filter, has_own_state: *has_own_state }))
    }

    /// Starts the mirror, which runs until `stopped` turns true. Its failure does not stop the broker.
    pub fn begin(self, clients: &LocalClients, state: LocalState, mut stopped: watch::Receiver<bool>) {
        state.add_health_source(Arc::downgrade(&self.config.metrics.health()));
        let mut until = stopped.clone();
        let source = clients.config(CLIENT_ID, Principal::broker(), Ipv4Addr::LOCALHOST.into());
        let Self { target, config, mode, filter, has_own_state } = self;
        let separated = has_own_state.then(|| await_separate_state(target.clone(), config.selection.copy_of("")));
        let shutdown = async move { drop(stopped.wait_for(|stopped| *stopped).await) };
        let mirroring = match filter {
            Some(filter) => run_filtered(source, target, config, filter, None, shutdown),
            None => run_with_mode(source, target, config, mode, None, shutdown),
        };
        let mirroring = tasks::spawn(TaskKind::Mirror, OptionFuture::from(separated).then(|_| mirroring));
        tasks::spawn(TaskKind::Signals, async move {
            let (problem, error) = match mirroring.await {
                Ok(Ok(())) => return,
                Ok(Err(error)) => ("the mirror has stopped, so nothing is mirrored", error.to_string()),
                Err(error) => ("the mirror has failed: restart the broker to mirror again", error.to_string()),
            };
            tracing::error!(%error, "{problem}");
            let findings = Arc::new(Findings { problems: vec![format!("{problem}: {error}")], ..Findings::default() });
            state.add_health_source(Arc::downgrade(&findings) as _);
            drop(state);
            drop(until.wait_for(|stopped| *stopped).await);
        });
    }
}
