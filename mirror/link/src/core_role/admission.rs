//! Takes a new connection through TLS and its hello. Until then, its peer can send nothing but one small message.

use std::{collections::VecDeque, net::IpAddr, sync::Arc};

use futures_util::StreamExt;
use tidemark_client::wire::{copy_history::STATE_TOPIC, edge::DOWN_PREFIX, own_topics::CORE_DEVICES};
use tokio::{task::JoinHandle, time::timeout};

use super::{
    Core,
    presence::Presence,
    registry::{Applicant, CoreKeys, EdgeRow},
};
use crate::{
    error::{ErrorKind, LinkError, Result, printable, refused, temporary},
    host::{Caller, Incoming, Wire},
    message::{Hello, Reply, Request, SMALL_BYTES_MAX, answer, encode, receive, send},
    rows,
    site::STEP_MAX,
    tls::Handshake,
};

/// One more connection ends the oldest of these, so that connections which send nothing cannot keep an edge out.
const HANDSHAKES_MAX: usize = 512;
/// The most sites above an edge.
const ANCESTORS_MAX: usize = 16;

impl Core {
    pub(super) async fn accept(self: &Arc<Self>, mut edges: Incoming) {
        let mut handshakes: VecDeque<JoinHandle<()>> = VecDeque::new();
        while let Some((wire, address)) = edges.next().await {
            handshakes.retain(|task| !task.is_finished());
            handshakes.drain(..handshakes.len().saturating_sub(HANDSHAKES_MAX - 1)).for_each(|oldest| oldest.abort());
            let core = self.clone();
            handshakes.push_back(self.site.spawn(async move {
                // The health checks of a load balancer end here, too.
                if let Ok(Err(error)) = timeout(STEP_MAX, core.greet(wire, address)).await {
                    tracing::debug!(%address, %error, "a connection to the port for edges ended before its hello");
                }
            }));
        }
    }

    async fn greet(self: &Arc<Self>, wire: Wire, address: IpAddr) -> Result<()> {
        let handshake = Handshake::begin(wire).await?;
        // Every handshake sees the latest keys, tokens and revocations, or is refused.
        let current = self.catch_up().await;
        let keys = CoreKeys::of(&self.registry.rows());
        let key = keys
            .keys
            .iter()
            .chain(&keys.next)
            .find(|key| key.pin == handshake.core_pin)
            .map_or_else(|| keys.newest(), Ok)?;
        let (mut wire, pin) = handshake.finish(key.open(&self.site.sealer()?)?).await?;
        let hello: Hello = receive(&mut wire, SMALL_BYTES_MAX).await?;
        let (applicant, caller) = (
            Applicant { hello: &hello, pin: &pin, core_pin: &key.pin },
            Caller { principal: format!("Edge:{}", hello.name), address },
        );
        let admitted = match current.and(hello.check()) {
            Ok(()) => Box::pin(self.admit(&applicant, &caller)).await,
            failed => failed,
        };
        if let Err(error) = admitted {
            self.site.host.audit_refusal(address, &format!("edge {}: {error}", printable(&hello.name)));
            answer(wire, Err(error)).await;
            return Ok(());
        }
        send(&mut wire, encode(&Reply::default())).await?;
        let presence = Presence {
            hello: Hello { secret: None, tenants: Vec::new(), ..hello },
            pin,
            address: address.to_string(),
            ..Presence::default()
        };
        self.begin(wire, presence, caller);
        Ok(())
    }

