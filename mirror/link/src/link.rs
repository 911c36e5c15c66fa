//! Runs both roles in one broker, and passes the streams of clients, other brokers and local ports to the right one.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, future::BoxFuture, stream::BoxStream};
use tidemark_client::{
    Client,
    wire::{
        CHANGE_GIVEN_UP,
        broker::{BrokerProblem, kind},
        edge::{EDGE_TOPIC, OpenStreamRequest, TO_ALTER, TO_DESCRIBE, TO_SERVICE},
        health::{HealthSource, Loss},
    },
};
use tokio::{io::AsyncReadExt, sync::watch};

use crate::{
    config::LinkConfig,
    core_role::Core,
    edge_role::{Below, Edge},
    error::{Result, refused, temporary},
    host::{Caller, Host, Incoming, Wire},
    message::{Opened, Request, ServiceRequest, answer, encode},
    mux,
    overview::Overview,
    port::ServicePort,
    settings::{Documents, SiteSettings},
    site::{Site, read_request},
};

/// How long the link waits for its own cluster before it reports an error.
const RETRY_MAX: Duration = Duration::from_secs(15);
/// A broker that has fallen silent delays a takeover of the link by this time.
const REQUEST_MAX: Duration = Duration::from_secs(10);

/// Everything that arrives at the link.
pub struct LinkPorts {
    /// The port for edges.
    pub edges: Option<Incoming>,
    /// The ports of `--import`.
    pub imports: Vec<ServicePort>,
    /// The connections of clients, which have the permission for their OpenStream requests.
    pub clients: BoxStream<'static, (Wire, OpenStreamRequest, Caller)>,
    /// The connections of other brokers.
    pub peers: BoxStream<'static, Wire>,
}

/// The link of one broker.
pub struct Link {
    site: Arc<Site>,
    core: Option<Arc<Core>>,
    edge: Arc<Edge>,
}

impl Below for Core {
    fn inherit<'a>(&'a self, documents: &'a Documents) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.readiness.wait().await?;
            self.inherit(documents).await
        })
    }

    fn sites(&self) -> Option<std::collections::BTreeMap<String, (String, SiteSettings)>> {
        self.sites_for_own_core()
    }
}

#[deny(clippy::missing_trait_methods)]
impl HealthSource for Link {
    fn problems(&self) -> Vec<BrokerProblem> {
        let uplink = self.edge.uplink().filter(|_| self.edge.other_holder().is_none());
        // The link of an edge has these among its problems.
        let backends = if uplink.is_none() { self.site.backends.problems() } else { Vec::new() };
        Overview { uplink, ..self.of_core() }
            .concerns()
            .into_iter()
            .chain(backends)
            .chain(self.core.iter().flat_map(|core| core.stuck_rollouts()))
            .map(|concern| BrokerProblem::new(kind::EDGE, concern))
            .collect()
    }

    fn losses(&self) -> Vec<Loss> {
        self.edge.metrics.health().losses()
    }
}

