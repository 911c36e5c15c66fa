//! Keeps one bridge connected. Its session here has a position in the log, so messages wait there during an outage.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::wire::own_topics::MQTT_SESSIONS;
use tidemark_jobs::{Audience, Next, Turn};
use tidemark_system::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::{
    dial::{Accepted, dial},
    past::Past,
};
use crate::{
    broker::Broker,
    connection::{BridgeState, Connection, Dialed},
    identity::{BRIDGE, Identity, bridge_actor},
    login::Login,
    mosquitto::BridgeConfig,
    name,
    packet::{Connect, Publish, Welcome, property},
    policy::{Policy, Renaming},
    refusal::{Reason, Result},
    session::Duty,
    signal::STOPPING,
    socket::Socket,
};

/// After a connection that has lasted this long, the pauses begin again with the shortest.
const STABLE_AFTER: Duration = Duration::from_secs(5);
const FAREWELL_WITHIN: Duration = Duration::from_secs(3);
/// How long the connection may take to store its session when the bridge ends here.
const END_WITHIN: Duration = Duration::from_secs(60);

/// What the job knows while this broker runs the bridge.
struct Held {
    state: Arc<Mutex<BridgeState>>,
    is_prepared: bool,
    logged: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Replaced,
    Removed,
}

pub(super) struct Runner {
    broker: Arc<Broker>,
    pub config: Arc<BridgeConfig>,
    is_of_file: bool,
    has_prepared: AtomicBool,
    /// It is `None` while another broker runs the bridge.
    pub state: Mutex<Option<Arc<Mutex<BridgeState>>>>,
    /// The client id, while the bridge awaits CONNACK.
    pub dialing_as: Mutex<Option<String>>,
    pub end: watch::Sender<Option<End>>,
}

impl Runner {
    pub fn new(broker: Arc<Broker>, config: Arc<BridgeConfig>, is_of_file: bool) -> Arc<Self> {
        let (has_prepared, state, dialing_as, end) = Default::default();
        Arc::new(Self { has_prepared, broker, config, is_of_file, state, dialing_as, end })
    }

    /// A single broker keeps Mosquitto's id, and so its session at the other broker. Any other id is the same on all
    /// brokers of this cluster, and differs from that of other sites.
    pub fn client_id(&self) -> String {
        let (services, name) = (&self.broker.services, &self.config.name);
        let unique = services.cluster.broker.topic(MQTT_SESSIONS.name).map_or(0, |topic| topic.id.as_u128() as u32);
        self.config.client_id.clone().unwrap_or_else(|| match self.is_of_file && services.cluster.broker.is_alone() {
            true => format!("{}.{name}", services.options.host_name),
            false => format!("{name}-{unique:08x}"),
        })
    }

    /// Whether the bridge has its subscriptions, or another broker is responsible for that.
    pub fn is_prepared(&self) -> bool {
        self.has_prepared.load(Ordering::Relaxed) || Duty::is_elsewhere(&self.broker.sessions, &self.duty_name())
    }

    fn duty_name(&self) -> String {
        format!("bridge/{}", self.config.name)
    }

    async fn is_told_to_end(&self) {
        drop(self.end.subscribe().wait_for(Option::is_some).await);
    }

    pub async fn run(self: Arc<Self>) {
        let name = self.duty_name();
        let [shortest, longest] = self.config.pauses;
        let end_here = || {
            Box::pin(async {
                if *self.end.borrow() == Some(End::Removed) {
                    self.clean_up().await;
                }
                *self.state.lock() = None;
                *self.dialing_as.lock() = None;
            }) as _
        };
        let begin =
            || Held { state: self.state.lock().insert(Arc::default()).clone(), is_prepared: false, logged: None };
        let job = self.broker.services.job("mqtt-bridge", "an MQTT bridge is not connected").telling(Audience::Nobody);
        job.owned_by(Duty::new(&self.broker.sessions, &name))
            .until(self.is_told_to_end().boxed())
            .retrying(shortest, longest)
            .finishing_within(END_WITHIN)
            .finally(end_here)
            .run_with(begin, |held, turn| self.connect_once(held, turn).boxed())
            .await;
    }

