//! Connects to the core again and again, and logs each reason for a failure once.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_jobs::{Audience, Turn, Wake};
use tidemark_mirror::reconnect_pause;
use tokio::time::Instant;

use super::{Edge, identity::Membership, mirrors::LINK_IS_DOWN};
use crate::{
    error::{ErrorKind, LinkError, Result, refused, temporary, within},
    host::{Wire, host_port},
    message::{Hello, VERSION, ask, encode},
    site::{STEP_MAX, Site},
    tls,
};

/// How long one address may take up to the end of TLS.
const CONNECT_MAX: Duration = Duration::from_secs(20);
/// A refusal lasts until somebody acts, and each attempt costs a few kilobytes. The pause is a quarter of the time since
/// the first refusal, within these limits.
const REFUSAL_PAUSES: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(600)];
/// A link that ends sooner counts as a failure, so that the pauses grow.
const STABLE_AFTER: Duration = Duration::from_secs(5);
/// The most reasons that are remembered between two connections.
const LOGGED_MAX: usize = 32;

/// An admitted connection.
pub(super) struct Admitted {
    pub wire: Wire,
    pub address: String,
    pub membership: Membership,
}

/// What the attempts since the last connection have shown.
#[derive(Default)]
struct Attempts {
    logged: Vec<LinkError>,
    refused_since: Option<Instant>,
}

/// Wakes the job when any broker of the site has stored a new token.
struct NewToken<'a>(&'a Edge, Option<Membership>);

impl Wake for NewToken<'_> {
    fn wait(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            loop {
                self.0.await_other_token(self.1.clone()).await;
                self.1 = self.0.identity().pending;
                if self.1.is_some() {
                    return;
                }
            }
        })
    }
}

impl Edge {
    /// Never returns.
    pub(super) async fn keep_connected(self: &Arc<Self>) {
        // The link reports its own state, to the core as well.
        let job = self.job("link", "the edge is not connected").telling(Audience::Nobody);
        job.woken_by(NewToken(self, self.identity().pending))
            .finally(|| async { self.let_go() }.boxed())
            .run_with(Attempts::default, |attempts, turn| self.connect_once(attempts, turn).boxed())
            .await;
    }

    /// Returns when the attempt has failed, or its connection has ended.
    async fn connect_once(self: &Arc<Self>, attempts: &mut Attempts, turn: &mut Turn<'_>) -> Result<()> {
        let error = match self.connect(&mut attempts.logged).await {
            Ok(admitted) => {
                *attempts = Attempts::default();
                let begun = Instant::now();
                if let Err(error) = self.serve(admitted).await {
                    tracing::warn!("the link to the core has ended, and the edge connects again: {error}");
                    *self.error.lock() = Some(error);
                }
                self.disconnect();
                if begun.elapsed() > STABLE_AFTER {
                    turn.note_progress();
                }
                temporary(LINK_IS_DOWN)
            }
            Err(error) => error,
        };
        turn.retry_after(|failures| match error.kind {
            ErrorKind::Temporary => reconnect_pause(failures, self.site.client.environment()),
            ErrorKind::Refused | ErrorKind::UnknownKey | ErrorKind::Denied | ErrorKind::NoLink => {
                let refused_for = attempts.refused_since.get_or_insert_with(Instant::now).elapsed();
                (refused_for / 4).clamp(REFUSAL_PAUSES[0], REFUSAL_PAUSES[1])
            }
            // A clone that kept dialling would take over during the next outage of the original.
            ErrorKind::Cloned => Duration::MAX,
        });
        Err(error)
    }

    /// Tries a new token first, and then the current membership.
    async fn connect(&self, logged: &mut Vec<LinkError>) -> Result<Admitted> {
        let mut report = |what: &str, error: LinkError| {
            if !logged.contains(&error) && logged.len() < LOGGED_MAX {
                match error.kind {
                    ErrorKind::Temporary => tracing::warn!("{what}: {error}"),
                    _ => tracing::error!("{what}: {error}"),
                }
                logged.push(error.clone());
            }
            self.error.lock().insert(error).clone()
        };
        let offline = "the edge cannot connect to the core, and keeps its records meanwhile";
        self.table.catch_up().await.map_err(|error| report(offline, error.into()))?;
        let (identity, mut token_error) = (self.identity(), None);
        if let (Some(pending), Some(_)) = (&identity.pending, &identity.current) {
            match self.join(pending).await {
                Ok(admitted) => return Ok(admitted),
                Err(error) => {
                    token_error = Some(report("the new token is not accepted, so the edge uses its current key", error))
                }
            }
            if token_error.as_ref().is_some_and(|error| error.kind == ErrorKind::Refused) {
                self.drop_token(pending).await?;
            }
        }
        let stored = identity.current.or(identity.pending);
        let stored =
            stored.ok_or_else(|| report(offline, temporary("it has no token yet; start it with --join TOKEN")))?;
        match self.join(&stored).await {
            Ok(admitted) => {
                *self.error.lock() = token_error;
                Ok(admitted)
            }
            // The new token may work soon, whatever has happened to the old key.
            Err(error) => {
                Err(token_error.filter(|error| error.kind == ErrorKind::Temporary).unwrap_or(report(offline, error)))
            }
        }
    }

