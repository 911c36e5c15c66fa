//! The parts of CONNECT that both kinds of ports have: the credential, and the limits of the connection.

use std::{
    net::IpAddr,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_devices::{Adapter, Cause, Client, DeviceError, DeviceService, Devices, LoginAttempt, OpenConnection};
use tidemark_server_gateway::{Actor, LoginEnd, Logins, OpenLogin, Unverified, credential};

use crate::{
    identity::DEVICE,
    packet::{
        Connect,
        property::{self, Value},
    },
    permission::FilterAcl,
    policy::{PasswordHash, Policy},
    refusal::{Reason, Refusal, Result},
    services::Services,
    session::SessionStore,
    socket::Socket,
};

const CLIENT_ID_BYTES_MAX: usize = 1024;

pub(crate) struct Login {
    pub actor: Actor,
    /// When a user's credential expires.
    pub expires_ms: Option<i64>,
    pub ended: Option<LoginEnd>,
    pub device: Option<Box<DeviceLogin>>,
    pub policy: Option<Arc<Policy>>,
    pub password: Option<Arc<PasswordHash>>,
    pub tenant_acls: Option<Box<[FilterAcl]>>,
}

impl Login {
    pub fn of(actor: Actor) -> Self {
        Self { actor, expires_ms: None, ended: None, device: None, policy: None, password: None, tenant_acls: None }
    }
}

/// The client of a port for devices.
pub(crate) struct DeviceLogin {
    pub devices: Arc<Devices>,
    pub client: Client,
    /// It is `None` without a login. The future resolves when the registry no longer allows the connection.
    held: Option<(OpenConnection, BoxFuture<'static, DeviceError>)>,
}

impl DeviceLogin {
    /// The connection must end after an error.
    pub fn poll_allowed(&mut self, context: &mut Context<'_>) -> Result {
        match self.held.as_mut().map(|(_, refused)| refused.poll_unpin(context)) {
            Some(Poll::Ready(error)) => Err(Reason::NotAuthorized.with(error.text)),
            _ => Ok(()),
        }
    }

    pub fn note_contact(&self) {
        self.client
            .login()
            .into_iter()
            .for_each(|(tenant, device)| self.devices.note_contact(&self.client, tenant, device));
    }
}

fn user_and_password(connect: &Connect) -> (&str, &[u8]) {
    (connect.user.as_deref().unwrap_or_default(), connect.password.as_deref().unwrap_or_default())
}

pub(crate) async fn log_in_user(
    services: &Services,
    logins: &dyn Logins,
    connect: &Connect,
    address: IpAddr,
) -> Result<Login> {
    let OpenLogin { actor, expires_ms, ended } =
        services.protocol.open_login(logins, user_and_password(connect), address).await?;
    Ok(Login { expires_ms, ended, ..Login::of(actor) })
}

pub(crate) async fn log_in_device(
    service: &DeviceService,
    sessions: &SessionStore,
    handshake: &Unverified,
    connect: &Connect,
    address: IpAddr,
) -> Result<Login> {
    let refusal = |error: DeviceError| match error.cause {
        Cause::Invalid | Cause::Unauthorized | Cause::NotFound => Reason::BadLogin.with(error.text),
        _ => Refusal::from(error),
    };
    let devices = service.devices().await.map_err(refusal)?;
    let (user, password) = user_and_password(connect);
    let attempt = LoginAttempt {
        adapter: Adapter::Mqtt,
        address,
        credential: credential(user, password),
        handshake: Some(handshake),
        client_id: &connect.client_id,
    };
    let (client, mut principal, mut held) = (devices.log_in(attempt).await.map_err(refusal)?, DEVICE.to_owned(), None);
    let mut tenant_acls = None;
    if client.login().is_some() || !devices.has_open_tenant(Adapter::Mqtt) {
        let own = devices.authorize(&client, "", "", false).await.map_err(refusal)?;
        principal = [DEVICE, &own.tenant.scope, &own.device].concat();
        let acl = |[permission, operation, filter]: [&str; 3]| FilterAcl {
            filter: filter.to_owned(),
            allows: permission == "allow",
            reads: operation != "write",
            writes: operation != "read",
        };
        tenant_acls = own.tenant.mqtt_acls(&own.device).map(|acls| acls.into_iter().map(acl).collect());
        held = Some((
            devices.open_connection(&own.tenant, sessions.is_connected(&principal, &connect.client_id))?,
            devices.until_refused(client.clone(), own.tenant, own.device),
        ));
    }
    let device = Box::new(DeviceLogin { devices, client, held });
    device.note_contact();
    Ok(Login { device: Some(device), tenant_acls, ..Login::of(Actor { principal: principal.into(), address }) })
}

/// Replaces the values that the broker decides, and returns the properties of CONNACK.
pub(crate) fn negotiate(
    services: &Services,
    connect: &mut Connect,
    socket: &Socket,
    policy: Option<&Policy>,
) -> Result<Vec<u8>> {
    let (config, is_v5, mut properties) = (&services.config, socket.out.is_v5(), Vec::new());
    Reason::InvalidClientId
        .unless(connect.client_id.len() <= CLIENT_ID_BYTES_MAX, "the client id has more than 1,024 bytes")?;
    if connect.client_id.is_empty() {
        Reason::InvalidClientId.unless(is_v5 || connect.clean_start, "a persistent session needs a client id")?;
        let prefix = policy.and_then(|policy| policy.auto_id_prefix.as_deref()).unwrap_or("auto-");
        connect.client_id = format!("{prefix:.200}{}", services.cluster.client.environment().random().uuid());
        property::put(&mut properties, property::ASSIGNED_CLIENT_ID, Value::Bytes(connect.client_id.as_bytes()));
    }
    if !is_v5 && !connect.clean_start {
        connect.session_expiry_s = config.session_expiry_s;
    }
    let asked_s = connect.keep_alive_s;
    // Mosquitto shortens only the keep alive of a client that it can tell so.
    let max_s = if policy.is_some() && !is_v5 { u16::MAX } else { config.keep_alive_max_s };
    connect.keep_alive_s = if asked_s == 0 { max_s } else { asked_s.min(max_s) };
    for (id, value, implied) in [
        (property::SERVER_KEEP_ALIVE, connect.keep_alive_s, asked_s),
        (property::RECEIVE_MAXIMUM, config.receive_max, u16::MAX),
        (property::TOPIC_ALIAS_MAXIMUM, socket.aliases_max, 0),
        (property::MAXIMUM_QOS, policy.map_or(2, Policy::highest_qos).into(), 2),
        (property::RETAIN_AVAILABLE, policy.is_none_or(|policy| !policy.refuses_retained).into(), 1),
    ] {
        if value != implied {
            property::put(&mut properties, id, Value::Number(value.into()));
        }
    }
    property::put(&mut properties, property::MAXIMUM_PACKET_SIZE, Value::Number(socket.packet_bytes_max));
    Ok(properties)
}