impl Link {
    fn of_core(&self) -> Overview {
        self.core.as_ref().map(|core| core.overview(None)).unwrap_or_default()
    }
    /// Connects to the broker. Nothing else happens before [`Self::run`], which ends when `stopped` turns true.
    ///
    /// # Errors
    /// The broker does not respond.
    pub fn new(
        host: Arc<dyn Host>,
        config: LinkConfig,
        stopped: watch::Receiver<bool>,
    ) -> BoxFuture<'static, Result<Arc<Self>>> {
        Box::pin(async move {
            let mut settings = host.client_config();
            (settings.retry.timeout, settings.request_timeout) = (RETRY_MAX, REQUEST_MAX);
            let client = Client::connect(settings).await?;
            let (process, is_core) = (client.environment().random().u64(), !config.advertised.is_empty());
            let (ancestors, backends, started) = (Default::default(), Default::default(), tokio::time::Instant::now());
            // The edge's role corrects this when it has read its topic.
            let lacks_documents = (config.token.is_some() || host.topic(EDGE_TOPIC).is_some()).into();
            let site = Arc::new(Site {
                host,
                config,
                client,
                process,
                ancestors,
                stopped,
                started,
                backends,
                lacks_documents,
            });
            let core = is_core.then(|| Core::new(site.clone()));
            Ok(Arc::new(Self { edge: Edge::new(site.clone(), core.clone().map(|core| core as _)), core, site }))
        })
    }

    /// Waits a while until the token is stored, so that the next start does not need it, and until its settings are in
    /// place, so that no message misses its rule.
    pub async fn token_stored(&self) {
        if self.site.config.token.is_some() {
            // The role logs the error.
            let _ = self.edge.readiness.wait().await;
            self.edge.await_settings_of_token().await;
        }
    }

    /// Asks the core for its time in milliseconds, and for the secret under which it seals keys for this edge.
    ///
    /// # Errors
    /// The link is down.
    pub fn ask_core(self: Arc<Self>) -> BoxFuture<'static, Result<(i64, String)>> {
        Box::pin(async move { self.edge.time_and_secret().await })
    }

    /// Whether a setting keeps a topic of this edge from its core.
    pub fn withholds(&self, topic: &str) -> bool {
        self.edge.withholds(topic)
    }

    /// Whether this edge has a link to its core at the moment.
    #[doc(hidden)]
    pub fn is_connected_to_core(&self) -> bool {
        self.edge.is_connected()
    }

    /// Returns the metrics as Prometheus text.
    pub fn metrics(&self) -> String {
        let overview = Overview { uplink: self.edge.uplink(), ..self.of_core() };
        overview.metrics() + &overview.uplink.map(|_| self.edge.metrics.encode()).unwrap_or_default()
    }

    /// Serves until the broker stops.
    pub fn run(self: Arc<Self>, ports: LinkPorts) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let LinkPorts { edges, imports, mut clients, mut peers } = ports;
            for port in imports {
                self.site.spawn(self.clone().import(port));
            }
            let streams = self.site.until_stopped(async {
                loop {
                    let (wire, client) = tokio::select! {
                        Some((wire, permitted, caller)) = clients.next() => (wire, Some((permitted, caller))),
                        Some(wire) = peers.next() => (wire, None),
                        else => return,
                    };
                    self.site.spawn(self.clone().serve(mux::single(wire), client));
                }
            });
            let core = async {
                if let Some((core, edges)) = self.core.as_ref().zip(edges) {
                    core.run(edges).await;
                }
            };
            let of_own_edges = || self.of_core().concerns();
            let backends = self.site.until_stopped(self.site.backends.keep_trying(&*self.site.host));
            tokio::join!(streams, core, backends, self.edge.run(&of_own_edges));
        })
    }

    async fn import(self: Arc<Self>, port: ServicePort) {
        let service = port.service.clone();
        let report = |error: &_| tracing::warn!(service, "a connection to an imported service is refused: {error}");
        let caller = |address| Caller { principal: "User:ANONYMOUS".to_owned(), address };
        port.serve(&|request, address| Box::pin(self.open_service(request, caller(address))), &report).await;
    }

    async fn serve(self: Arc<Self>, mut wire: Wire, client: Option<(OpenStreamRequest, Caller)>) {
        let outcome = match (read_request(&mut wire).await, client) {
            (Ok(request), Some((permitted, caller))) if permitted.purpose == TO_ALTER => {
                let mut outcome = Err(temporary(CHANGE_GIVEN_UP));
                let left = Box::pin(async { drop(wire.read_u8().await) });
                let change = Box::pin(async { outcome = self.serve_client(request, permitted, caller).await });
                self.site.host.unless_given_up(left, change).await;
                outcome
            }
            (Ok(request), Some((permitted, caller))) => Box::pin(self.serve_client(request, permitted, caller)).await,
            (Ok(request), None) => Box::pin(self.serve_peer(request)).await,
            (Err(error), _) => Err(error),
        };
        answer(wire, outcome).await;
    }

    async fn core(&self) -> Result<&Core> {
        let missing =
            || refused("this site accepts no edges; ask its core, or start its brokers with --edge-listen HOST:PORT");
        let core = self.core.as_ref().ok_or_else(missing)?;
        core.readiness.wait().await?;
        Ok(core)
    }

    async fn serve_client(&self, request: Request, permitted: OpenStreamRequest, caller: Caller) -> Result<Opened> {
        let overview = match (request, permitted.purpose) {
            (Request::Service(request), TO_SERVICE) if request.service == permitted.service => {
                return self.open_service(request, caller).await;
            }
            (Request::Describe(Some(name)), TO_DESCRIBE) => self.core().await?.describe(Some(&name)).await?,
            (Request::Describe(None), TO_DESCRIBE) => {
                let of_core =
                    if self.core.is_some() { self.core().await?.describe(None).await? } else { Overview::default() };
                Overview { uplink: self.edge.uplink_of_site().await, ..of_core }
            }
            (Request::Admit(invitation, pin), TO_ALTER) => {
                self.core().await?.admit_knock(&invitation, &pin, &caller).await?
            }
            (Request::Change(change), TO_ALTER) => self.core().await?.change(change, &caller).await?,
            (Request::Label(edge, changes), TO_ALTER) => {
                self.core().await?.label(&edge, &changes, &caller).await?;
                self.core().await?.overview(Some(&edge))
            }
            (Request::Settings(request), TO_ALTER) => {
                return Ok(Opened::with(encode(&self.core().await?.change_settings(request, &caller).await?)));
            }
            (Request::History(name), TO_DESCRIBE) => {
                return Ok(Opened::with(encode(&self.core().await?.history(&name).await?)));
            }
            (Request::Hosts(edge, Some(hosts)), TO_ALTER) => {
                self.core().await?.grant_hosts(&edge, &hosts, &caller).await?;
                return Ok(Opened::with(encode(&hosts)));
            }
            (Request::Hosts(edge, None), TO_DESCRIBE) => {
                return Ok(Opened::with(encode(&self.core().await?.hosts(&edge).await?)));
            }
            (Request::Authority, TO_DESCRIBE) => {
                return Ok(Opened::with(encode(&self.core().await?.authority().await?)));
            }
            (Request::Log(edge, lines), TO_ALTER) => {
                self.site.host.audit(&caller, "log of edge read", &crate::error::printable(&edge));
                return self.core().await?.open_log(&edge, lines).await;
            }
            (Request::Documents, TO_DESCRIBE) => {
                return Ok(Opened::with(encode(&*self.core().await?.latest_documents().await?)));
            }
            _ => return Err(refused("the stream was opened for another purpose")),
        };
        Ok(Opened::with(encode(&overview)))
    }

    async fn serve_peer(&self, request: Request) -> Result<Opened> {
        match request {
            Request::Upward(request) => return self.edge.open(&Request::Service(request)).await,
            Request::TimeAndSecret => return self.edge.open_time_and_secret().await,
            Request::Knocks => return Ok(Opened::with(encode(&self.core().await?.knocks_here()))),
            Request::Describe(_) => return Ok(Opened::with(encode(&self.edge.uplink()))),
            Request::Service(request) => return self.core().await?.open_here(request).await,
            Request::Log(edge, lines) => return self.core().await?.open_log_here(&edge, lines).await,
            Request::Probe(name, clone) => self.core().await?.probe_here(&name, clone).await?,
            Request::Refresh => self.core().await?.refresh().await?,
            _ => {
                return Err(refused("a broker must not send this request"));
            }
        }
        Ok(Opened::with(Vec::new()))
    }

    /// Opens a stream for a caller of this site. A regional site looks among its own edges and rules first.
    async fn open_service(&self, request: ServiceRequest, caller: Caller) -> Result<Opened> {
        let request = ServiceRequest { caller: Some(caller.clone()), ..request };
        if self.core.is_some() && (self.edge.uplink().is_none() || self.core().await?.knows(&request.service)) {
            return self.core().await?.open_service(request, None).await.map(|(opened, _)| opened);
        }
        self.site.host.audit(&caller, "service requested", &request.service);
        self.edge.open_service(request).await
    }
}
