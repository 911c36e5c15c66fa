//! The logins on the listeners of a `mosquitto.conf`, and the changes of its password and ACL files.

use std::{net::IpAddr, sync::Arc, time::Duration};

use tidemark_server_gateway::{Actor, Unverified};
use tokio::{
    sync::Semaphore,
    time::{sleep, timeout},
};

use crate::{
    broker::Broker,
    clients::Presence,
    identity::OF_FILE,
    login::Login,
    name,
    packet::{Connect, Version},
    policy::{PasswordHash, Policy, UserSource, Watched},
    refusal::{Reason, Refusal, Result},
    services::PATIENCE,
};

const LOOK_INTERVAL: Duration = Duration::from_millis(500);
const FAILURE_DELAY: Duration = Duration::from_millis(100);

pub(crate) struct FileLogins {
    broker: Arc<Broker>,
    passwords: Vec<Arc<Watched<crate::policy::PasswordFile>>>,
    acls: Vec<Arc<Watched<crate::policy::AclFile>>>,
    /// One slow hash is computed at a time, because Argon2 takes 46 MiB.
    slow_hashes: Semaphore,
}

fn distinct<'a, T: 'a>(files: impl Iterator<Item = &'a Arc<T>>) -> Vec<Arc<T>> {
    let mut files: Vec<_> = files.cloned().collect();
    files.sort_by_key(Arc::as_ptr);
    files.dedup_by_key(|file| Arc::as_ptr(file));
    files
}

impl FileLogins {
    pub fn start<'a>(broker: Arc<Broker>, policies: impl Iterator<Item = &'a Arc<Policy>> + Clone) -> Arc<Self> {
        let passwords = distinct(policies.clone().flat_map(|policy| &policy.passwords));
        let acls = distinct(policies.flat_map(|policy| &policy.acls));
        let logins = Arc::new(Self { broker, passwords, acls, slow_hashes: Semaphore::new(1) });
        if logins.passwords.len() + logins.acls.len() > 0 {
            logins.broker.services.cluster.spawn(Box::pin(logins.clone().follow_files()));
        }
        logins
    }

    async fn follow_files(self: Arc<Self>) {
        let step = || async {
            self.reload(&self.acls).await;
            if self.reload(&self.passwords).await {
                self.broker.clients.all().iter().for_each(Presence::check_password);
            }
        };
        self.broker
            .services
            .job("mqtt-files", "changed files of Mosquitto are not read")
            .every(LOOK_INTERVAL)
            .run(step)
            .await;
    }

    /// Returns whether any file has changed.
    async fn reload<T: Send + Sync + 'static>(&self, files: &[Arc<Watched<T>>]) -> bool {
        let due: Vec<_> = files.iter().filter(|file| file.is_due()).cloned().collect();
        for file in &due {
            let own = file.clone();
            self.broker.services.compute(move || own.reload()).await.unwrap_or_else(|_| file.reload());
        }
        !due.is_empty()
    }

    pub fn problems(&self) -> impl Iterator<Item = String> {
        let all = self.passwords.iter().map(|file| &file.problem).chain(self.acls.iter().map(|file| &file.problem));
        all.filter_map(|problem| problem.lock().clone())
    }

    /// The listener's TLS has verified the certificate in `handshake`, if there is one.
    pub async fn log_in(
        &self,
        policy: Arc<Policy>,
        handshake: Option<&Unverified>,
        (connect, version): (&mut Connect, Version),
        address: IpAddr,
    ) -> Result<Login> {
        Reason::UnsupportedVersion
            .unless(!policy.refused_versions.contains(&version), "accept_protocol_versions excludes this version")?;
        Reason::InvalidClientId
            .unless(!(policy.needs_client_id && connect.client_id.is_empty()), "the listener needs a client id")?;
        Reason::NotAuthorized.unless(
            connect.client_id.starts_with(&policy.client_id_prefix),
            "the client id lacks the listener's prefix",
        )?;
        let (user, password) = match self.identify(&policy, handshake, connect).await {
            Ok(found) => found,
            Err(refusal) => {
                let user = connect.user.as_deref().unwrap_or_default();
                self.broker.services.cluster.broker.audit_login(user, address, "MQTT password file", &refusal.text);
                sleep(FAILURE_DELAY).await;
                return Err(refusal);
            }
        };
        if policy.user_is_client_id {
            Reason::NotAuthorized.unless(!user.is_empty(), "the listener needs a user name")?;
            connect.client_id.clone_from(&user);
        }
        let actor = Actor { principal: [OF_FILE, &user].concat().into(), address };
        Ok(Login { policy: Some(policy), password, ..Login::of(actor) })
    }

    /// Without a password file, Mosquitto believes any user name. It has the same code for all failures.
    async fn identify(
        &self,
        policy: &Policy,
        handshake: Option<&Unverified>,
        connect: &Connect,
    ) -> Result<(String, Option<Arc<PasswordHash>>)> {
        const WRONG: Refusal = Reason::NotAuthorized.because("the user name or the password is wrong");
        let certificate = handshake.and_then(|handshake| handshake.chain.first());
        let certified = match (
            policy.user_source,
            connect.user.as_ref().filter(|user| !user.is_empty()).zip(policy.passwords.as_ref()),
        ) {
            (UserSource::CommonName, _) => certificate.and_then(|der| tidemark_tls::first_common_name(der)),
            (UserSource::Subject, _) => certificate.and_then(|der| tidemark_tls::openssl_subject(der)),
            (_, Some((user, file))) => {
                let (hash, password) = file.get().0.get(user).cloned().zip(connect.password.clone()).ok_or(WRONG)?;
                return if self.verify(hash.clone(), password).await? {
                    Ok((user.clone(), Some(hash)))
                } else {
                    Err(WRONG)
                };
            }
            _ if policy.allows_anonymous => return Ok((connect.user.clone().unwrap_or_default(), None)),
            _ => return Err(Reason::NotAuthorized.because("the listener requires a login from its password file")),
        };
        let user = certified.filter(|user| !user.is_empty() && name::text(user.as_bytes()).is_some());
        Ok((
            user.ok_or(
                Reason::BadLogin.because("the certificate lacks a common name, or its subject has a rare attribute"),
            )?,
            None,
        ))
    }

    async fn verify(&self, hash: Arc<PasswordHash>, password: Vec<u8>) -> Result<bool> {
        if hash.is_quick() {
            return Ok(hash.verify(&password));
        }
        let turn = timeout(PATIENCE, self.slow_hashes.acquire()).await;
        let _turn = turn.map_err(|_| Reason::Busy.because("too many clients log in at once; try again"))?;
        self.broker.services.compute(move || hash.verify(&password)).await
    }
}
