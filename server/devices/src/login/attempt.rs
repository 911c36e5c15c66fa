//! Chooses the kind of login, checks passwords, and makes all failures look alike.

use std::{net::IpAddr, sync::Arc, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};
use futures_util::future::BoxFuture;
use serde_json::Value;
use tidemark_server_gateway::{Credential, Unverified};
use tidemark_system::refusals;
use tokio::time::{Instant, sleep_until};

use crate::{
    devices::Devices,
    error::{Cause, DeviceError, Result},
    registry::{Adapter, AdapterType, CREDENTIALS, Client, Proof, Tenant, WRONG_LOGIN, fingerprint},
    schema::{is_enabled, is_in_force, items},
};

/// Every failure takes this long, which is more than a check with bcrypt.
const FAILURE_TIME: Duration = Duration::from_millis(250);
/// Failed logins that fall into one such interval share a read of the registry.
const SHARE_MS: i64 = 50;

/// What a device has presented.
pub struct LoginAttempt<'a> {
    /// The protocol.
    pub adapter: Adapter,
    /// The device's address.
    pub address: IpAddr,
    /// A password, a token, or nothing.
    pub credential: Credential,
    /// The result of the TLS handshake.
    pub handshake: Option<&'a Unverified>,
    /// MQTT's client id, which can name the owner of a token.
    pub client_id: &'a str,
}

pub(super) struct Attempt<'a> {
    pub adapter: AdapterType,
    pub address: IpAddr,
    credential: Credential,
    handshake: Option<&'a Unverified>,
    client_id: &'a str,
}

/// The text goes only into the audit log.
pub(super) fn wrong(text: &str) -> DeviceError {
    Cause::Unauthorized.because(text)
}

impl Devices {
    /// Finds out who a client is. One without credentials is anonymous.
    ///
    /// # Errors
    /// The credentials are wrong, or cannot be checked at the moment.
    pub fn log_in<'a>(&'a self, attempt: LoginAttempt<'a>) -> BoxFuture<'a, Result<Client>> {
        let LoginAttempt { adapter, address, credential, handshake, client_id } = attempt;
        self.admit(Attempt { adapter: AdapterType::of(adapter), address, credential, handshake, client_id })
    }

    /// Like [`Self::log_in`], for `hono-amqp`.
    ///
    /// # Errors
    /// As [`Self::log_in`].
    pub fn log_in_with_amqp<'a>(
        &'a self,
        credential: Credential,
        handshake: &'a Unverified,
        address: IpAddr,
    ) -> BoxFuture<'a, Result<Client>> {
        self.admit(Attempt {
            adapter: AdapterType::Amqp,
            address,
            credential,
            handshake: Some(handshake),
            client_id: "",
        })
    }

    fn admit<'a>(&'a self, attempt: Attempt<'a>) -> BoxFuture<'a, Result<Client>> {
        Box::pin(async move {
            let (began, version, &Attempt { adapter, address, .. }) =
                (Instant::now(), self.registry.version(), &attempt);
            let (mut result, mut claimed) = (Err(wrong("")), String::new());
            for is_first in [true, false] {
                if is_first || version != self.registry.version() {
                    result = self.prove(&attempt, &mut claimed).await;
                }
                match &result {
                    // The credential may have been added through another broker a moment ago.
                    Err(DeviceError { cause: Cause::Unauthorized, .. }) if is_first => {
                        sleep_until(
                            Instant::now()
                                + Duration::from_millis((SHARE_MS - self.cluster.now_ms() % SHARE_MS) as u64),
                        )
                        .await;
                        self.registry.refresh().await?;
                    }
                    Err(DeviceError { cause: Cause::Unauthorized, text }) => {
                        self.cluster.broker.audit_login(&claimed, address, adapter.name(), text)
                    }
                    _ => {
                        let proof = result?.map(Arc::new);
                        refusals::withdraw(refusals::LOGINS, &claimed);
                        return Ok(Client { adapter, address, proof });
                    }
                }
            }
            (self.failed_logins)(1);
            sleep_until(began + FAILURE_TIME).await;
            Err(wrong(WRONG_LOGIN))
        })
    }

    /// `claimed` gets the name for the audit log.
    async fn prove(&self, attempt: &Attempt<'_>, claimed: &mut String) -> Result<Option<Proof>> {
        let certified = match attempt.handshake.filter(|handshake| !handshake.chain.is_empty()) {
            Some(handshake) => Some(Box::pin(self.check_certificate(handshake, attempt, claimed)).await),
            None => None,
        };
        match (certified, &attempt.credential) {
            (Some(Ok(proof)), _) => Ok(Some(proof)),
            (_, Credential::Token(token)) => self.check_token(token, attempt.client_id, claimed).map(Some),
            (_, Credential::Password { user, password }) => {
                // Some firmware can send only a user name.
                let both =
                    password.is_empty().then(|| String::from_utf8(BASE64_STANDARD.decode(user).ok()?).ok()).flatten();
                let (user, password) = both.as_ref().and_then(|both| both.split_once(':')).unwrap_or((user, password));
                let (auth_id, tenant) =
                    user.split_once('@').ok_or_else(|| wrong("the user name does not have the form AUTH-ID@TENANT"))?;
                *claimed = user.to_owned();
                for (proof, secret) in self.secrets(self.registry.tenant(tenant), "hashed-password", auth_id)? {
                    if self.passwords.verify(&secret, password, tenant, attempt.address).await? {
                        return Ok(Some(proof));
                    }
                }
                Err(wrong("the password is wrong"))
            }
            (certified, _) => certified.transpose(),
        }
    }

    /// Returns the secrets of a credential that are in force, each with what it would prove. There is at least one.
    pub(super) fn secrets(
        &self,
        tenant: Option<Arc<Tenant>>,
        kind: &str,
        auth_id: &str,
    ) -> Result<Vec<(Proof, Value)>> {
        let (tenant, now_ms) = (tenant.ok_or_else(|| wrong("the tenant is unknown"))?, self.cluster.now_ms());
        let found = self.registry.read(|view| {
            let device = String::from_utf8(view.raw(&tenant.auth_key(kind, auth_id))?.into()).ok()?;
            view.spec(&tenant.key(CREDENTIALS, &device)).map(|credentials| (device, credentials))
        });
        let ((device, credentials), mut secrets) =
            (found.ok_or_else(|| wrong("the tenant has no such credential"))?, Vec::new());
        for credential in
            items(&credentials).iter().filter(|one| one["type"] == kind && one["auth-id"] == auth_id && is_enabled(one))
        {
            for secret in items(&credential["secrets"]).iter().filter(|secret| is_in_force(secret, now_ms)) {
                let proof = Proof {
                    tenant: tenant.clone(),
                    device: device.clone(),
                    secret: fingerprint(credential, secret),
                    anchor: None,
                    expires_ms: i64::MAX,
                };
                secrets.push((proof, secret.clone()));
            }
        }
        Cause::Unauthorized
            .unless(!secrets.is_empty(), "the credential is disabled or has no secret that is valid now")
            .map(|()| secrets)
    }
}
