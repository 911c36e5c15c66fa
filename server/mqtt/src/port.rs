//! Accepts connections, and ends them when the broker stops or its rules change.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_devices::DeviceService;
use tidemark_server_gateway::{ByteStream, Incoming, LocalCluster, Logins, Visit};
use tokio::time::{Instant, sleep, timeout_at};

use crate::{
    broker::Broker,
    config::{MqttConfig, MqttOptions},
    connection::Connection,
    hono::DeviceConnection,
    login::{log_in_device, log_in_user},
    refusal::{Reason, Refusal, Result},
    services::Services,
    signal::STOPPING,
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
    serve_with(cluster, devices, config, MqttOptions::default(), incoming)
}

/// Like [`serve`], with further settings.
pub fn serve_with(
    cluster: Arc<LocalCluster>,
    devices: Arc<DeviceService>,
    config: MqttConfig,
    options: MqttOptions,
    incoming: Incoming,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let broker = Broker::start(Arc::new(Services::new(cluster, config, options)));
        let (services, own) = (&broker.services, broker.clone());
        let serve = |visit, stream, logins| Client { broker: own, devices, visit }.run(stream, logins);
        tokio::select! {
            () = services.protocol.listen(incoming, services.config.connections_max, serve) => {}
            Some(never) = follow_rules(&broker) => match never {},
        }
        disconnect_all(&broker, STOP_WITHIN).await;
    })
}

async fn disconnect_all(broker: &Broker, within: Duration) {
    let began = Instant::now();
    while broker.sessions.signal_all("", STOPPING) && began.elapsed() < within {
        sleep(Duration::from_millis(20)).await;
    }
}

/// Treats each change of the rules as a restart, so that no connection sees two lists of them.
async fn follow_rules(broker: &Broker) -> Option<std::convert::Infallible> {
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
    broker: Arc<Broker>,
    devices: Arc<DeviceService>,
    visit: Visit,
}

impl Client {
    async fn run(self, stream: Box<dyn ByteStream>, logins: Arc<dyn Logins>) {
        let mut socket = Socket::new(stream, self.broker.services.clone());
        let refusal = match self.open(&mut socket, logins).boxed().await {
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
    async fn open<'a>(&'a self, socket: &'a mut Socket, logins: Arc<dyn Logins>) -> Result<BoxFuture<'a, ()>> {
        let Some(connect) = timeout_at(self.visit.deadline, socket.read_connect()).await.unwrap_or(Err(LATE))? else {
            return Ok(async {}.boxed());
        };
        Reason::Busy.unless(self.visit.has_place, "the broker has reached tidemark.mqtt.connections.max")?;
        Reason::Unavailable.unless(
            self.broker.services.cluster.broker.is_upgraded(),
            "MQTT needs a higher feature level; run `tidemark cluster upgrade`",
        )?;
        let mut login = match logins.unverified() {
            Some(handshake) => {
                log_in_device(&self.devices, &self.broker.sessions, handshake, &connect, self.visit.address).await?
            }
            None => log_in_user(&*logins, &connect, self.visit.address).await?,
        };
        let _opening = self.broker.services.opening.read().await;
        if let Some(device) =
            login.device.take_if(|device| device.client.login().is_none_or(|(tenant, _)| !tenant.has_plain_mqtt()))
        {
            return Ok(DeviceConnection::open(&self.broker, socket, connect, login.actor, *device)
                .boxed()
                .await?
                .serve()
                .boxed());
        }
        let mut connection = Connection::open(&self.broker, socket, connect, login).boxed().await?;
        Ok(Box::pin(async move {
            let result = connection.run().await;
            connection.close(result).await;
        }))
    }
}