    async fn admit(&self, applicant: &Applicant<'_>, caller: &Caller) -> Result<()> {
        let (hello, now_ms, ancestors) = (applicant.hello, self.site.now_ms(), self.ancestors());
        let (name, prefix) = (&hello.name, format!("{}.", hello.name));
        let judged =
            EdgeRow::of(&self.registry.rows(), name).and_then(|before| Ok((before.admit(applicant, now_ms)?, before)));
        let judged = judged.and_then(|rows| self.check_successor(hello).map(|()| rows));
        let (after, before) = judged.inspect_err(|error| self.note_knock(applicant, caller, error))?;
        if ancestors.contains(&hello.cluster) || ancestors.len() > ANCESTORS_MAX {
            return Err(refused("the link would close a cycle, because this site is the core itself or lies above it"));
        }
        if let Some(holder) =
            self.presence(name).filter(|holder| holder.is_online(&self.brokers()) && before.knows(applicant.pin))
        {
            self.check_holder(&holder, hello, caller).await?;
        }
        if after != before {
            let mut decide =
                |rows: &_| Ok(vec![rows::put(EdgeRow::key(name), &EdgeRow::of(rows, name)?.admit(applicant, now_ms)?)]);
            rows::update(&self.registry, &mut decide).await?;
        }
        if after.pin != before.pin {
            tracing::info!(edge = name, fingerprint = applicant.pin, "the edge has a new key");
            self.site.host.audit(
                caller,
                if hello.secret.is_some() { "edge joined" } else { "key of edge renewed" },
                name,
            );
        }
        // The edge sends its secret until this has succeeded once.
        if hello.secret.is_some() || self.site.host.topic(&format!("{prefix}{STATE_TOPIC}")).is_none() {
            let separated = tidemark_mirror::separate_state(&self.site.client, &prefix).await;
            separated
                .map_err(|error| temporary(format!("the core cannot prepare the state topic of the edge: {error}")))?;
        }
        // A restored core may lack the registry. The edge would keep its copy, with devices that nobody could lock out.
        let registry = format!("{DOWN_PREFIX}{prefix}{}", CORE_DEVICES.name);
        if hello.past.is_some_and(|past| past.has_registry) && self.site.host.topic(&registry).is_none() {
            self.site.prepare_topic(&registry, &CORE_DEVICES).await?;
        }
        let met = self.site.host.meet_tenants(name, &hello.tenants).await;
        met.map_err(|error| temporary(format!("the core cannot compare the edge's tenants with its own: {error}")))?;
        self.note_lost_past(hello).await
    }

    /// A machine that was admitted by its key, or has an older release, does not know that the former one was managed.
    fn check_successor(&self, hello: &Hello) -> Result<()> {
        let is_successor = |last: Presence| last.hello.is_managed && last.hello.cluster != hello.cluster;
        if hello.is_managed || hello.declines_settings || !self.site.host.has_ownership() {
            return Ok(());
        }
        match self.presence(&hello.name).is_some_and(is_successor) {
            true => Err(refused(
                "it replaces a managed machine and would send what the documents keep, so it needs --managed",
            )),
            false => Ok(()),
        }
    }

    /// A new link replaces the current one, unless that belongs to another process which still responds. Two clones that
    /// took turns would mix their records in one copy.
    async fn check_holder(&self, holder: &Presence, hello: &Hello, caller: &Caller) -> Result<()> {
        let (name, is_same_broker) = (&hello.name, holder.hello.broker == hello.broker);
        if holder.hello.process == hello.process || (!is_same_broker && hello.epoch > holder.hello.epoch) {
            return Ok(());
        }
        let clone = is_same_broker.then(|| caller.address.to_string());
        let responds = match holder.broker == self.site.config.broker_id {
            true => self.probe_here(name, clone).await.is_ok(),
            false => self.site.ask_peer(holder.broker, &Request::Probe(name.clone(), clone)).await.is_ok(),
        };
        match (responds, is_same_broker) {
            (false, _) => Ok(()),
            (true, true) => Err(LinkError {
                kind: ErrorKind::Cloned,
                message: format!(
                    "another process is connected as {name} from {} with the same key, so the data directory was cloned; \
                     give the clone a token of its own with `tidemark edge invite`, or stop the other process and restart this one",
                    holder.address
                ),
            }),
            (true, false) => Err(temporary(format!(
                "broker {} of {name} holds the link; if that is not a broker of this site, the site's data directories were cloned",
                holder.hello.broker
            ))),
        }
    }
}
