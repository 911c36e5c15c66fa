//! Checks the settings of the edge link, opens its ports, and runs it once the broker is a core or an edge.

use std::{
    net::{IpAddr, SocketAddr},
    sync::{Arc, OnceLock},
};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::poll_fn};
use tidemark_client::wire::edge::EDGE_TOPIC;
use tidemark_link::{
    Bind, Caller, Exposed, KAFKA, Link, LinkConfig, LinkError, LinkPorts, Proxy, ServicePort, Token, Wire,
    check_service,
};
use tidemark_server::{
    api::LinkRequest,
    config::{Config, LinkSettings, MirrorSettings},
    os::network::Listener,
    tasks::{self, TaskKind},
};
use tokio::sync::watch;

use super::{Machine, Settings, bound, link_host::LinkHost, mirror::mirror_config};
use crate::{address, failure::Failure, socket};

/// The link of a broker that has not started yet.
pub(super) struct EmbeddedLink {
    config: LinkConfig,
    /// The port for edges, which refuses connections until the broker is ready.
    pub port: Option<(Listener, SocketAddr)>,
    imports: Vec<ServicePort>,
    pub running: Arc<OnceLock<Arc<Link>>>,
}

impl EmbeddedLink {
    pub fn resolve(settings: &Settings, broker: &Config, machine: &Machine) -> Result<Self, Failure> {
        let LinkSettings { listener, token, proxy, timeout, exposed, imports, .. } = &broker.link;
        let invalid = |key: &'static str, flag: &'static str| {
            move |error: LinkError| settings.refused(key, &format_args!("{flag}: {error}"))
        };
        let token = token
            .as_ref()
            .map(|token| Token::parse(token.expose()))
            .transpose()
            .map_err(invalid("tidemark.join.token", "--join"))?;
        let proxy = match proxy.as_ref().map(|url| url.expose()) {
            Some(url) if url.eq_ignore_ascii_case("none") => None,
            Some(url) => Some(Ok(Proxy::parse(url, "").map_err(invalid("tidemark.join.proxy", "--join-proxy"))?)),
            None => settings.proxy_of_environment.clone(),
        };
        let exposed = Exposed::parse(exposed).map_err(invalid("tidemark.expose", "--expose"))?;
        let network = machine.network.clone();
        let port = listener
            .map(|address| bound::open(|address| network.reserve(address), address, "edges", "--edge-listen"))
            .transpose()?;
        let (bind, mut ports): (Bind, _) =
            (Arc::new(move |address| socket::listen(network.reserve(address)?, address)), Vec::new());
        for (service, address) in imports {
            check_service(service).map_err(invalid("tidemark.import", "--import"))?;
            check_local_address(service, *address)?;
            let (listener, address) =
                bound::open(|address| machine.network.reserve(address)?.listen(), *address, service, "--import")?;
            tracing::info!(service, %address, "the port leads to a service");
            ports.push(ServicePort {
                service: service.clone(),
                incoming: socket::incoming(listener),
                address,
                bind: bind.clone(),
            });
        }
        let config = LinkConfig {
            broker_id: broker.storage.node_id,
            voters: broker.cluster.as_ref().map_or(0, |cluster| cluster.voters.len()),
            advertised: port
                .as_ref()
                .map(|(_, bound)| advertised(&broker.link, *bound))
                .transpose()?
                .unwrap_or_default(),
            token,
            proxy,
            timeout: *timeout,
            exposed,
            mirror: broker.mirror.as_ref().filter(|mirror| mirror.to.is_empty()).map(mirror_config).transpose()?,
        };
        let link = Self { config, port, imports: ports, running: Arc::default() };
        if link.config.token.is_some() {
            link.check_role(settings, true)?;
        }
        Ok(link)
    }

    /// Refuses the settings that would have no effect. `has_joined` says whether the data directory is an edge's.
    pub fn check_role(&self, settings: &Settings, has_joined: bool) -> Result<(), Failure> {
        let is_set = |key: &&str| settings.get(key).is_some_and(|value| !value.is_empty());
        let (is_edge, has_target) = (has_joined || self.config.token.is_some(), is_set(&"tidemark.mirror.to"));
        let prefix = settings.get("tidemark.mirror.prefix").filter(|prefix| !prefix.is_empty());
        if is_edge && has_target {
            return Err(Failure::new(
                "--mirror-to cannot be used at an edge that joins a core, because the link mirrors its topics",
            )
            .next("remove --mirror-to; `tidemark mirror run` copies to a further cluster"));
        } else if let Some((Token { name, .. }, prefix)) = self.config.token.as_ref().zip(prefix)
            && prefix != format!("{name}.")
        {
            return Err(Failure::new(format!(
                "--mirror-prefix is {prefix}, but the copies of the edge {name} begin with {name}."
            ))
            .next("remove --mirror-prefix, or invite the edge under the name of its prefix"));
        } else if let Some(key) =
            MirrorSettings::KEYS_OF_LINK.into_iter().find(is_set).filter(|_| !is_edge && !has_target)
        {
            let why = format!(
                "{key} is set, but tidemark.mirror.to, the target, is not, and the broker has not joined a core"
            );
            return Err(settings.refused(key, &why));
        }
        let mut idle = vec!["tidemark.join.proxy", "tidemark.join.timeout.ms", crate::site_certificate::KEY];
        idle.extend(
            ["tidemark.join.managed"]
                .into_iter()
                .filter(|key| settings.get(key).is_some_and(|on| on.trim().eq_ignore_ascii_case("true"))),
        );
        if self.port.is_none() {
            idle.extend(["tidemark.expose", "tidemark.import"]);
        }
        // Another broker of the cluster may be about to join with its token.
        match idle.into_iter().find(is_set).filter(|_| !is_edge) {
            Some(key) if self.config.voters > 0 => {
                tracing::warn!(key, "the setting has no effect until the cluster joins a core")
            }
            Some(key) => {
                let why = format!("{key} is set, but the broker has not joined a core");
                return Err(settings
                    .refused(key, &why)
                    .next("add --join TOKEN; `tidemark edge invite NAME` in the core prints one"));
            }
            None if !is_edge && self.config.exposed.names().iter().any(|name| name == KAFKA) => {
                tracing::warn!("--expose kafka has no effect in a core, because edges may read only their own topics");
            }
            None => {}
        }
        Ok(())
    }

