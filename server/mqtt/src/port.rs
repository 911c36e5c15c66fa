//! Accepts connections, and ends them when the broker stops.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::BoxStream};
use tidemark_devices::DeviceService;
use tidemark_server_gateway::{ByteStream, LocalCluster, Logins};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep, timeout_at},
};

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

/// The time for the TLS handshake and CONNECT together.
const CONNECT_WITHIN: Duration = Duration::from_secs(10);
const LATE: Refusal = Reason::KeepAliveTimeout.because("the client has not sent CONNECT within 10 seconds");
/// So many connections beyond the limit are told about it. Further ones are closed at once.
const SURPLUS_MAX: usize = 32;
/// How long the connections may take to store their sessions when the broker stops.
const STOP_WITHIN: Duration = Duration::from_secs(5);

/// Completes TLS if the port has it, and returns the stream with the logins that are possible on it. Those of a port
/// for devices are [`tidemark_server_gateway::Unverified`].
pub type Handshake = BoxFuture<'static, io::Result<(Box<dyn ByteStream>, Arc<dyn Logins>)>>;
/// The new connections of all ports.
pub type Incoming = BoxStream<'static, (IpAddr, Handshake)>;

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
    mut incoming: Incoming,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let [places, surplus] = [config.connections_max, SURPLUS_MAX].map(|count| Arc::new(Semaphore::new(count)));
        let broker = Broker::start(Arc::new(Services::new(cluster.clone(), config, options)));
        while let Some((address, handshake)) = incoming.next().await {
            let place = places.clone().try_acquire_owned();
            let has_place = place.is_ok();
            match place.or_else(|_| surplus.clone().try_acquire_owned()) {
                Ok(_place) => {
                    let visit = Visit {
                        broker: broker.clone(),
                        devices: devices.clone(),
                        address,
                        has_place,
                        deadline: Instant::now() + CONNECT_WITHIN,
                        _place,
                    };
                    (broker.services.metrics.connections)(1);
                    cluster.broker.spawn(false, visit.run(handshake).boxed());
                }
                Err(_) => (broker.services.metrics.closed)(1),
            }
        }
        drop(incoming);
        let began = Instant::now();
        while broker.sessions.signal_all("", STOPPING) && began.elapsed() < STOP_WITHIN {
            sleep(Duration::from_millis(20)).await;
        }
    })
}

/// A connection from its acceptance to its end.
struct Visit {
    broker: Arc<Broker>,
    devices: Arc<DeviceService>,
    address: IpAddr,
    has_place: bool,
    deadline: Instant,
    _place: OwnedSemaphorePermit,
}

impl Visit {
    async fn run(self, handshake: Handshake) {
        let (stream, logins) = match timeout_at(self.deadline, handshake).boxed().await {
            Ok(Ok(accepted)) => accepted,
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => return,
            Ok(Err(error)) => return self.report(&error),
            Err(_) => return self.report(&LATE),
        };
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
            self.report(&refusal);
        }
        socket.close().boxed().await;
    }

    /// Queues CONNACK, and returns the rest of the connection's work.
    async fn open<'a>(&'a self, socket: &'a mut Socket, logins: Arc<dyn Logins>) -> Result<BoxFuture<'a, ()>> {
        let Some(connect) = timeout_at(self.deadline, socket.read_connect()).await.unwrap_or(Err(LATE))? else {
            return Ok(async {}.boxed());
        };
        Reason::Busy.unless(self.has_place, "the broker has reached tidemark.mqtt.connections.max")?;
        Reason::Unavailable.unless(
            self.broker.services.cluster.broker.is_upgraded(),
            "MQTT needs a higher feature level; run `tidemark cluster upgrade`",
        )?;
        let mut login = match logins.unverified() {
            Some(handshake) => {
                log_in_device(&self.devices, &self.broker.sessions, handshake, &connect, self.address).await?
            }
            None => log_in_user(&*logins, &connect, self.address).await?,
        };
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

    fn report(&self, cause: &dyn std::fmt::Display) {
        (self.broker.services.metrics.closed)(1);
        self.broker.services.warn(format_args!("an MQTT connection from {} is refused: {cause}", self.address));
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        (self.broker.services.metrics.connections)(-1);
    }
}
