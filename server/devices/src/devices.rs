//! The running parts, and the calls of the adapters that only pass through to one of them.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::Traffic;
use tidemark_server_gateway::{Actor, LocalCluster, Metric};

use crate::{
    activity::{Activity, OpenConnection},
    commands::{Router, Wait},
    config::DevicesConfig,
    error::{DeviceError, Result},
    password::Passwords,
    registry::{Adapter, AdapterType, Client, Registry, Subject, Tenant},
};

/// The devices as one broker serves them.
pub struct Devices {
    pub(crate) cluster: Arc<LocalCluster>,
    pub(crate) config: DevicesConfig,
    pub(crate) registry: Arc<Registry>,
    pub(crate) activity: Arc<Activity>,
    pub(crate) passwords: Passwords,
    pub(crate) router: Arc<Router>,
    pub(crate) stored: Metric,
    pub(crate) lost: Metric,
    pub(crate) failed_logins: Metric,
}

impl Devices {
    /// The registry and the activity must have been read.
    pub(crate) fn start(registry: Arc<Registry>, activity: Arc<Activity>, config: DevicesConfig) -> Result<Arc<Self>> {
        let cluster = registry.cluster.clone();
        let (passwords, metric) =
            (Passwords::new(cluster.broker.clone())?, |name, help| cluster.broker.metric(name, help));
        cluster.spawn(registry.clone().keep_up(config.topics.clone()).boxed());
        cluster.spawn(activity.clone().keep_storing().boxed());
        Ok(Arc::new(Self {
            router: Router::start(registry.clone(), activity.clone(), config.clone()),
            stored: metric("tidemark_devices_messages_total", "messages of devices that were committed"),
            lost: metric(
                "tidemark_devices_messages_failed_total",
                "messages of devices whose commit was not confirmed",
            ),
            failed_logins: metric("tidemark_devices_logins_failed_total", "logins of devices with wrong credentials"),
            cluster,
            config,
            registry,
            activity,
            passwords,
        }))
    }

    /// Returns the size limit of a message.
    pub fn payload_bytes_max(&self, tenant: Option<&Tenant>) -> usize {
        tenant
            .and_then(|tenant| tenant.limit("ext", "max-payload-size"))
            .map_or(self.config.payload_bytes_max, |bytes| bytes as usize)
    }

    /// Begins to wait for commands. Call it before the message that tells applications about the wait.
    pub fn wait(&self, client: &Client, subject: &Subject, as_gateway: bool) -> Wait {
        self.note_contact(client, &subject.tenant, &subject.device);
        self.router.waits.add(client, subject, as_gateway)
    }

    /// Whether any tenant takes messages without a login.
    pub fn has_open_tenant(&self, adapter: Adapter) -> bool {
        self.registry.login_index().open.contains(&AdapterType::of(adapter))
    }

    /// Like [`Self::has_open_tenant`], for `hono-amqp`.
    pub fn has_open_tenant_for_amqp(&self) -> bool {
        self.registry.login_index().open.contains(&AdapterType::Amqp)
    }

    /// Counts a connection. One that `replaces` another is also admitted at the limit.
    ///
    /// # Errors
    /// The tenant has reached a limit.
    pub fn open_connection(&self, tenant: &Arc<Tenant>, replaces: bool) -> Result<OpenConnection> {
        self.activity.open_connection(tenant, replaces)
    }

    /// Resolves when a client may no longer act for a device.
    pub fn until_refused(
        &self,
        client: Client,
        tenant: Arc<Tenant>,
        device: String,
    ) -> BoxFuture<'static, DeviceError> {
        let registry = self.registry.clone();
        Box::pin(async move { registry.until_refused(&client, &tenant, &device).await })
    }

    /// Notes that a device was heard, and its gateway if it has used one.
    pub fn note_contact(&self, client: &Client, tenant: &Tenant, device: &str) {
        let gateway = client.login().map(|(_, own)| own).filter(|own| *own != device);
        self.activity.note_contact(tenant, device, gateway.unwrap_or_default());
        gateway.into_iter().for_each(|gateway| self.activity.note_contact(tenant, gateway, ""));
    }

    /// Counts a plain MQTT message of a device that has logged in.
    ///
    /// # Errors
    /// The tenant has reached a limit.
    pub fn count_message(&self, client: &Client, bytes: usize) -> Result {
        let Some((tenant, device)) = client.login() else { return Ok(()) };
        self.note_contact(client, tenant, device);
        self.registry.tenant(&tenant.id).map_or(Ok(()), |current| self.activity.count_message(&current, bytes))
    }

    /// Charges bytes to the quota of a tenant's devices, and returns how long they must pause.
    pub fn charge(&self, client: &Client, tenant: &Tenant, bytes: usize) -> Duration {
        let actor = Actor { principal: Tenant::principal(&tenant.id).into(), address: client.address };
        self.cluster.broker.charge(&actor, client.adapter.name(), Traffic::Produce, bytes)
    }
}
