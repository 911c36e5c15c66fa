//! Accepts connections, and ends them when the broker stops or its rules change.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::{
    FutureExt, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use tidemark_client::wire::mqtt::DEFAULT_TOPIC;
use tidemark_devices::DeviceService;
use tidemark_server_gateway::{ByteStream, Incoming, LocalCluster, Logins, Port, Visit, WebSocketRules};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep, timeout_at},
};

use crate::{
    admin::{Parts, Request},
    bridge::Bridges,
    broker::Broker,
    config::{MqttConfig, MqttOptions},
    connection::Connection,
    file_logins::FileLogins,
    history::SharedHistory,
    hono::DeviceConnection,
    login::{log_in_device, log_in_user},
    policy::Policy,
    refusal::{Reason, Refusal, Result},
    services::Services,
    signal::STOPPING,
    sites::Sites,
    socket::Socket,
};

const LATE: Refusal = Reason::KeepAliveTimeout.because("the client has not sent CONNECT within 10 seconds");

/// How long the connections may take to store their sessions when the broker stops.
const STOP_WITHIN: Duration = Duration::from_secs(5);

/// Serves MQTT until `incoming` ends.
pub fn serve(
    cluster: Arc<LocalCluster>,
    devices: Arc<DeviceService>,
    config: MqttConfig,
    incoming: Incoming,
) -> BoxFuture<'static, ()> {
    let port = Port { incoming, websocket: WebSocketRules::default(), settings: None };
    serve_with(cluster, devices, config, MqttOptions::default(), vec![port], stream::empty().boxed())
}

/// Like [`serve`], with further settings. A port with a policy belongs to a `mosquitto.conf`.
pub fn serve_with(
    cluster: Arc<LocalCluster>,
    devices: Arc<DeviceService>,
    config: MqttConfig,
    options: MqttOptions,
    ports: Vec<Port<Option<Arc<Policy>>>>,
    requests: BoxStream<'static, Request>,
) -> BoxFuture<'static, ()> {
    serve_sharing(SharedHistory::default(), cluster, devices, config, options, ports, requests)
}

/// Like [`serve_with`], and lets the program ask `history` which messages sessions wait for.
#[doc(hidden)]
pub fn serve_sharing(
    history: SharedHistory,
    cluster: Arc<LocalCluster>,
    devices: Arc<DeviceService>,
    config: MqttConfig,
    options: MqttOptions,
    mut ports: Vec<Port<Option<Arc<Policy>>>>,
    mut requests: BoxStream<'static, Request>,
) -> BoxFuture<'static, ()> {
    ports.iter_mut().for_each(|port| port.websocket.subprotocols = &["mqtt", "mqttv3.1"]);
    Box::pin(async move {
        let broker = Broker::start(Arc::new(Services::new(cluster, config, options)));
        let (services, local) = (&broker.services, &broker.services.cluster.broker);
        history.attach(&broker);
        let file_logins = FileLogins::start(broker.clone(), ports.iter().flat_map(|port| &port.settings));
        let (sites, bridges) = (Sites::start(broker.clone()), Bridges::start(broker.clone()).await);
        let parts =
            Arc::new(Parts { broker: broker.clone(), bridges, sites, file_logins, lists: [1, 1].map(Semaphore::new) });
        local.add_health_source(Arc::downgrade(&parts) as _);
        if let Some(count @ 2..) = local.topic(DEFAULT_TOPIC).map(|topic| topic.partitions) {
            tracing::warn!(
                "the topic mqtt has {count} partitions, so only messages with the same MQTT topic keep their order; for one \
                 order of all, create a topic with one partition, and add --mqtt-map '# TOPIC'"
            );
        }
        let own = parts.clone();
        let serve = |visit, stream, logins, policy| Client { parts: own, devices, visit }.run(stream, logins, policy);
        let answer = async {
            while let Some(request) = requests.next().await {
                local.spawn(false, parts.clone().respond(request).boxed());
            }
            std::future::pending().await
        };
        tokio::select! {
            () = services.protocol.listen(ports, services.config.connections_max, serve) => {}
            () = answer => {}
            Some(never) = follow_rules(&broker) => match never {},
        }
        services.is_stopping.store(true, Ordering::Relaxed);
        disconnect_all(&broker, STOP_WITHIN).await;
    })
}

