//! Starts the client and the tasks at their first use, so that a broker without devices has neither.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::{TryFutureExt, future::BoxFuture};
use tidemark_client::wire::{
    CHANGE_GIVEN_UP,
    broker::{BrokerProblem, kind},
    devices::{CORE_REGISTRY_TOPIC, ManageDevicesRequest, ManageDevicesResponse, REGISTRY_TOPIC},
    health::{HealthSource, Loss},
    stored_queue::StoredQueue,
};
use tidemark_jobs::{Audience, Next, While};
use tidemark_server_gateway::{Actor, LocalBroker, LocalCluster, OperatorWork};
use tokio::{
    sync::{OnceCell, oneshot, watch},
    time::timeout,
};
use uuid::Uuid;

use crate::{
    activity::Activity,
    config::{DevicesConfig, REMOTE_COMMAND, RESPONSE},
    devices::Devices,
    error::{Cause, Result},
    management,
    registry::{Registry, WRONG_LOGIN, lacks_copies, own_ids},
};

const START_WITHIN: Duration = Duration::from_secs(20);
/// An edge whose registry cannot be read must still reach its core.
const IDS_WITHIN: Duration = Duration::from_secs(3);
const STOP_WITHIN: Duration = Duration::from_secs(2);

/// The entry of the adapters and of the management API.
pub struct DeviceService {
    broker: Arc<dyn LocalBroker>,
    config: DevicesConfig,
    stop: watch::Sender<bool>,
    cluster: OnceCell<Arc<LocalCluster>>,
    tables: OnceLock<(Arc<Registry>, Arc<Activity>)>,
    devices: OnceLock<Result<Arc<Devices>>>,
}

/// This serves a [`LocalBroker`] of another program. Tidemark's own broker reads the runner of jobs itself.
#[deny(clippy::missing_trait_methods)]
impl HealthSource for DeviceService {
    fn problems(&self) -> Vec<BrokerProblem> {
        let all = self.cluster.get().into_iter().flat_map(|cluster| cluster.jobs.problems());
        all.filter(|problem| problem.kind == kind::DEVICES).collect()
    }

    fn losses(&self) -> Vec<Loss> {
        Vec::new()
    }
}

impl DeviceService {
    /// Starts nothing.
    pub fn new(broker: Arc<dyn LocalBroker>, config: DevicesConfig) -> Arc<Self> {
        let (stop, cluster, tables, devices) = Default::default();
        Arc::new(Self { broker, config, stop, cluster, tables, devices })
    }

    /// Returns the broker in this process.
    pub fn broker(&self) -> &Arc<dyn LocalBroker> {
        &self.broker
    }

