//! The connection of a bridge. The other broker is served like a client with a session, and this adds the client's part:
//! its subscriptions there, its pings, and the recognition of echoes.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use tidemark_server_gateway::digest;
use tidemark_system::Mutex;
use tokio::time::Instant;

use super::Connection;
use crate::{
    identity::Identity,
    mosquitto::BridgeConfig,
    name,
    packet::{Options, Outgoing, Publish, Welcome, property},
    refusal::Result,
};

/// The bridge sends its backlog before it subscribes, so that no older retained message comes back. Without a session
/// at the other broker, it misses messages meanwhile, so it waits less.
const SUBSCRIBE_WITHIN: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(300)];
/// The retained messages of a subscription have all arrived after a pause of this length.
const RETAINED_PAUSE: Duration = Duration::from_secs(5);
const ECHO_WITHIN: Duration = Duration::from_secs(60);
const DIGESTS_MAX: usize = 100_000;

/// What outlasts a connection.
#[derive(Default)]
pub(crate) struct BridgeState {
    /// The other broker, while the bridge is connected.
    pub address: Option<String>,
    pub has_subscribed: bool,
    /// Why it is not connected, or which filter was refused.
    pub problem: Option<String>,
    /// The last connection ended with a message in flight, so the problem lasts until that has arrived.
    pub is_stuck: bool,
    pub former_filters: Vec<String>,
    /// The digest and the number of each message that may come back, and the same in order with their times.
    echoes: BTreeSet<(u128, u64)>,
    sent: VecDeque<((u128, u64), Instant)>,
}

pub(crate) struct Dialed {
    config: Arc<BridgeConfig>,
    state: Arc<Mutex<BridgeState>>,
    pub(super) sends_retained: bool,
    has_session: bool,
    /// Whether the other broker knows neither No Local nor bridges.
    echoes: bool,
    keep_alive: Duration,
    ping_at: Instant,
    subscribe_by: Option<Instant>,
    /// The filters and the names that await an answer, by their packet ids.
    subscribing: BTreeMap<u16, String>,
    unanswered: VecDeque<(u16, String)>,
    /// While the retained messages of the subscriptions arrive: the digests of their names, and the time of the last.
    retained: Option<(BTreeSet<u128>, Instant)>,
}

fn digest_of(name: &str, payload: &[u8]) -> u128 {
    digest(&[name.as_bytes(), &[0], payload])
}

impl BridgeState {
    fn note_progress(&mut self) {
        if std::mem::take(&mut self.is_stuck) {
            self.problem = None;
        }
    }

    fn forget_old_messages(&mut self) {
        while let Some(&(first, at)) = self.sent.front()
            && (self.sent.len() >= DIGESTS_MAX || at.elapsed() > ECHO_WITHIN)
        {
            self.echoes.remove(&first);
            self.sent.pop_front();
        }
    }
}

impl Dialed {
    pub fn new(
        config: Arc<BridgeConfig>,
        state: Arc<Mutex<BridgeState>>,
        welcome: &Welcome,
        echoes: bool,
    ) -> Box<Self> {
        let keep_alive_s = welcome.number(property::SERVER_KEEP_ALIVE).filter(|seconds| *seconds > 0);
        let (keep_alive, now) =
            (Duration::from_secs(keep_alive_s.unwrap_or(config.keep_alive_s.into()).into()), Instant::now());
        // Only a session keeps the echoes of the last connection, however long ago that was.
        match &mut *state.lock() {
            state if welcome.has_session => state.sent.iter_mut().for_each(|(_, at)| *at = now),
            state => state.echoes.clear(),
        }
        Box::new(Self {
            sends_retained: config.sends_retained && welcome.number(property::RETAIN_AVAILABLE) != Some(0),
            has_session: welcome.has_session,
            ping_at: now + keep_alive,
            subscribe_by: Some(now + SUBSCRIBE_WITHIN[usize::from(welcome.has_session)]),
            subscribing: BTreeMap::new(),
            unanswered: VecDeque::new(),
            retained: None,
            config,
            state,
            echoes,
            keep_alive,
        })
    }

