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
use crate::{
    failure::Failure,
    mqtt_rules::{MAP, parse_rules},
    socket,
};

const REFUSED: &str = "tidemark.mqtt.refused";

/// The MQTT broker before its start. Its ports refuse connections until then.
pub(super) struct EmbeddedMqtt {
    config: MqttConfig,
    options: MqttOptions,
    login_required: Option<bool>,
    ports: Vec<(OptionalPort, Listener)>,
}

/// Returns the current rules, and the work that keeps them so. A value in the metadata replaces that of the start.
fn follow_rules(node: &Node, id: i32, own: Rules) -> (watch::Receiver<Rules>, impl Future<Output = ()> + use<>) {
    let (broker, mut changes) = (node.local_link(), node.local_link().changes());
    let stored = move || broker.image().broker_config(id, MAP).map(str::to_owned);
    let rules = move |text: Option<&str>| text.and_then(|text| parse_rules(text).ok()).unwrap_or_else(|| own.clone());
    let mut known = stored();
    let (sender, receiver) = watch::channel(rules(known.as_deref()));
    (receiver, async move {
        while changes.changed().await.is_ok() {
            if std::mem::replace(&mut known, stored()) != known {
                sender.send_replace(rules(known.as_deref()));
            }
        }
        std::future::pending().await
    })
}

fn read(settings: &config::Settings<'_>) -> Result<MqttConfig, ConfigError> {
    let short = |key| settings.value(key).map(|value: u32| value as u16);
    Ok(MqttConfig {
        rules: parse_rules(settings.text(MAP))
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
                    options: MqttOptions {
                        drops_refused: settings.text(REFUSED).eq_ignore_ascii_case("drop"),
                        ..Default::default()
                    },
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
        let (rules, following) = follow_rules(node, broker.storage.node_id, self.config.rules.clone());
        let config = MqttConfig { rules: rules.borrow().clone(), ..self.config };
        let serving = tidemark_mqtt::serve_with(
            cluster,
            devices,
            config,
            MqttOptions { rule_changes: Some(rules), ..self.options },
            all,
        );
        Ok(tasks::spawn(TaskKind::Listener, futures_util::future::select(serving, following.boxed()).map(drop))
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
