//! The parts that all connections share, and what happens to a session after its connection: wills and expiry.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{
    FutureExt,
    future::{OptionFuture, join_all},
};
use tidemark_client::KafkaError;
use tidemark_jobs::Next;
use tidemark_server_gateway::Actor;
use tidemark_system::Mutex;
use tokio::time::{Instant, sleep};

use crate::{
    clients::Clients,
    delivery::{Hub, SharedSubscriptions, Subscription},
    identity::{Identity, OF_FILE, scope_of},
    live::Live,
    publisher::Publisher,
    refusal::{Reason, Result},
    retained::Retained,
    services::Services,
    session::{Claim, Session, SessionStore, WillState},
    sys::Sys,
};

/// The search for due sessions runs no more often than this.
const SEARCH_PAUSE: Duration = Duration::from_millis(250);
/// The wall clock may jump during a longer wait.
const WAIT_MAX_MS: i64 = 60_000;
const CLOSED_AT_ONCE: usize = 128;
/// A broker that has not responded within this time counts as failed, if one of its wills is in the way.
const RESPONSE_WAIT: Duration = Duration::from_secs(3);
/// How long its response holds.
const RESPONSE_LASTS: Duration = Duration::from_millis(20);
/// A will can wait for more than ten syncs while its partition makes room on a full disk. It therefore goes ahead of the log
/// if its session took this long to store, although the disk does not count as bad yet.
const SLOW_SAVE: Duration = Duration::from_millis(200);
/// How long a retained message waits for an earlier will.
const WILL_WAIT: Duration = Duration::from_secs(10);

pub(crate) struct Broker {
    pub services: Arc<Services>,
    pub hub: Arc<Hub>,
    live: Option<Arc<Live>>,
    pub shared: SharedSubscriptions,
    pub retained: Arc<Retained>,
    pub sessions: Arc<SessionStore>,
    pub clients: Arc<Clients>,
    pub sys: Arc<Sys>,
    /// When each other broker has last responded.
    responded: Mutex<BTreeMap<i32, Instant>>,
}

impl Broker {
    pub fn start(services: Arc<Services>) -> Arc<Self> {
        let (retained, sessions) = (Retained::start(services.clone()), SessionStore::start(services.clone()));
        let (clients, hub) = (Arc::<Clients>::default(), Hub::start(services.clone()));
        let broker = Arc::new(Self {
            live: Live::start(&services, &hub, &retained),
            hub,
            shared: SharedSubscriptions::new(services.clone()),
            sys: Sys::new(services.clone(), clients.clone(), sessions.clone(), retained.clone()),
            clients,
            retained,
            sessions,
            responded: Mutex::default(),
            services,
        });
        broker.services.cluster.spawn(broker.clone().close_due_sessions().boxed());
        broker
    }

    pub fn publisher<'a>(&'a self, identity: &'a Identity) -> Publisher<'a> {
        Publisher { identity, retained: &self.retained, live: self.live.as_ref(), sender: &identity.sender }
    }

    /// Waits until the log has the messages that have gone ahead of it, unless the disk is bad.
    pub async fn settle_live(&self) {
        OptionFuture::from(self.live.as_deref().map(Live::settle)).await;
    }

    /// Stores what is only in memory, unless the disk is bad.
    pub async fn store_all(&self) {
        self.settle_live().await;
        self.live.iter().for_each(|live| live.give_up());
        tokio::join!(self.retained.table.save_finally(), self.sessions.table.save_finally());
    }

    /// Publishes and removes the will, with the permissions that its client has now. Only a temporary failure is an error.
    /// On a single broker, it goes ahead of the log if the caller has found that the disk `is_slow`.
    pub async fn publish_will(&self, claim: &mut Claim, session: &mut Session, is_slow: bool) -> Result {
        let (Some(will), (principal, client_id)) = (session.will.take(), claim.names()) else { return Ok(()) };
        let mut identity = Identity::new(
            self.services.clone(),
            &Actor { principal: principal.into(), address: will.address },
            client_id.to_owned(),
        );
        // The listener's ACL file has allowed the will as long as the connection lasted.
        identity.policy = principal.starts_with(OF_FILE).then(Arc::default);
        let fenced = claim.fenced_writes().filter(|_| will.message.content.retain);
        let (publisher, mut content) = (self.publisher(&identity), will.message.content);
        let published = async {
            if publisher.live.is_some_and(|live| content.qos == 0 || is_slow || live.is_hindered()) {
                let Some(unsuited) = publisher.send_ahead(content, true).await? else {
                    self.settle_live().await;
                    return Ok(());
                };
                content = unsuited;
            }
            publisher.queue(content, fenced).await?.await.map(|()| (self.services.metrics.published)(1))
        };
        match published.await {
            Ok(()) => {}
            Err(refusal) if matches!(refusal.reason, Reason::Unavailable | Reason::TakenOver) => {
                return Err(refusal);
            }
            Err(refusal) => {
                (self.services.metrics.refused)(1);
                self.services.warn(format_args!("the will of {identity} is dropped: {refusal}"));
            }
        }
        Ok(())
    }