    pub(super) fn wake_at(&self) -> Instant {
        self.subscribe_by.map_or(self.ping_at, |at| at.min(self.ping_at))
    }

    pub(super) fn note_sent(&mut self, identity: &Identity, name: &str, outgoing: &Outgoing<'_>, fits: bool) {
        if !fits {
            return report_skipped(identity, name, "is too large for the other broker");
        }
        self.unanswered.extend((outgoing.qos > 0).then(|| (outgoing.id, name.to_owned())));
        let is_subscribed = self.has_session || self.subscribe_by.is_none();
        if self.echoes && is_subscribed && identity.limits().renaming.inward(&mut name.to_owned()) {
            let mut state = self.state.lock();
            state.forget_old_messages();
            let echo = (digest_of(name, outgoing.payload), state.sent.back().map_or(0, |((_, number), _)| number + 1));
            state.echoes.insert(echo);
            state.sent.push_back((echo, Instant::now()));
        }
    }

    /// Each sent message excuses one arriving message with its name and payload.
    pub(super) fn is_echo(&self, publish: &Publish) -> bool {
        self.echoes && !publish.retain && {
            let (mut state, own) = (self.state.lock(), digest_of(&publish.name, &publish.payload));
            state.forget_old_messages();
            state.echoes.extract_if((own, 0)..=(own, u64::MAX), |_| true).next().is_some()
        }
    }

    pub(super) fn note_answer(&mut self, identity: &Identity, id: u16, has_failed: bool) {
        self.state.lock().note_progress();
        let answered =
            self.unanswered.iter().position(|(own, _)| *own == id).and_then(|place| self.unanswered.remove(place));
        if let Some((_, name)) = answered.filter(|_| has_failed) {
            report_skipped(identity, &name, "the other broker has refused");
        }
    }

    pub(super) fn note_subscribed(&mut self, id: u16, code: u8) {
        let (Some(filter), mut state) = (self.subscribing.remove(&id), self.state.lock()) else { return };
        if code >= 0x80 {
            state.is_stuck = false;
            state.problem =
                Some(format!("the other broker refuses the filter {filter} (0x{code:02X}); allow it there"));
        }
        state.has_subscribed = self.subscribing.is_empty();
        self.retained.iter_mut().for_each(|(_, at)| *at = Instant::now());
    }

    pub(super) fn report_end(&self, result: &Result) {
        let mut state = self.state.lock();
        let address = state.address.take().unwrap_or_default();
        let cause = result
            .as_ref()
            .err()
            .map(|refusal| format!(": {}", refusal.text.replace("the client", "the other broker")));
        let flight = self.unanswered.front().map(|(_, name)| format!(" while a message to {name:.200} was in flight"));
        state.is_stuck = flight.is_some();
        state.problem = Some(format!(
            "the connection to {address} has ended{}{}",
            flight.unwrap_or_default(),
            cause.unwrap_or_default()
        ));
    }
}

fn report_skipped(identity: &Identity, name: &str, why: &str) {
    let message =
        format!("{identity} has skipped messages, such as one to {name:.200} that {why}; they remain in the log");
    identity.services.report_lost(&format!("bridge/{}/out", identity.client_id), message);
}