    /// Returns the client that MQTT shares with the devices.
    ///
    /// # Errors
    /// The broker is stopping.
    pub fn cluster(&self) -> BoxFuture<'_, Result<Arc<LocalCluster>>> {
        Box::pin(async {
            Ok(self
                .cluster
                .get_or_try_init(|| LocalCluster::connect(self.broker.clone(), self.stop.subscribe()))
                .await?
                .clone())
        })
    }

    fn has_registry(&self) -> bool {
        [REGISTRY_TOPIC, CORE_REGISTRY_TOPIC].iter().any(|topic| self.broker.topic(topic).is_some())
    }

    async fn start(&self) -> Result<Arc<Devices>> {
        if let Some(devices) = self.devices.get() {
            return devices.clone();
        }
        Cause::Unavailable
            .unless(self.broker.is_upgraded(), "devices need a higher feature level; run `tidemark cluster upgrade`")?;
        let cluster = self.cluster().await?;
        let (registry, activity) = self.tables.get_or_init(|| {
            let registry = Registry::start(cluster);
            (registry.clone(), Activity::new(registry))
        });
        let read = timeout(START_WITHIN, async {
            registry.refresh().await.and(activity.table.refresh().await.map_err(Into::into))
        })
        .await;
        read.map_err(|_| Cause::Unavailable.because("the broker has not read the registry yet; try again"))??;
        self.devices.get_or_init(|| Devices::start(registry.clone(), activity.clone(), self.config.clone())).clone()
    }

    /// Returns what an adapter needs.
    ///
    /// # Errors
    /// No device can log in, because there is no registry or it cannot be read.
    pub async fn devices(&self) -> Result<Arc<Devices>> {
        if let Some(devices) = self.devices.get() {
            return devices.clone();
        }
        Cause::Unauthorized.unless(self.has_registry(), WRONG_LOGIN)?;
        self.start().await
    }

    /// Whether a topic of an edge has commands from its core.
    pub fn has_core_commands(&self, topic: &str) -> bool {
        let topics = &self.config.topics;
        topic.strip_prefix(&topics.name(REMOTE_COMMAND, "")).is_some_and(|tenant| tenant.is_empty() == topics.is_shared)
    }

    /// Whether a topic has the responses of a tenant that gets commands from the core.
    pub fn has_responses_for_core(&self, topic: &str) -> bool {
        let topics = &self.config.topics;
        topic.strip_prefix(&topics.name(RESPONSE, "")).is_some_and(|tenant| {
            topics.name(RESPONSE, tenant) == topic && self.broker.topic(&topics.name(REMOTE_COMMAND, tenant)).is_some()
        })
    }

    /// Whether a topic of an edge has belonged to a tenant that its core has purged.
    #[doc(hidden)]
    pub fn is_purged(&self, topic: &str) -> bool {
        self.tables.get().is_some_and(|(registry, _)| registry.is_purged(topic, &self.config.topics))
    }

    /// At an edge, returns the ids of the tenants that have not come from the core.
    #[doc(hidden)]
    pub async fn own_tenants(&self) -> Vec<String> {
        let (broker, topics) = (&*self.broker, &self.config.topics);
        match timeout(IDS_WITHIN, self.devices()).await {
            Ok(Ok(devices)) => devices.registry.read(|view| own_ids(broker, topics, Some(view))),
            _ => own_ids(broker, topics, None),
        }
    }

    /// In the core, keeps the records of those tenants from the users of tenants with the same ids.
    #[doc(hidden)]
    pub async fn meet_tenants(&self, edge: &str, ids: &[String]) -> Result {
        let (broker, topics) = (&*self.broker, &self.config.topics);
        if self.has_registry() && broker.has_ownership() && ids.iter().any(|id| lacks_copies(broker, topics, edge, id))
        {
            self.start().await?.registry.separate_clashes(topics, edge, ids).await?;
        }
        Ok(())
    }

    /// Returns the finished commands of a partition. `written_ms` is the timestamp of the newest command.
    ///
    /// # Errors
    /// The claims cannot be read.
    pub async fn finished_commands(&self, topic_id: Uuid, partition: i32) -> Result<StoredQueue> {
        self.start().await?.router.finished(&format!("{}/{partition}", topic_id.simple())).await
    }

    /// Stores that a former machine of this site has finished these commands.
    ///
    /// # Errors
    /// The claims cannot be written.
    pub async fn finish_commands(&self, topic_id: Uuid, partition: i32, finished: &StoredQueue) -> Result {
        self.start().await?.router.finish(&format!("{}/{partition}", topic_id.simple()), finished).await
    }

    /// Handles a call of the management API.
    pub fn manage(&self, actor: Actor, request: ManageDevicesRequest) -> BoxFuture<'_, ManageDevicesResponse> {
        Box::pin(async move {
            match self.start().await {
                Ok(devices) => management::handle(&devices, &actor, &request).await,
                Err(error) => management::refusal(&error),
            }
        })
    }

    /// Handles ManageDevices for a client that waits at `respond`.
    #[doc(hidden)]
    pub async fn respond(
        &self,
        actor: Actor,
        request: ManageDevicesRequest,
        mut respond: oneshot::Sender<ManageDevicesResponse>,
    ) {
        let work = match (&*request.method, &*request.resource) {
            ("GET", _) => OperatorWork::Read,
            (_, "commands") => OperatorWork::Command,
            _ => OperatorWork::Change,
        };
        let response = work.run(&*self.broker, &mut respond, self.manage(actor, request)).await;
        let _ =
            respond.send(response.unwrap_or_else(|| management::refusal(&Cause::Unavailable.because(CHANGE_GIVEN_UP))));
    }

    /// Starts the tasks as soon as the cluster has a registry, because commands and edges need them without any caller.
    pub fn start_when_needed(&self) -> BoxFuture<'_, ()> {
        let job = self.broker.jobs().job("devices-start", "devices cannot be served yet");
        job.owned_by(While::new(self.broker.changes(), || self.has_registry() && self.broker.is_upgraded()))
            .telling(Audience::Check(kind::DEVICES))
            .run(|| self.start().map_ok(|_| Next::Never))
    }

    /// Stores the last contacts and the usages, and ends the tasks.
    pub fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if let Some(Ok(devices)) = self.devices.get() {
                devices.cluster.flush(STOP_WITHIN).await;
                let _ = timeout(STOP_WITHIN, devices.activity.store(None, true, false)).await;
            }
            self.stop.send_replace(true);
        })
    }
}
