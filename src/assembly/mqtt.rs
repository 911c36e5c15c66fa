//! Reads the settings of MQTT, and runs it.

use std::{io, sync::Arc};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream};
use tidemark_devices::DeviceService;
use tidemark_mqtt::{Incoming, MqttConfig, MqttOptions, Rules};
use tidemark_server::{
    config::{self, Config, ConfigError, OptionalPort, PortKind, mqtt_connections_max},
    node::Node,
    os::network::{Listener, Stream},
    tasks::{self, TaskKind},
};
use tidemark_server_gateway::{ByteStream, Logins, Tls, Unverified};
use tokio::sync::watch;

use super::{Settings, bound, bridge, connector::LocalClients, devices, http_host};
use crate::{failure::Failure, socket};

const MAP: &str = "tidemark.mqtt.map";
const REFUSED: &str = "tidemark.mqtt.refused";

/// The MQTT broker before its start. Its ports refuse connections until then.
pub(super) struct EmbeddedMqtt {
    config: MqttConfig,
    options: MqttOptions,
    login_required: Option<bool>,
    ports: Vec<(OptionalPort, Listener)>,
}

fn read(settings: &config::Settings<'_>) -> Result<MqttConfig, ConfigError> {
    let rules: Vec<_> = bridge::items(settings, MAP).map(str::to_owned).collect();
    let short = |key| settings.value(key).map(|value: u32| value as u16);
    Ok(MqttConfig {
        rules: Rules::parse(&rules)
            .map_err(|cause| ConfigError::Value { key: MAP.to_owned(), why: format!("--mqtt-map: {cause}") })?,
        connections_max: mqtt_connections_max(settings)?,
        keep_alive_max_s: short("tidemark.mqtt.keep.alive.max.seconds")?,
        receive_max: short("tidemark.mqtt.receive.maximum")?,
        packet_bytes_max: settings.value("tidemark.mqtt.packet.bytes.max")?,
        aliases_max: short("tidemark.mqtt.topic.aliases.max")?,
        session_expiry_s: settings.value("tidemark.mqtt.session.expiry.seconds")?,
        sessions_bytes_max: settings.value("tidemark.mqtt.sessions.bytes.max")?,
        retained_bytes_max: settings.value("tidemark.mqtt.retained.bytes.max")?,
    })
}

impl EmbeddedMqtt {
    pub fn resolve(settings: &Settings, ports: Vec<(OptionalPort, Listener)>) -> Result<Option<Self>, Failure> {
        match settings.get(MAP).filter(|rules| !rules.is_empty()) {
            Some(_) if ports.iter().all(|(port, _)| port.kind != PortKind::Mqtt) => Err(settings
                .refused(MAP, &"--mqtt-map is set, but the broker has no port for MQTT")
                .next("add --mqtt 127.0.0.1:1883")),
            None if ports.is_empty() => Ok(None),
            _ => settings.interpret(|settings| {
                Ok(Some(Self {
                    config: read(settings)?,
                    options: MqttOptions { drops_refused: settings.text(REFUSED).eq_ignore_ascii_case("drop") },
                    login_required: bridge::login_required(settings, "tidemark.mqtt.login.required")?,
                    ports,
                }))
            }),
        }
    }

    /// The result resolves when the connections have stored their sessions after `stopped`.
    pub async fn start(
        self,
        node: &Node,
        broker: &Config,
        clients: &LocalClients,
        devices: Arc<DeviceService>,
        mut stopped: watch::Receiver<bool>,
    ) -> Result<BoxFuture<'static, ()>, Failure> {
        let mut all = stream::empty().boxed();
        for (port, listener) in self.ports {
            let listener = bound::listen(&port, listener)?;
            let (tls, logins) = if port.kind == PortKind::Mqtt {
                let admission = Arc::new(node.mqtt_admission(&port, clients.environment.random().clone()));
                http_host::admission(
                    admission,
                    (port.security.tls, &port.ways_in),
                    broker,
                    clients.clone(),
                    self.login_required,
                )
            } else {
                (devices::tls(&port), Arc::new(Unverified::default()) as _)
            };
            all = stream::select(all, incoming(listener, tls, logins)).boxed();
        }
        let cluster = devices.cluster().await.map_err(Failure::new)?;
        let all = all.take_until(async move { drop(stopped.wait_for(|stopped| *stopped).await) }).boxed();
        Ok(tasks::spawn(
            TaskKind::Listener,
            tidemark_mqtt::serve_with(cluster, devices, self.config, self.options, all),
        )
        .map(drop)
        .boxed())
    }
}

fn incoming(listener: Listener, tls: Option<Arc<dyn Tls>>, logins: Arc<dyn Logins>) -> Incoming {
    let begin = move |(stream, address)| {
        let (tls, logins) = (tls.clone(), logins.clone());
        let handshake = async move {
            match (tls, stream) {
                (None, stream) => Ok((Box::new(stream) as Box<dyn ByteStream>, logins)),
                (Some(tls), Stream::Tcp(socket)) => {
                    let (accepted, own) = tls.accept_with_logins(socket, address).await?;
                    Ok((accepted.stream, own.unwrap_or(logins)))
                }
                (Some(_), _) => Err(io::ErrorKind::Unsupported.into()),
            }
        };
        (address, handshake.boxed())
    };
    socket::accepted(listener).map(begin).boxed()
}
