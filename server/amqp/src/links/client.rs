//! Who is at the other end of a connection, and what it may do.

use std::{fmt, net::IpAddr, sync::Arc};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::wire::own_topics::{is_protected, is_reserved};
use tidemark_server_gateway::{ANONYMOUS, Access, Actor, Flags, LoginEnd, Logins, OpenLogin, Permission, digest};
use tidemark_system::Mutex;
use tokio::sync::oneshot;

use super::{Device, Services};
use crate::fault::{DENIED, Fault, INVALID, NOT_ALLOWED, Result, UNAVAILABLE};

const ID_BYTES_MAX: usize = 1024;

pub(crate) struct Login {
    pub actor: Actor,
    pub(super) expires_ms: Option<i64>,
    pub(super) ended: Option<LoginEnd>,
    /// Whether the port checks who its clients are.
    pub(super) is_checked: bool,
    pub(super) device: Option<Box<Device>>,
}

impl Login {
    /// Checks a name and a password, which may be empty.
    pub async fn of(
        services: &Services,
        logins: &dyn Logins,
        (user, password): (&str, &[u8]),
        address: IpAddr,
    ) -> Result<Self> {
        if let Some(handshake) = logins.unverified() {
            return Device::log_in(services, handshake, (user, password), address).await;
        }
        let OpenLogin { actor, expires_ms, ended } =
            services.protocol.open_login(logins, (user, password), address).await?;
        Ok(Self { actor, expires_ms, ended, is_checked: logins.checks_credentials(), device: None })
    }
}

pub(crate) struct Client {
    pub services: Arc<Services>,
    /// Its client id is the container id.
    pub access: Access,
    pub flags: Arc<Flags>,
    /// What its messages are marked with, so that it can leave them out.
    pub origin: u64,
    pub expires_ms: Option<i64>,
    pub(super) is_checked: bool,
    /// The connection takes this.
    login_ended: Mutex<Option<LoginEnd>>,
    pub device: Option<Box<Device>>,
}

impl Client {
    pub fn new(
        services: &Arc<Services>,
        Login { actor, expires_ms, ended, is_checked, device }: Login,
        id: &str,
    ) -> Result<Arc<Self>> {
        let (cluster, flags) = (&services.cluster, Arc::<Flags>::default());
        NOT_ALLOWED.unless(
            cluster.broker.has_messaging(),
            "AMQP and STOMP need level 2 of the cluster; run `tidemark cluster upgrade`",
        )?;
        INVALID.unless(id.len() <= ID_BYTES_MAX, "the client's id has more than 1,024 bytes")?;
        let origin = match id {
            "" => cluster.client.environment().random().u64(),
            _ => digest(&[actor.principal.as_bytes(), b"\0", id.as_bytes()]) as u64,
        };
        services.clients.lock().insert(Arc::as_ptr(&flags).addr(), flags.clone());
        Ok(Arc::new(Self {
            login_ended: Mutex::new(ended),
            access: Access::new(cluster.clone(), actor, id.to_owned()),
            services: services.clone(),
            flags,
            origin,
            expires_ms,
            is_checked,
            device,
        }))
    }

    pub(super) fn user(&self) -> Option<&str> {
        (&*self.access.actor.principal != ANONYMOUS).then(|| self.access.actor.user())
    }

    /// Returns what resolves when the login of the user or the device has ended.
    pub fn until_refused(&self) -> Option<BoxFuture<'static, Fault>> {
        match &self.device {
            Some(device) => device.until_refused(),
            None => Some(self.login_ended.lock().take()?.map(|reason| DENIED.because(reason)).boxed()),
        }
    }

    pub fn check_login(&self) -> Result {
        let cluster = &self.services.cluster;
        DENIED
            .unless(self.expires_ms.is_none_or(|ms| cluster.now_ms() < ms), "the token or the certificate has expired")
    }

    /// Refuses what the adapter for devices does not have.
    pub fn check_is_user(&self) -> Result {
        NOT_ALLOWED.unless(self.device.is_none(), "the port for devices has neither transactions nor dynamic nodes")
    }

    pub(super) fn authorize(&self, permission: Permission<'_>) -> Result {
        let (what, name) = match permission {
            _ if self.access.authorize(permission) => return Ok(()),
            Permission::Read(name) | Permission::Write(name) if is_reserved(name) || is_protected(name) => {
                return Err(DENIED.because(format!("{name} is reserved for the broker's own state")));
            }
            Permission::Read(name) => ("Read on the topic", name),
            Permission::Write(name) => ("Write on the topic", name),
            Permission::ReadGroup(name) => ("Read on the group", name),
            Permission::Alter(name) => ("Alter on the topic", name),
            Permission::AlterCluster => ("Alter on the", "cluster"),
        };
        Err(DENIED.because(format!("{} needs {what} {name}", self.access.actor.principal)))
    }

    /// Runs work that must go on if the connection ends.
    pub(super) fn detached(&self, work: impl Future<Output = Result> + Send + 'static) -> BoxFuture<'static, Result> {
        let (done, result) = oneshot::channel();
        self.services.cluster.spawn(Box::pin(async move { drop(done.send(work.await)) }));
        Box::pin(async { result.await.unwrap_or_else(|_| Err(UNAVAILABLE.because("the broker is stopping"))) })
    }

    pub fn warn(&self, what: &str, cause: &dyn fmt::Display) {
        let (Actor { principal, address }, id) = (&self.access.actor, self.access.client_id.escape_debug().to_string());
        self.services.warn(format_args!("{what} of the client \"{id:.100}\" ({principal} at {address}): {cause}"));
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.services.clients.lock().remove(&Arc::as_ptr(&self.flags).addr());
    }
}
