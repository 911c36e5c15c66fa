//! What the two roles of one broker share: its host, its tasks, its topics and its own services.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use tidemark_client::{
    Client, CompactedTable, KafkaError,
    admin::NewTopic,
    wire::{
        edge::{AlterNamespaceRequest, PREPARE},
        own_topics::{OwnTopic, REPLICAS},
    },
};
use tidemark_jobs::{Audience, Job, Next, While};
use tokio::{sync::watch, task::JoinHandle, time::timeout};

use crate::{
    backends::Backends,
    config::{KAFKA, LinkConfig, Target, check_service},
    error::{ErrorKind, Result, printable, refused, temporary, within},
    host::{Caller, Host, Wire},
    key::Sealer,
    message::{BYTES_MAX, Opened, QUERY, Request, ServiceRequest, ask, encode, receive},
    mux, tasks,
};

/// How long the other side may take for a header, a reply or a handshake.
pub(crate) const STEP_MAX: Duration = Duration::from_secs(30);
/// How long a connection within a site may take.
pub(crate) const LOCAL_STEP_MAX: Duration = Duration::from_secs(5);
/// Clocks that differ by more are worth a warning.
pub(crate) const SKEW_MS_MAX: u64 = 60_000;

const PREPARATION_PAUSE: Duration = Duration::from_millis(500);

pub(crate) struct Site {
    pub host: Arc<dyn Host>,
    pub config: LinkConfig,
    pub client: Client,
    /// A random number for this start.
    pub process: u64,
    /// The cluster ids of this site's core, of its core, and so on.
    pub ancestors: watch::Sender<Vec<String>>,
    pub stopped: watch::Receiver<bool>,
    pub started: tokio::time::Instant,
    pub backends: Backends,
    /// Whether this is a managed site that has never got the documents of its core, so that it cannot pass them on.
    pub lacks_documents: std::sync::atomic::AtomicBool,
}

impl Site {
    pub fn now_ms(&self) -> i64 {
        self.client.environment().now_ms()
    }

