//! Decides whether a login still holds, and for which devices it may act. Every message is checked anew.

use std::{net::IpAddr, sync::Arc, time::Duration};

use serde_json::Value;
use tidemark_server_gateway::digest;
use tokio::{sync::Notify, time::timeout};

use super::{AdapterType, CREDENTIALS, DEVICE, Registry, Tenant, View};
use crate::{
    error::{Cause, DeviceError, Result},
    schema::{is_enabled, is_in_force, items, text, time_ms},
};

/// It is the same for every cause, so that it reveals no tenant and no device.
pub(crate) const WRONG_LOGIN: &str = "the credentials are missing, wrong or expired, and the broker's audit log says which; with a password, the user name is AUTH-ID@TENANT";
/// The wall clock may jump during a longer wait.
const RECHECK_MS: i64 = 600_000;

/// The other end of a connection or of a request.
#[derive(Debug, Clone)]
pub struct Client {
    pub(crate) adapter: AdapterType,
    /// Its address.
    pub address: IpAddr,
    /// It is `None` without a login.
    pub(crate) proof: Option<Arc<Proof>>,
}

/// How a device has logged in.
#[derive(Debug)]
pub(crate) struct Proof {
    /// The tenant at that time.
    pub tenant: Arc<Tenant>,
    pub device: String,
    /// The result of [`fingerprint`].
    pub secret: u128,
    /// The public key of the CA that has vouched for the device.
    pub anchor: Option<String>,
    /// When the token or the certificate expires.
    pub expires_ms: i64,
}

/// A device for which a client may act.
#[derive(Debug, Clone)]
pub struct Subject {
    /// Its tenant.
    pub tenant: Arc<Tenant>,
    /// Its id.
    pub device: String,
    pub(crate) spec: Value,
}

/// Changes with everything that a device must know to use a secret.
pub(crate) fn fingerprint(credential: &Value, secret: &Value) -> u128 {
    digest(
        &[&credential["type"], &credential["auth-id"], &secret["pwd-hash"], &secret["key"]]
            .map(|part| text(part).as_bytes()),
    )
}

impl Client {
    /// Returns the tenant and the device that has logged in.
    pub fn login(&self) -> Option<(&Tenant, &str)> {
        self.proof.as_ref().map(|proof| (&*proof.tenant, &*proof.device))
    }
}

fn check_adapter(tenant: &Tenant, adapter: AdapterType) -> Result {
    if let Some(edge) = tenant.edge() {
        return Err(Cause::Forbidden.because(format!("the devices of this tenant log in at the edge {edge}")));
    }
    Cause::Forbidden.unless(tenant.allows(adapter), "the tenant is disabled, or this protocol is disabled for it")
}

impl View<'_> {
    fn enabled(&self, tenant: &Arc<Tenant>, device: &str) -> Result<Subject> {
        let spec = self.spec(&tenant.key(DEVICE, device)).filter(is_enabled);
        let spec = spec.ok_or_else(|| Cause::NotFound.because("the device is unknown or disabled"))?;
        Ok(Subject { tenant: tenant.clone(), device: device.to_owned(), spec })
    }

    /// Returns the current tenant, and until when the login holds.
    fn confirm(&self, proof: &Proof, now_ms: i64) -> Option<(Arc<Tenant>, i64)> {
        let tenant = self.tenant(&proof.tenant.id).filter(|tenant| tenant.scope == proof.tenant.scope)?;
        let credentials = self.spec(&tenant.key(CREDENTIALS, &proof.device))?;
        let secret = items(&credentials).iter().filter(|one| is_enabled(one)).find_map(|one| {
            items(&one["secrets"])
                .iter()
                .find(|secret| fingerprint(one, secret) == proof.secret && is_in_force(secret, now_ms))
        })?;
        let anchor = match &proof.anchor {
            Some(key) => items(&tenant.spec()["trusted-ca"])
                .iter()
                .find(|one| one["public-key"] == **key && is_in_force(one, now_ms))?,
            None => &Value::Null,
        };
        let end_ms =
            [secret, anchor].iter().filter_map(|one| time_ms(&one["not-after"])).fold(proof.expires_ms, i64::min);
        (now_ms <= end_ms).then_some((tenant, end_ms))
    }
}

impl Registry {
    /// Returns the device that a client names. An empty name stands for that of its login.
    pub fn authorize(&self, client: &Client, tenant: &str, device: &str) -> Result<Subject> {
        self.read(|view| {
            let Some(proof) = &client.proof else {
                let is_open = |tenant: &Arc<Tenant>| tenant.is_open(client.adapter);
                let tenant =
                    view.tenant(tenant).filter(is_open).ok_or_else(|| Cause::Unauthorized.because(WRONG_LOGIN))?;
                return check_adapter(&tenant, client.adapter).and_then(|()| view.enabled(&tenant, device));
            };
            let (own, _) =
                view.confirm(proof, self.cluster.now_ms()).ok_or_else(|| Cause::Unauthorized.because(WRONG_LOGIN))?;
            check_adapter(&own, client.adapter)?;
            let (gateway, is_own_tenant) = (view.enabled(&own, &proof.device), tenant.is_empty() || tenant == own.id);
            if is_own_tenant && (device.is_empty() || device == proof.device) {
                return gateway;
            }
            let is_served = |spec: &Value| {
                gateway.as_ref().is_ok_and(|gateway| {
                    items(&spec["via"]).iter().any(|id| *id == *proof.device)
                        || items(&spec["viaGroups"])
                            .iter()
                            .any(|group| items(&gateway.spec["memberOf"]).contains(group))
                })
            };
            let is_allowed = is_own_tenant && view.spec(&own.key(DEVICE, device)).as_ref().is_some_and(is_served);
            Cause::Forbidden
                .unless(is_allowed, "the gateway is disabled, or no such device names it in `via` or `viaGroups`")?;
            view.enabled(&own, device)
        })
    }

    /// Resolves when a client may no longer act for a device.
    pub async fn until_refused(&self, client: &Client, tenant: &Tenant, device: &str) -> DeviceError {
        let wake = Arc::new(Notify::new());
        let _listening = self.changes.listen([&tenant.scope, device, "/"].concat(), &wake);
        loop {
            match self.authorize(client, &tenant.id, device).map(|current| current.tenant) {
                Ok(now) if now.mqtt_acls(device) != tenant.mqtt_acls(device) => {
                    return Cause::Forbidden.because("the device's ACLs have changed; connect again");
                }
                Ok(now) if now.has_plain_mqtt() == tenant.has_plain_mqtt() => {}
                Ok(_) => return Cause::Forbidden.because("the tenant has changed its kind of MQTT; connect again"),
                Err(error) => return error,
            }
            let now_ms = self.cluster.now_ms();
            let end_ms = client.proof.as_ref().map_or(i64::MAX, |proof| {
                self.read(|view| view.confirm(proof, now_ms)).map_or(0, |(_, end_ms)| end_ms)
            });
            let _ =
                timeout(Duration::from_millis((end_ms - now_ms).clamp(1, RECHECK_MS) as u64), wake.notified()).await;
        }
    }
}