async fn disconnect_all(broker: &Broker, within: Duration) {
    let began = Instant::now();
    while broker.sessions.signal_all("", STOPPING) && began.elapsed() < within {
        sleep(Duration::from_millis(20)).await;
    }
    drop(tokio::time::timeout(STOP_WITHIN, broker.store_all()).await);
}

/// Treats each change of the rules as a restart, so that no connection sees two lists of them.
async fn follow_rules(broker: &Broker) -> Option<!> {
    let mut changes = broker.services.options.rule_changes.clone()?;
    loop {
        changes.changed().await.ok()?;
        let (_closed, rules) = (broker.services.opening.write().await, changes.borrow_and_update().clone());
        if rules.texts() != broker.services.rules().texts() {
            tracing::info!("the rules for MQTT have changed, so its clients must connect again");
            disconnect_all(broker, crate::services::PATIENCE + STOP_WITHIN).await;
            *broker.services.current_rules.write() = Arc::new(rules);
            // After a failure, the next connection tries again.
            let _ = broker.sessions.record_rules().await;
        }
    }
}

/// A connection from its acceptance to its end.
struct Client {
    parts: Arc<Parts>,
    devices: Arc<DeviceService>,
    visit: Visit,
}

impl Client {
    async fn run(self, stream: Box<dyn ByteStream>, logins: Arc<dyn Logins>, policy: Option<Arc<Policy>>) {
        self.parts.broker.services.totals.sockets.add(1);
        let mut socket = Socket::new(stream, self.parts.broker.services.clone());
        let refusal = match self.open(&mut socket, logins, policy).boxed().await {
            Ok(running) => {
                running.await;
                None
            }
            Err(refusal) => Some(refusal),
        };
        if let Some(refusal) = refusal {
            socket.out.refuse_connection(&refusal);
            self.visit.report_refusal(&refusal);
        }
        socket.close().boxed().await;
    }

    /// Queues CONNACK, and returns the rest of the connection's work.
    async fn open<'a>(
        &'a self,
        socket: &'a mut Socket,
        logins: Arc<dyn Logins>,
        policy: Option<Arc<Policy>>,
    ) -> Result<BoxFuture<'a, ()>> {
        let Parts { broker, bridges, file_logins, .. } = &*self.parts;
        let Some(mut connect) = timeout_at(self.visit.deadline, socket.read_connect()).await.unwrap_or(Err(LATE))?
        else {
            return Ok(async {}.boxed());
        };
        socket.drop_late_login(&mut connect).await?;
        Reason::Busy
            .unless(self.visit.has_place, "the broker has reached tidemark.mqtt.connections.max, or lacks memory")?;
        Reason::Unavailable.unless(
            broker.services.cluster.broker.is_upgraded(),
            "MQTT needs a higher feature level; run `tidemark cluster upgrade`",
        )?;
        broker.services.totals.connections.add(1);
        Reason::InvalidClientId
            .unless(!bridges.is_dialing_as(&connect.client_id), "the client is a bridge of this very broker")?;
        let place =
            policy.as_ref().and_then(|policy| policy.places.clone()).map(Semaphore::try_acquire_owned).transpose();
        let place = place.map_err(|_| Reason::Busy.because("the listener has reached its max_connections"))?;
        let mut login = match (policy, logins.unverified()) {
            (Some(policy), handshake) => {
                (socket.drops_refused, socket.aliases_max) =
                    (true, policy.aliases_in_max.unwrap_or(socket.aliases_max));
                file_logins.log_in(policy, handshake, (&mut connect, socket.out.version), self.visit.address).await?
            }
            (None, Some(handshake)) => {
                log_in_device(&self.devices, &broker.sessions, handshake, &connect, self.visit.address).await?
            }
            (None, None) => log_in_user(&broker.services, &*logins, &connect, self.visit.address).await?,
        };
        let _opening = broker.services.opening.read().await;
        if let Some(device) =
            login.device.take_if(|device| device.client.login().is_none_or(|(tenant, _)| !tenant.has_plain_mqtt()))
        {
            return Ok(DeviceConnection::open(broker, socket, connect, login.actor, *device)
                .boxed()
                .await?
                .serve()
                .boxed());
        }
        let mut connection = Connection::open(broker, socket, connect, login).boxed().await?;
        Ok(Box::pin(async move {
            let result = connection.run().await;
            drop(place);
            connection.close(result).await;
        }))
    }
}