    pub fn job<'a>(&self, name: &'static str, consequence: impl Into<String>) -> Job<'a> {
        self.host.jobs().job(name, consequence)
    }

    /// Keeps a table current while its topic exists. It never returns.
    pub fn follow<'a>(&'a self, table: &'a CompactedTable, topic: &'a str) -> BoxFuture<'a, ()> {
        let job = self.job("link-table", format!("the state in topic {topic} cannot be read"));
        job.owned_by(While::new(self.host.changes(), || self.host.topic(topic).is_some()))
            .follow(|| table.catch_up(), || table.await_change())
    }

    pub fn sealer(&self) -> Result<Sealer> {
        self.host.secret().map(Sealer).ok_or_else(|| temporary("the broker does not have the cluster's secret yet"))
    }

    /// Runs work until it ends or the broker stops.
    pub async fn until_stopped(&self, work: impl Future<Output = ()>) {
        let mut stopped = self.stopped.clone();
        tokio::select! {
            () = work => {}
            _ = stopped.wait_for(|stopped| *stopped) => {}
        }
    }

    /// Starts a task that ends when the broker stops.
    pub fn spawn(self: &Arc<Self>, work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        // Each async layer would hold its own copy of an unboxed future, for as long as an edge is connected.
        let (site, work) = (self.clone(), Box::pin(work));
        tasks::spawn(async move { site.until_stopped(work).await })
    }

    /// Creates the topic of a role, once the cluster's level allows the link.
    pub async fn prepare_topic(&self, name: &str, declaration: &OwnTopic) -> Result<()> {
        let admin = self.client.admin();
        admin.alter_namespace(&AlterNamespaceRequest { action: PREPARE, ..Default::default() }).await?;
        if self.host.topic(name).is_some() {
            return Ok(());
        }
        let replicas = self.host.cluster().brokers.len().max(self.config.voters).clamp(1, REPLICAS);
        let topic = NewTopic::own(name, declaration).replication_factor(replicas as i16);
        match admin.create_topics(&[topic], false).await?.pop() {
            Some((_, Err(error)))
                if error.kafka_error().is_none_or(|error| error.code != KafkaError::TOPIC_ALREADY_EXISTS) =>
            {
                Err(temporary(error))
            }
            _ => Ok(()),
        }
    }

    /// Sends a request to the link of another broker.
    pub async fn ask_peer(&self, broker: i32, request: &Request) -> Result<Opened> {
        let who = format!("broker {broker}");
        let connected = async {
            self.host.connect_peer(broker).await.map_err(|cause| temporary(format!("{who} cannot be reached: {cause}")))
        };
        let wire = within(LOCAL_STEP_MAX, &who, connected).await?;
        within(STEP_MAX, &who, ask(mux::single(wire), encode(request))).await
    }

    /// Connects to one of this site's own services. Only its settings give the address.
    pub async fn open_exposed(&self, request: ServiceRequest) -> Result<Opened> {
        let ServiceRequest { service, caller, is_check, broker_id, broker_address, ports, is_for_copies } = request;
        let unknown = || refused(format!("the service {service} is not exposed; its site offers it with --expose"));
        let (_, name) = check_service(&service)?;
        let of_copies = (is_for_copies && name == KAFKA).then_some(&Target::Log { is_writable: false });
        let target = self.config.exposed.0.get(name).or(of_copies).ok_or_else(unknown)?;
        let Caller { principal, address } = caller.ok_or_else(|| refused("the request names no caller"))?;
        let kind = match target {
            Target::Log { is_writable: true } => "CoreWriter",
            _ if of_copies.is_some() => "CoreMirror",
            _ => "Core",
        };
        let user = printable(principal.strip_prefix("User:").unwrap_or(&principal));
        let (caller, cluster) = (Caller { principal: format!("{kind}:{user}"), address }, self.host.cluster());
        let is_log = matches!(target, Target::Log { .. });
        let brokers = cluster.brokers.iter().filter(|_| is_log).map(|broker| broker.id).collect();
        let connecting: BoxFuture<'_, _> = match target {
            _ if is_check => return Ok(Opened { brokers, ..Opened::with(Vec::new()) }),
            Target::Log { .. } if broker_address == QUERY => {
                Box::pin(std::future::ready(self.host.open_query(&caller)))
            }
            Target::Tcp(host, port) => Box::pin(self.backends.dial(&*self.host, name, host, *port)),
            Target::Log { .. } => {
                // The port of a broker that is down leads to this one, so that a client can still bootstrap there.
                let named = cluster.brokers.iter().find(|broker| Some(broker.id) == broker_id && broker.is_up);
                self.host.connect_broker(named.map_or(&broker_address, |broker| &broker.address), &caller, ports)
            }
        };
        let connected = async {
            connecting
                .await
                .map_err(|cause| temporary(format!("the service {service} cannot be reached at its site: {cause}")))
        };
        let wire = within(LOCAL_STEP_MAX, &service, connected).await?;
        self.host.audit(&caller, "service reached", &service);
        Ok(Opened { wire, brokers })
    }
}

/// Reads the header of a stream.
pub(crate) async fn read_request(wire: &mut Wire) -> Result<Request> {
    within(STEP_MAX, "the opener of the stream", receive(wire, BYTES_MAX)).await
}

/// Whether a role has its topic and its key, or why not.
pub(crate) struct Readiness(watch::Sender<Result<()>>);

impl Readiness {
    pub fn new() -> Self {
        Self(watch::Sender::new(Err(temporary("the link is starting"))))
    }

    /// Repeats the preparation of a role until it succeeds.
    pub async fn reach<F: Future<Output = Result<()>> + Send>(&self, site: &Site, prepare: impl Fn() -> F + Sync) {
        let step = || async {
            let outcome = prepare().await;
            self.0.send_modify(|state| state.clone_from(&outcome));
            outcome.map(|()| Next::Never)
        };
        let job = site.job("link-start", "the edge link cannot start yet").telling(Audience::Log);
        job.retrying(PREPARATION_PAUSE, PREPARATION_PAUSE).run(step).await;
    }

    pub fn now(&self) -> Result<()> {
        self.0.borrow().clone()
    }

    /// Waits a while for the preparation. A refusal counts only if it is newer than the call.
    pub async fn wait(&self) -> Result<()> {
        let (mut state, mut seen) = (self.0.subscribe(), 0);
        let is_settled = |state: &Result<()>| {
            seen += 1;
            state.as_ref().err().is_none_or(|error| error.kind == ErrorKind::Refused && seen > 2)
        };
        drop(timeout(STEP_MAX / 2, state.wait_for(is_settled)).await);
        self.now()
    }
}