    /// Returns a function that renders the metrics of the link and of its mirrors.
    pub fn metrics_page(&self) -> impl Fn() -> String + Send + Sync + use<> {
        let running = self.running.clone();
        move || running.get().map(|link| link.metrics()).unwrap_or_default()
    }

    /// Starts the link if the broker is a core or an edge. The result resolves when the link has stopped. Otherwise it
    /// starts the link when another broker of the cluster joins a core.
    pub async fn start(
        self,
        host: LinkHost,
        stopped: watch::Receiver<bool>,
    ) -> Result<BoxFuture<'static, ()>, Failure> {
        let is_edge = self.config.token.is_some() || host.has_joined();
        tidemark_system::recent_log::keep(is_edge);
        if self.port.is_some() || is_edge {
            return self.begin(host, stopped).await;
        }
        Ok(Box::pin(async move {
            let (mut changes, mut until) = (host.broker.changes(), stopped.clone());
            tokio::select! {
                biased;
                _ = until.wait_for(|stopped| *stopped) => return,
                _ = changes.wait_for(|_| host.has_joined()) => {}
            }
            match self.begin(host, stopped).await {
                Ok(running) => running.await,
                Err(error) => tracing::error!(%error, "the edge link did not start; restart this broker"),
            }
        }))
    }

    async fn begin(
        self,
        host: LinkHost,
        mut stopped: watch::Receiver<bool>,
    ) -> Result<BoxFuture<'static, ()>, Failure> {
        let Self { config, port, imports, running } = self;
        let (mut clients, mut peers) = host.broker.accept();
        let client = |LinkRequest { stream, request, principal, address }| {
            (Box::new(stream) as Wire, request, Caller { principal: principal.to_string(), address })
        };
        let state = host.probe.state.clone();
        let edges = port.map(|(port, _)| port.listen().map(socket::incoming)).transpose()?;
        let guard = |edges| {
            let connections = crate::outage::Connections::new(state.clone());
            let admitted = connections.clone().admit(edges);
            admitted.map(move |(wire, address)| (Box::new(connections.guard(wire)) as Wire, address)).boxed()
        };
        let ports = LinkPorts {
            edges: edges.map(guard),
            imports,
            clients: poll_fn(move |cx| clients.poll_recv(cx)).map(client).boxed(),
            peers: poll_fn(move |cx| peers.poll_recv(cx)).map(|stream| Box::new(stream) as Wire).boxed(),
        };
        let link = Link::new(Arc::new(host), config, stopped.clone()).await?;
        state.add_health_source(Arc::downgrade(&link) as _);
        running.get_or_init(|| link.clone());
        let task = tasks::spawn(TaskKind::Link, link.clone().run(ports));
        tokio::select! {
            () = link.token_stored() => {}
            _ = stopped.wait_for(|stopped| *stopped) => {}
        }
        Ok(task.map(drop).boxed())
    }
}

impl LinkHost {
    pub fn has_joined(&self) -> bool {
        self.broker.image().topic(EDGE_TOPIC).is_some()
    }
}

/// Returns the addresses that edges are given.
fn advertised(settings: &LinkSettings, bound: SocketAddr) -> Result<Vec<String>, Failure> {
    let own = [(bound.ip().to_string(), bound.port())];
    let all = if settings.advertised.is_empty() { &own[..] } else { &settings.advertised };
    let checked = |(host, port): &(String, u16)| match *port == 0
        || host.contains('/')
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
    {
        true => Err(Failure::new(format!("cannot advertise {host}:{port} to edges"))
            .next("name the address at which they reach this broker: --edge-advertise HOST:PORT")),
        false => Ok(address::join(host, *port)),
    };
    all.iter().map(checked).collect()
}

/// Kafka clients are told the address of a forwarded port, so it must be one that they can connect to.
pub fn check_local_address(service: &str, address: SocketAddr) -> Result<(), Failure> {
    if check_service(service)?.1 == KAFKA && address.ip().is_unspecified() {
        return Err(Failure::new(format!("cannot advertise {address} to the clients of {service}"))
            .next("name the address at which they reach this machine"));
    }
    Ok(())
}