    /// Publishes the will if it is due, and stores or ends the session. After a failure, the session is due again.
    pub async fn close(&self, mut claim: Claim, mut session: Session) -> Result {
        let now_ms = self.services.cluster.now_ms();
        session.lifetime.closed_ms.get_or_insert(now_ms);
        if session.will.is_some() && session.lifetime.due_ms(now_ms) <= now_ms {
            let began = Instant::now();
            // This fails if the client is on another broker by now, and that broker has dealt with the will.
            claim.save(&session).await?;
            self.publish_will(&mut claim, &mut session, began.elapsed() > SLOW_SAVE).await?;
        }
        if !session.lifetime.has_expired(now_ms) {
            return claim.release(Some(&session)).await;
        }
        self.services.totals.expired_sessions.add((session.lifetime.expiry_s > 0).into());
        let scope = scope_of(claim.names().0).to_owned();
        claim.release(None).await?;
        self.delete_unused_groups(&scope, &session.subscriptions).await
    }

    /// Ends a session, and a connection that has it. Its will is not published.
    pub async fn delete_session(&self, principal: &str, client_id: &str) -> Result {
        let mut claim = self.sessions.enter(principal, client_id).await;
        claim.acquire(|| false).await?;
        let subscriptions = claim.stored().unwrap_or_default().subscriptions;
        self.close(claim, Session { subscriptions, ..Session::default() }).await
    }

    /// A shared subscription ends with its last session, together with the messages that it has not delivered.
    pub async fn delete_unused_groups(&self, scope: &str, ended: &[Subscription]) -> Result {
        for one in ended {
            if one.is_shared()
                && self
                    .sessions
                    .table
                    .refresh()
                    .await
                    .map(|()| self.sessions.subscribed_since(scope, &one.filter).is_none())?
                && let Some((_, Err(error))) =
                    self.services.cluster.client.admin().delete_groups(&[&[scope, &one.filter].concat()]).await.pop()
                && error.kafka_error().is_none_or(|error| error.code != KafkaError::GROUP_ID_NOT_FOUND)
            {
                self.services.warn(format_args!("the group of a shared subscription remains: {error}"));
            }
        }
        Ok(())
    }

    /// Publishes the wills of those of these sessions that have lost their connections, so that a newer retained message
    /// comes after them. A client that returns under another id is usually faster than the controller fences its broker.
    pub async fn publish_earlier_wills(&self, sessions: Vec<Arc<str>>) -> Result {
        let (cluster, began) = (&self.services.cluster, Instant::now());
        for key in sessions {
            while began.elapsed() < WILL_WAIT {
                let failed = match self.sessions.will_state(&key, cluster.now_ms()) {
                    WillState::Settled => break,
                    WillState::Elsewhere(owner) if self.responds(owner).await => break,
                    WillState::Elsewhere(owner) => Some(owner),
                    WillState::Due => None,
                };
                // Whoever has taken the session in the meantime publishes the will.
                self.close_due(key.clone(), failed)
                    .await
                    .or_else(|refusal| if refusal.reason == Reason::TakenOver { Ok(()) } else { Err(refusal) })?;
                sleep(Duration::from_millis(5)).await;
            }
        }
        Ok(())
    }

    async fn responds(&self, broker: i32) -> bool {
        if self.responded.lock().get(&broker).is_some_and(|at| at.elapsed() < RESPONSE_LASTS) {
            return true;
        }
        let responds = self.services.responds(broker, RESPONSE_WAIT).await;
        self.responded.lock().extend(responds.then(|| (broker, Instant::now())));
        responds
    }

    async fn close_due_sessions(self: Arc<Self>) {
        let metadata = self.services.cluster.broker.changes();
        let job = self.services.job("mqtt-sessions", "a will or the end of an MQTT session is delayed");
        let job = job.woken_by(self.sessions.changed()).woken_by(metadata.clone());
        job.pausing(SEARCH_PAUSE)
            .retrying(SEARCH_PAUSE, SEARCH_PAUSE)
            .run_with(|| None, |checked_at, _| self.close_all_due(checked_at, *metadata.borrow()).boxed())
            .await;
    }

    /// `checked_at` is the offset of the metadata at the last search.
    async fn close_all_due(&self, checked_at: &mut Option<i64>, offset: i64) -> Result<Next> {
        // After a failure, the next connection tries again.
        let _ = self.sessions.record_rules().await;
        let cluster = &self.services.cluster;
        let (due, next_ms) = self.sessions.due(cluster.now_ms(), checked_at.replace(offset) != Some(offset));
        let mut result = Ok(());
        for keys in due.chunks(CLOSED_AT_ONCE) {
            let closing: Vec<_> = keys.iter().map(|key| self.close_due(key.clone(), None).boxed()).collect();
            result = join_all(closing).await.into_iter().fold(result, Result::and);
        }
        let wait_ms = if due.is_empty() { next_ms.saturating_sub(cluster.now_ms()).clamp(0, WAIT_MAX_MS) } else { 0 };
        result.map(|()| Next::Within(Duration::from_millis(wait_ms as u64)))
    }

    async fn close_due(&self, key: Arc<str>, failed: Option<i32>) -> Result {
        let Some(claim) = self.sessions.claim_due(key, failed).await? else { return Ok(()) };
        let session = claim.stored().unwrap_or_default();
        self.close(claim, session).await
    }
}