impl Connection<'_> {
    /// Gives a bridge's session the subscriptions of its `topic` lines, and no others.
    pub async fn become_bridge(&mut self, config: &BridgeConfig, dialed: Option<Box<Dialed>>) -> Result {
        self.dialed = dialed;
        self.broker.retained.unless_write_hangs(self.broker.retained.catch_up()).await?;
        self.session.lifetime.expiry_s = if config.is_locally_clean { 0 } else { u32::MAX };
        let outgoing = config.topics.iter().filter(|topic| topic.goes_out);
        let wanted: Vec<_> =
            outgoing.map(|topic| (topic.filters[0].clone(), Options(topic.qos).retained_once())).collect();
        let mut stale: Vec<_> =
            self.subscriber.outbox.lock().subscriptions.iter().map(|one| one.filter.clone()).collect();
        stale.retain(|filter| wanted.iter().all(|(own, _)| own != filter));
        if let Some(dialed) = &self.dialed {
            self.silence_max = dialed.keep_alive * 2;
            if !dialed.has_session {
                // The other broker may have lost its retained messages, too.
                self.session.unreleased.clear();
                self.resend_retained();
            }
        }
        self.add_subscriptions(0, wanted).await?.into_iter().try_for_each(|granted| granted.map(drop))?;
        // A filter that replaces another takes over its backlog.
        for one in &mut self.subscriber.outbox.lock().subscriptions {
            if stale.iter().any(|filter| name::overlap(filter, &one.filter)) {
                one.starts.clear();
            }
        }
        self.unsubscribe(1, stale).await?;
        // CONNACK and UNSUBACK are for a client.
        self.socket.out.bytes.clear();
        self.socket.out.count = 0;
        self.save().await
    }

    pub fn resend_retained(&mut self) {
        let mut outbox = self.subscriber.outbox.lock();
        outbox
            .subscriptions
            .iter_mut()
            .filter(|one| !one.is_shared())
            .for_each(|one| one.retained_cursor = Some(String::new()));
    }

    /// Sends the other broker a message that is in no log.
    pub fn announce(&mut self, Publish { name, payload, .. }: &Publish) {
        if let Some(dialed) = &mut self.dialed {
            let outgoing = Outgoing { retain: dialed.sends_retained, ..Outgoing::plain(name, payload) };
            dialed.note_sent(&self.subscriber.identity, name, &outgoing, self.socket.out.publish(&outgoing));
        }
    }

    /// Sends the ping and the subscriptions when they are due.
    pub(super) fn keep_dialed(&mut self) {
        let Some(dialed) = &mut self.dialed else { return };
        let now = Instant::now();
        if dialed.ping_at <= now {
            dialed.ping_at = now + dialed.keep_alive;
            self.socket.out.ping();
        }
        let has_caught_up = || dialed.unanswered.is_empty() && self.subscriber.outbox.lock().has_caught_up();
        if dialed.subscribe_by.take_if(|at| *at <= now || has_caught_up()).is_some() {
            let mut state = dialed.state.lock();
            for (filter, qos) in dialed.config.remote_subscriptions() {
                let id = self.outbound.next_id();
                self.socket.out.subscribe(id, filter, Options(qos).of_bridge(filter));
                dialed.subscribing.insert(id, filter.to_owned());
            }
            for filter in state.former_filters.iter().filter(|_| dialed.has_session) {
                self.socket.out.unsubscribe(self.outbound.next_id(), filter);
            }
            if dialed.unanswered.is_empty() {
                state.note_progress();
            }
            state.has_subscribed = dialed.subscribing.is_empty();
            dialed.retained = Some((BTreeSet::new(), now));
        }
    }

    /// Whether a message only repeats a retained one, as the other broker does after each SUBSCRIBE.
    pub(super) fn has_retained_already(&mut self, publish: &Publish) -> bool {
        let Some(dialed) = self.dialed.as_mut().filter(|_| publish.retain) else { return false };
        dialed.retained.take_if(|(names, at)| {
            names.len() >= DIGESTS_MAX || (dialed.subscribing.is_empty() && at.elapsed() > RETAINED_PAUSE)
        });
        let Some((names, at)) = &mut dialed.retained else { return false };
        names.insert(digest_of(&publish.name, &[])) && {
            *at = Instant::now();
            let own = self.broker.retained.get(&self.subscriber.identity, &publish.name);
            own.is_some_and(|own| own.content.payload == publish.payload && own.content.expiry_s.is_none())
        }
    }
}