    async fn connect_once(&self, Held { state, is_prepared, logged }: &mut Held, turn: &mut Turn<'_>) -> Result<Next> {
        let services = &self.broker.services;
        if !*is_prepared && let Err(refusal) = self.prepare(state).await {
            state.lock().problem = Some(format!("its session cannot be stored: {}", refusal.text));
            return Ok(Next::Within(self.config.pauses[0]));
        }
        *is_prepared = true;
        self.has_prepared.store(true, Ordering::Relaxed);
        *self.dialing_as.lock() = Some(self.client_id());
        let dialed = tokio::select! {
            biased;
            () = turn.ended() => return Ok(Next::Woken),
            dialed = dial(services, &self.config, self.connect()) => dialed,
        };
        *self.dialing_as.lock() = None;
        let began = Instant::now();
        match dialed {
            Ok(accepted) => self.serve(accepted, turn.ended(), state).await,
            Err(cause) => state.lock().problem = Some(cause),
        }
        self.notify_locally("0").await;
        if *turn.ending().borrow() {
            return Ok(Next::Woken);
        } else if began.elapsed() >= STABLE_AFTER {
            turn.note_progress();
            *logged = None;
        }
        let problem = state.lock().problem.clone().unwrap_or_default();
        if logged.replace(problem.clone()).as_ref() != Some(&problem) {
            let name = &self.config.name;
            services.warn(format_args!("the MQTT bridge {name} is not connected, and keeps trying: {problem}"));
        }
        Err(Reason::Unavailable.with(problem))
    }

    /// Stores the subscriptions before the first connection, so that messages wait from now on.
    async fn prepare(&self, state: &Mutex<BridgeState>) -> Result {
        // A stream that has ended would not take the session from another broker.
        let (silent, _other_end) = tokio::io::duplex(1);
        let mut socket = Socket::new(Box::new(silent), self.broker.services.clone());
        let mut connection = self.open(&mut socket, None).await?;
        let past = Past::of(&self.broker.sessions, &self.config);
        if past.has_moved {
            connection.resend_retained();
        }
        let prepared = connection.become_bridge(&self.config, None).await;
        connection.close(Ok(())).await;
        prepared?;
        state.lock().former_filters.clone_from(&past.filters);
        Past::store(&self.broker.sessions, &self.config.name, Some(&past)).await
    }

    /// Opens the session as if the other broker had sent its limits in CONNECT.
    async fn open<'a>(&'a self, socket: &'a mut Socket, welcome: Option<&Welcome>) -> Result<Box<Connection<'a>>> {
        let (config, limit) = (&self.config, |id| welcome.and_then(|welcome| welcome.number(id)));
        socket.out.packet_bytes_max =
            Some(config.packet_bytes_max.min(limit(property::MAXIMUM_PACKET_SIZE).unwrap_or(u32::MAX)));
        let connect = Connect {
            is_bridge: true,
            client_id: config.name.clone(),
            clean_start: config.is_locally_clean,
            session_expiry_s: if config.is_locally_clean { 0 } else { u32::MAX },
            receive_max: limit(property::RECEIVE_MAXIMUM).map_or(u16::MAX, |count| count as u16),
            ..Connect::default()
        };
        let qos_max = limit(property::MAXIMUM_QOS).map(|qos| qos as u8);
        let policy = Policy {
            qos_min: 1,
            queues_qos0: config.queues_qos0 || qos_max == Some(0),
            window: config.window,
            queues_retained: true,
            renaming: Renaming::Bridge(config.topics.clone()),
            qos_max,
            ..Policy::default()
        };
        let login = Login { policy: Some(Arc::new(policy)), ..Login::of(bridge_actor()) };
        Connection::open(&self.broker, socket, Box::new(connect), login).boxed().await
    }