    /// Connects, and stores what the admission has shown.
    async fn join(&self, stored: &Membership) -> Result<Admitted> {
        let prefix = self.site.config.mirror.as_ref().map(|mirror| mirror.selection.copy_of("")).unwrap_or_default();
        if !prefix.is_empty() && prefix != format!("{}.", stored.name) {
            return Err(refused(format!(
                "--mirror-prefix is {prefix}, but the copies of this edge begin with {}.; remove the flag",
                stored.name
            )));
        }
        let mut admitted = match (self.dial_any(stored).await, stored.previous_key.clone()) {
            (Err(error), Some(key)) if error.kind == ErrorKind::UnknownKey => {
                self.dial_any(&Membership { key, previous_key: None, ..stored.clone() }).await?
            }
            (outcome, _) => outcome?,
        };
        admitted.membership.secret = None;
        self.replace(stored, &admitted.membership).await?;
        *self.error.lock() = None;
        Ok(admitted)
    }

    /// Tries the announced addresses in random order, which spreads the edges over the brokers, and then the token's.
    async fn dial_any(&self, membership: &Membership) -> Result<Admitted> {
        let Membership { announced, addresses, .. } = membership;
        // The broker whose link has just ended may be frozen.
        let (mut failures, (last, others)) =
            (Vec::new(), announced.iter().partition::<Vec<_>, _>(|one| **one == *self.last_address.lock()));
        for mut untried in [others, last, addresses.iter().filter(|one| !announced.contains(one)).collect()] {
            while !untried.is_empty() {
                let address =
                    untried.swap_remove(self.site.client.environment().random().below(untried.len() as u64) as usize);
                match Box::pin(self.dial(address, membership)).await {
                    Ok(wire) => return Ok(Admitted { wire, address: address.clone(), membership: membership.clone() }),
                    Err(error) if error.kind == ErrorKind::Temporary => failures.push(format!("{address}: {error}")),
                    Err(error) => return Err(error),
                }
            }
        }
        failures.sort();
        Err(temporary(failures.join("; ")))
    }

    async fn dial(&self, address: &str, membership: &Membership) -> Result<Wire> {
        let Site { host: machine, config, process, .. } = &*self.site;
        let ((host, port), sealer) =
            (host_port(address).ok_or_else(|| temporary("the address is invalid"))?, self.site.sealer()?);
        let secret = membership.secret.as_ref().map(|sealed| sealer.open(sealed)).transpose()?;
        let tenants = machine.own_tenants().await;
        let hello = Hello {
            version_min: VERSION,
            name: membership.name.clone(),
            secret: secret.and_then(|secret| String::from_utf8(secret).ok()),
            cluster: machine.cluster().id,
            broker: config.broker_id,
            epoch: self.holder().map_or(0, |(_, epoch)| epoch),
            process: *process,
            release: env!("CARGO_PKG_VERSION").to_owned(),
            timeout_ms: config.timeout.as_millis() as u64,
            services: config.exposed.names(),
            past: Some(self.past()),
            is_managed: self.applier_as(Some(membership)).is_some(),
            declines_settings: machine.applier_unless_declined().is_none(),
            is_core: self.below.is_some(),
            tenants,
        };
        let secured = async {
            let unusable =
                |error| temporary(format!("HTTPS_PROXY cannot be used: {error}; `--join-proxy none` ignores it"));
            let wire = match config
                .proxy
                .clone()
                .transpose()
                .map_err(unusable)?
                .filter(|proxy| proxy.applies_to(host, port))
            {
                Some(proxy) => proxy.connect(&**machine, address).await?,
                None => machine.dial(host, port).await?,
            };
            tls::connect(self.meter.count(wire), host, &membership.core_pin, membership.key.open(&sealer)?).await
        };
        let wire = within(CONNECT_MAX.min(config.timeout), "it", secured).await?;
        Ok(within(STEP_MAX, "it", ask(wire, encode(&hello))).await?.wire)
    }
}
