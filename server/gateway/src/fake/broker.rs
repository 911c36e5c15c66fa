//! What a test can set and see, and the fake's side of [`LocalBroker`].

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tidemark_client::{
    ClientConfig, Connector, Traffic,
    wire::{Secret, health::Loss},
};
use tidemark_jobs::Runner;
use tidemark_record::{BatchHeader, HEADER_LEN, Records};
use tidemark_system::{Mutex, MutexGuard};
use tokio::{sync::watch, task::JoinHandle};
use uuid::Uuid;

use crate::{
    Actor, AutoCreation, Caller, Credential, Identity, LocalBroker, LocalCluster, LoginFailure, Logins, Metric,
    Permission, TopicView, digest,
};

/// The only broker of a cluster. As [`Logins`], it admits every user with the password `secret`.
pub struct FakeBroker {
    own: Weak<Self>,
    state: Mutex<State>,
    metadata: watch::Sender<i64>,
    /// Changes with the state.
    pub(super) events: watch::Sender<()>,
    stop: watch::Sender<bool>,
    jobs: Runner,
}

/// The settings of a [`FakeBroker`], and what has happened to it.
#[derive(Default)]
pub struct State {
    /// Everything else is allowed.
    pub denied: Vec<(&'static str, Permission<'static>)>,
    /// The pause that every charge causes.
    pub pause: Duration,
    /// Produce requests wait while this is set.
    pub holds_commits: bool,
    /// The error code of every Produce request, or 0.
    pub produce_error: i16,
    /// The bytes that each principal was charged for writes and for reads.
    pub charged: BTreeMap<String, [usize; 2]>,
    /// The lines of the audit log.
    pub audit: Vec<String>,
    /// The values of the metrics.
    pub metrics: BTreeMap<&'static str, i64>,
    /// The reported losses.
    pub losses: Vec<Loss>,
    /// They are not recorded while this is set.
    #[doc(hidden)]
    pub holds_losses: bool,
    /// The batches of each topic. A test removes the first ones in place of retention, but never all.
    pub logs: BTreeMap<String, Vec<(BatchHeader, Bytes)>>,
}

impl FakeBroker {
    /// Creates a broker without topics.
    pub fn new() -> Arc<Self> {
        let (state, metadata, events, stop) = Default::default();
        Arc::new_cyclic(|own| Self { own: own.clone(), state, metadata, events, stop, jobs: Runner::default() })
    }

    /// Connects a gateway.
    pub async fn cluster(self: &Arc<Self>) -> Arc<LocalCluster> {
        LocalCluster::connect(self.clone(), self.stop.subscribe()).await.unwrap()
    }

    /// Returns a user on this machine.
    pub fn user(name: &str) -> Actor {
        Actor { principal: format!("User:{name}").into(), address: Ipv4Addr::LOCALHOST.into() }
    }

    /// Returns the state. Waiting requests look at it again afterwards.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.events.send_replace(());
        self.peek()
    }

    pub(super) fn peek(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Creates a topic unless it exists.
    pub fn create(&self, topic: &str) {
        self.state().logs.entry(topic.to_owned()).or_default();
        self.metadata.send_modify(|offset| *offset += 1);
    }

    /// Returns the values of a topic's records.
    pub fn values(&self, topic: &str) -> Vec<String> {
        let state = self.peek();
        let batches = state.logs.get(topic).into_iter().flatten();
        let records = batches.flat_map(|(header, bytes)| Records::new(&bytes[HEADER_LEN..], header.records_count));
        records.map(|record| String::from_utf8_lossy(record.unwrap().value.unwrap_or_default()).into()).collect()
    }
}

pub(super) fn view(topic: &str) -> TopicView {
    TopicView { id: Uuid::from_u128(digest(&[topic.as_bytes()])), partitions: 1, is_led_here: true }
}

impl Logins for FakeBroker {
    fn checks_credentials(&self) -> bool {
        true
    }