    async fn serve(
        &self,
        Accepted { mut socket, welcome, address, echoes }: Accepted,
        ended: BoxFuture<'static, ()>,
        state: &Arc<Mutex<BridgeState>>,
    ) {
        let dialed = Dialed::new(self.config.clone(), state.clone(), &welcome, echoes);
        match self.open(&mut socket, Some(&welcome)).await {
            Ok(mut connection) => {
                tracing::info!("the MQTT bridge {} is connected to {address}", self.config.name);
                {
                    let mut state = state.lock();
                    (state.address, state.has_subscribed) = (Some(address), false);
                    if !state.is_stuck {
                        state.problem = None;
                    }
                }
                let signal = connection.signal();
                let mut running = Box::pin(async {
                    connection.become_bridge(&self.config, Some(dialed)).await?;
                    self.notify_locally("1").await;
                    if self.config.notifies_remotely {
                        connection.announce(&self.notification("1"));
                    }
                    connection.run().await
                });
                let result = tokio::select! {
                    biased;
                    () = ended => {
                        signal.raise(STOPPING);
                        running.as_mut().await
                    }
                    result = &mut running => result,
                };
                drop(running);
                connection.close(result).await;
            }
            Err(refusal) => state.lock().problem = Some(format!("its session cannot be opened: {}", refusal.text)),
        }
        socket.close().await;
    }

    fn connect(&self) -> Connect {
        let config = &self.config;
        Connect {
            client_id: self.client_id(),
            clean_start: config.is_clean,
            keep_alive_s: config.keep_alive_s,
            will: config
                .notifies_remotely
                .then(|| (Publish { retain: config.sends_retained, ..self.notification("0") }, 0)),
            user: config.user.clone(),
            password: config.password.clone().map(String::into_bytes),
            session_expiry_s: config.session_expiry_s,
            receive_max: config.receive_max.min(self.broker.services.config.receive_max),
            ..Connect::default()
        }
    }

    fn notification(&self, state: &'static str) -> Publish {
        let name = self
            .config
            .notification_name
            .clone()
            .unwrap_or_else(|| format!("$SYS/broker/connection/{}/state", self.client_id()));
        Publish { name, qos: 1, retain: true, payload: state.into(), ..Publish::default() }
    }

    async fn notify_locally(&self, state: &'static str) {
        let (broker, message) = (&self.broker, self.notification(state));
        let identity = Identity::of_broker(broker.services.clone(), &self.config.name, Policy::default());
        let is_new =
            broker.retained.get(&identity, &message.name).unwrap_or_default().content.payload != message.payload;
        if self.config.notifies_locally
            && is_new
            && name::is_name(&message.name)
            && let Err(refusal) = async { broker.publisher(&identity).queue(message, None).await?.await }.await
            && !broker.services.is_stopping.load(Ordering::Relaxed)
        {
            broker.services.warn(format_args!("the state of {identity} is not published: {refusal}"));
        }
    }

    /// Ends both sessions of a removed bridge, so that the other broker queues nothing more for it.
    async fn clean_up(&self) {
        let (services, name) = (&self.broker.services, &self.config.name);
        if let Err(refusal) = self.broker.delete_session(BRIDGE, name).await {
            services.warn(format_args!(
                "the session of the MQTT bridge {name} remains until `tidemark mqtt delete`: {refusal}"
            ));
        }
        self.notify_locally("").await;
        let connect = Connect { clean_start: true, session_expiry_s: 0, will: None, ..self.connect() };
        if let Ok(Ok(Accepted { mut socket, .. })) =
            timeout(FAREWELL_WITHIN, dial(services, &self.config, connect)).await
        {
            let _ = Past::store(&self.broker.sessions, name, None).await;
            socket.out.leave();
            socket.close().await;
        } else {
            services.warn(format_args!(
                "the other broker of the removed MQTT bridge {name} cannot be reached, and may keep its session"
            ));
        }
    }
}
