//! The figures below `$SYS/broker`, under Mosquitto's names. They describe one broker, are in no log, and are computed
//! only while somebody subscribes to them.

use std::{
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use tidemark_system::Mutex;
use tokio::time::{Instant, sleep};

use crate::{
    clients::Clients,
    delivery::{Entry, Subscriber},
    message::Message,
    packet::Publish,
    retained::Retained,
    services::Services,
    session::SessionStore,
};

const LOAD_MINUTES: [u32; 3] = [1, 5, 15];
/// A new subscription gets figures that are at most this old.
const AGE_MAX: Duration = Duration::from_millis(500);

pub(crate) struct Sys {
    services: Arc<Services>,
    clients: Arc<Clients>,
    sessions: Arc<SessionStore>,
    retained: Arc<Retained>,
    started: Instant,
    state: Mutex<State>,
}

/// Each name below `$SYS/broker/` with its value, always in the same order.
type Figures = Vec<(String, String)>;

#[derive(Default)]
struct State {
    /// A task runs while there are any.
    subscribers: Vec<Weak<Subscriber>>,
    figures: Figures,
    /// Whether each has changed since the last update.
    has_changed: Vec<bool>,
    /// The time since the start at which they were computed.
    uptime: Duration,
    /// Each total at that time, with its moving averages per minute.
    loads: [(u64, [f64; 3]); 9],
}

impl Sys {
    pub fn new(
        services: Arc<Services>,
        clients: Arc<Clients>,
        sessions: Arc<SessionStore>,
        retained: Arc<Retained>,
    ) -> Arc<Self> {
        Arc::new(Self { services, clients, sessions, retained, started: Instant::now(), state: Mutex::default() })
    }

    /// Sends a subscriber the changes from now on, and all values for a filter that wants its retained messages.
    pub fn subscribe(self: &Arc<Self>, subscriber: &Arc<Subscriber>, retained_of: Option<&str>) {
        let Some(interval) = self.services.options.sys_interval.filter(|_| subscriber.identity.own_rules.is_none())
        else {
            return;
        };
        let (mut state, own) = (self.state.lock(), Arc::downgrade(subscriber));
        if state.figures.is_empty() || self.started.elapsed() > state.uptime + AGE_MAX {
            self.compute(&mut state);
        }
        if state.subscribers.is_empty() {
            state.has_changed.fill(false);
            self.services.cluster.spawn(Box::pin(self.clone().send_changes(interval)));
        }
        state.subscribers.retain(|other| other.strong_count() > 0 && !other.ptr_eq(&own));
        state.subscribers.push(own);
        if retained_of.is_some() {
            subscriber.offer_figures(&self.entries(state.figures.iter()), retained_of);
        }
    }

    async fn send_changes(self: Arc<Self>, interval: Duration) {
        loop {
            sleep(interval).await;
            let state = &mut *self.state.lock();
            self.compute(state);
            let all = state.figures.iter().zip(&mut state.has_changed);
            let entries =
                self.entries(all.filter_map(|(figure, has_changed)| std::mem::take(has_changed).then_some(figure)));
            state.subscribers.retain(|one| one.upgrade().is_some_and(|one| one.offer_figures(&entries, None)));
            if state.subscribers.is_empty() {
                return;
            }
        }
    }

    fn entries<'a>(&self, figures: impl Iterator<Item = &'a (String, String)>) -> Vec<Arc<Entry>> {
        let rules = self.services.rules();
        let entry = |(name, value): &(String, String)| {
            let content = Publish {
                name: format!("$SYS/broker/{name}"),
                payload: value.clone().into(),
                retain: true,
                ..Publish::default()
            };
            Entry::of_retained(&rules, Message { content, ..Message::default() }).map(Arc::new)
        };
        figures.filter_map(entry).collect()
    }

    fn compute(&self, state: &mut State) {
        let (totals, uptime) = (&self.services.totals, self.started.elapsed());
        let mut figures = vec![
            ("version".to_owned(), format!("tidemark version {}", env!("CARGO_PKG_VERSION"))),
            ("uptime".to_owned(), format!("{} seconds", uptime.as_secs())),
        ];
        figures.extend(self.counts().into_iter().map(|(name, count)| (name.to_owned(), count.to_string())));
        let loads = [
            ("messages/received", &totals.received.packets),
            ("messages/sent", &totals.sent.packets),
            ("publish/received", &totals.received.messages),
            ("publish/sent", &totals.sent.messages),
            ("publish/dropped", &totals.dropped),
            ("bytes/received", &totals.received.bytes),
            ("bytes/sent", &totals.sent.bytes),
            ("sockets", &totals.sockets),
            ("connections", &totals.connections),
        ];
        let passed_minutes = (uptime - std::mem::replace(&mut state.uptime, uptime)).as_secs_f64().max(0.001) / 60.0;
        for ((name, total), (last, averages)) in loads.into_iter().zip(&mut state.loads) {
            let total = total.get();
            let rate = (total - std::mem::replace(last, total)) as f64 / passed_minutes;
            for (minutes, average) in LOAD_MINUTES.into_iter().zip(averages) {
                *average = rate + (*average - rate) * (-passed_minutes / f64::from(minutes)).exp();
                figures.push((format!("load/{name}/{minutes}min"), format!("{average:.2}")));
            }
        }
        state.has_changed.resize(figures.len(), false);
        for (has_changed, (old, new)) in state.has_changed.iter_mut().zip(state.figures.iter().zip(&figures)) {
            *has_changed |= old != new;
        }
        state.figures = figures;
    }

    fn counts(&self) -> Vec<(&'static str, u64)> {
        let (totals, clients, mut closed) = (&self.services.totals, self.clients.all(), 0);
        let (mut subscriptions, mut shared, mut in_flight) = (0, 0, 0);
        self.sessions.for_each_closed(|_, _, _| closed += 1);
        for client in &clients {
            in_flight += u64::from(client.subscriber.in_flight.load(Ordering::Relaxed));
            for one in &client.subscriber.outbox.lock().subscriptions {
                *if one.is_shared() { &mut shared } else { &mut subscriptions } += 1;
            }
        }
        let (connected, retained) = (clients.len() as u64, self.retained.count() as u64);
        let mut counts = vec![
            ("clients/connected", connected),
            ("clients/active", connected),
            ("clients/disconnected", closed),
            ("clients/inactive", closed),
            ("clients/total", connected + closed),
            ("clients/maximum", self.clients.peak.load(Ordering::Relaxed) as u64),
            ("clients/expired", totals.expired_sessions.get()),
            ("subscriptions/count", subscriptions),
            ("shared_subscriptions/count", shared),
            ("retained messages/count", retained),
            ("messages/inflight", in_flight),
            ("messages/stored", retained + in_flight),
            ("store/messages/count", retained + in_flight),
            ("store/messages/bytes", self.retained.table.bytes() as u64),
            ("messages/received", totals.received.packets.get()),
            ("messages/sent", totals.sent.packets.get()),
            ("bytes/received", totals.received.bytes.get()),
            ("bytes/sent", totals.sent.bytes.get()),
            ("publish/messages/received", totals.received.messages.get()),
            ("publish/messages/sent", totals.sent.messages.get()),
            ("publish/messages/dropped", totals.dropped.get()),
            ("publish/bytes/received", totals.received.payload_bytes.get()),
            ("publish/bytes/sent", totals.sent.payload_bytes.get()),
        ];
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        for (name, field) in [("heap/current", "RssAnon:"), ("heap/maximum", "VmHWM:")] {
            let kib =
                status.split_once(field).and_then(|(_, rest)| rest.split_whitespace().next()?.parse::<u64>().ok());
            counts.extend(kib.map(|kib| (name, kib << 10)));
        }
        counts
    }
}