    fn log_in(&self, credential: Credential, _: IpAddr) -> BoxFuture<'_, Result<Option<Caller>, LoginFailure>> {
        let config = self.client_config(None);
        Box::pin(std::future::ready(match credential {
            Credential::Password { user, password } if password == "secret" => Ok(Some(Caller {
                identity: Identity { principal: Self::user(&user).principal, expires_ms: None },
                session_key: user.into(),
                client_config: Box::new(|| config),
            })),
            _ => Err(LoginFailure::Rejected),
        }))
    }
}

impl LocalBroker for FakeBroker {
    fn client_config(&self, _: Option<&Actor>) -> ClientConfig {
        let broker = self.own.upgrade().unwrap();
        let connector = Connector::new(move |_| {
            let (ours, theirs) = tokio::io::duplex(64 << 10);
            tokio::spawn(broker.clone().serve(theirs));
            std::future::ready(Ok(ours))
        });
        ClientConfig { connector, ..ClientConfig::new(["fake:1"]) }
    }

    fn spawn(&self, _: bool, task: BoxFuture<'static, ()>) -> JoinHandle<()> {
        tokio::spawn(task)
    }

    fn metric(&self, name: &'static str, _: &'static str) -> Metric {
        let broker = self.own.upgrade().unwrap();
        Box::new(move |by| *broker.peek().metrics.entry(name).or_default() += by)
    }

    fn id(&self) -> i32 {
        1
    }

    fn is_alone(&self) -> bool {
        true
    }

    fn is_up(&self, broker: i32) -> bool {
        broker == self.id()
    }

    fn cluster_size(&self) -> usize {
        1
    }

    fn auto_creation(&self) -> AutoCreation {
        AutoCreation::On
    }

    fn is_upgraded(&self) -> bool {
        true
    }

    fn changes(&self) -> watch::Receiver<i64> {
        self.metadata.subscribe()
    }

    fn topic(&self, name: &str) -> Option<TopicView> {
        self.peek().logs.contains_key(name).then(|| view(name))
    }

    fn topics_under(&self, prefix: &str) -> Vec<(String, TopicView)> {
        self.peek().logs.keys().filter(|name| name.starts_with(prefix)).map(|name| (name.clone(), view(name))).collect()
    }

    fn report_loss(&self, loss: Loss) {
        self.peek().losses.push(loss);
    }

    fn await_recorded_losses(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.until(|state| !state.holds_losses || state.losses.is_empty()))
    }

    fn jobs(&self) -> Runner {
        self.jobs.clone()
    }

    fn has_acls(&self) -> bool {
        true
    }

    fn may(&self, actor: &Actor, permission: Permission<'_>) -> bool {
        !self.peek().denied.contains(&(actor.user(), permission))
    }

    fn authorize(&self, actor: &Actor, permission: Permission<'_>) -> bool {
        let is_allowed = self.may(actor, permission);
        self.peek().audit.extend((!is_allowed).then(|| format!("{} denied {permission:?}", actor.principal)));
        is_allowed
    }

    fn audit(&self, actor: &Actor, event: &'static str, subject: &str) {
        self.peek().audit.push(format!("{} {event} {subject}", actor.principal));
    }

    fn audit_login(&self, user: &str, _: IpAddr, _: &str, reason: &str) {
        self.peek().audit.push(format!("{user} failed: {reason}"));
    }

    fn compute(&self, work: Box<dyn FnOnce() + Send>) {
        work();
    }

    fn secret(&self) -> Option<Secret> {
        Some("the secret of a fake".to_owned().into())
    }

    fn is_clock_behind(&self) -> bool {
        false
    }

    fn has_edge(&self, _: &str) -> bool {
        false
    }

    fn ask_core(&self) -> BoxFuture<'static, Option<(i64, Secret)>> {
        Box::pin(async { None })
    }

    fn has_quotas(&self, _: &Actor, _: &str) -> bool {
        !self.peek().pause.is_zero()
    }

    fn charge(&self, actor: &Actor, _: &str, traffic: Traffic, bytes: usize) -> Duration {
        let mut state = self.peek();
        state.charged.entry(actor.principal.to_string()).or_default()[usize::from(traffic != Traffic::Produce)] +=
            bytes;
        state.pause
    }
}
