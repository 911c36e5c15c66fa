//! Reads the settings of MQTT, and runs it.

use std::{net::Ipv4Addr, sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream};
use tidemark_bridge_http::BridgeConfig;
use tidemark_devices::DeviceService;
use tidemark_mqtt::{
    HEADER_BYTES, Incoming, MosquittoConfig, MosquittoListener, MqttConfig, MqttOptions, Rules, SharedHistory,
};
use tidemark_server::{
    api::MqttRequest,
    config::{self, ConfigError, OptionalPort, PortKind, mqtt_connections_max},
    node::Node,
    os::network::Listener,
    tasks::{self, TaskKind},
};
use tidemark_server_gateway::{Actor, Port, Unverified, WebSocketRules};
use tokio::sync::{mpsc, watch};

use super::{
    MOSQUITTO_CONFIG, Machine, Settings, bridge,
    gateway_ports::{GatewayPorts, origins},
};
use crate::{
    failure::Failure,
    mqtt_rules::{MAP, parse_rules},
    socket,
};

const REFUSED: &str = "tidemark.mqtt.refused";
const PAYLOAD_BYTES_MAX: &str = "tidemark.mqtt.payload.bytes.max";
const SITES: &str = "tidemark.mqtt.sites";

/// The MQTT broker before its start. Its ports refuse connections until then.
pub(super) struct EmbeddedMqtt {
    config: MqttConfig,
    options: MqttOptions,
    history: SharedHistory,
    login_required: Option<bool>,
    ports: Vec<(OptionalPort, Listener)>,
    /// The listeners of a `mosquitto.conf`. Those with TCP are also among the ports.
    listeners: Vec<MosquittoListener>,
    origins: Vec<String>,
}

/// Lets a payload of the allowed size pass the limits for packets, batches and retained messages, unless those are set.
pub(super) fn raise_limits(settings: &mut Settings) -> Result<(), Failure> {
    if settings.get(PAYLOAD_BYTES_MAX).is_none() {
        return Ok(());
    }
    let payload: u64 = settings.interpret(|all| all.if_set(PAYLOAD_BYTES_MAX))?.unwrap_or(0);
    for (key, needed) in [
        ("tidemark.mqtt.packet.bytes.max", payload + u64::from(HEADER_BYTES)),
        // A record has the name twice.
        ("message.max.bytes", payload + u64::from(3 * HEADER_BYTES)),
        ("tidemark.mqtt.retained.bytes.max", payload * 16),
    ] {
        let own = settings.interpret(|all| all.bytes(key))? as u64;
        match settings.get(key) {
            None if own < needed => settings.set(key, &needed.to_string()),
            Some(_) if own < payload => tracing::info!("{key} keeps the messages of MQTT below {own} bytes"),
            _ => {}
        }
    }
    Ok(())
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
        sessions_bytes_max: settings.bytes("tidemark.mqtt.sessions.bytes.max")?,
        retained_bytes_max: settings.bytes("tidemark.mqtt.retained.bytes.max")?,
    })
}

impl EmbeddedMqtt {
    pub fn resolve(
        settings: &Settings,
        ports: Vec<(OptionalPort, Listener)>,
        MosquittoConfig { listeners, bridges, .. }: MosquittoConfig,
        http: &BridgeConfig,
        machine: &Machine,
    ) -> Result<Option<Self>, Failure> {
        let has_users = ports.iter().any(|(port, _)| port.kind == PortKind::Mqtt) || !listeners.is_empty();
        for (key, flag) in [(MAP, "--mqtt-map"), (SITES, "--mqtt-sites"), (MOSQUITTO_CONFIG, "--mosquitto-config")] {
            if !has_users
                && settings.get(key).is_some_and(|value| !value.is_empty() && !value.eq_ignore_ascii_case("false"))
            {
                return Err(settings
                    .refused(key, &format!("{flag} is set, but the broker has no port for MQTT"))
                    .next("add --mqtt 127.0.0.1:1883"));
            }
        }
        if ports.is_empty() && !has_users {
            return Ok(None);
        }
        settings.interpret(|settings| {
            let sys_interval = Duration::from_secs(settings.value("tidemark.mqtt.sys.interval.seconds")?);
            let options = MqttOptions {
                drops_refused: settings.text(REFUSED).eq_ignore_ascii_case("drop"),
                rule_changes: None,
                payload_bytes_max: settings.if_set(PAYLOAD_BYTES_MAX)?,
                sys_interval: (!sys_interval.is_zero()).then_some(sys_interval),
                shows_sites: settings.value(SITES)?,
                accepts_from_core: has_users && settings.value("tidemark.mqtt.from.core")?,
                host_name: rustix::system::uname().nodename().to_string_lossy().into_owned(),
                connector: machine.network.connector(),
                bridges,
                qos0_delay: Duration::from_millis(settings.value("tidemark.mqtt.qos0.delay.ms")?),
            };
            let login_required = bridge::login_required(settings, "tidemark.mqtt.login.required")?;
            let (origins, history) = (origins(http), SharedHistory::default());
            Ok(Some(Self { config: read(settings)?, options, history, login_required, ports, listeners, origins }))
        })
    }

    pub fn history(&self) -> SharedHistory {
        self.history.clone()
    }

    /// The result resolves when the connections have stored their sessions after the stop.
    pub async fn start(
        self,
        mut requests: mpsc::UnboundedReceiver<Box<MqttRequest>>,
        gateway: &GatewayPorts<'_>,
        devices: Arc<DeviceService>,
    ) -> Result<BoxFuture<'static, ()>, Failure> {
        let mut all = Vec::new();
        let mut add = |incoming: Incoming, of_file: Option<&MosquittoListener>| {
            let own = of_file.map_or(&[][..], |one| &one.origins);
            let allows_own_host = of_file.is_some_and(|one| one.is_for_browsers) && own.is_empty();
            all.push(Port {
                incoming: incoming.take_until(gateway.until_stopped()).boxed(),
                websocket: WebSocketRules {
                    origins: [&self.origins, own].concat(),
                    allows_own_host,
                    ..Default::default()
                },
                settings: of_file.map(|one| one.policy.clone()),
            });
        };
        for listener in self.listeners.iter().filter(|one| one.port.is_none()) {
            let failure =
                |cause| Failure::new(format!("{}: cannot listen on {}: {cause}", listener.place, listener.host));
            let begin = |stream| {
                (
                    Ipv4Addr::LOCALHOST.into(),
                    async { Ok((Box::new(stream) as _, Arc::new(Unverified::default()) as _)) }.boxed(),
                )
            };
            add(socket::unix(listener.host.as_ref()).await.map_err(failure)?.map(begin).boxed(), Some(listener));
        }
        for (port, listener) in self.ports {
            let of_file = self.listeners.iter().find(|one| port.line.as_ref() == Some(&one.place));
            add(gateway.listen(port, listener, self.login_required)?, of_file);
        }
        let cluster = devices.cluster().await.map_err(Failure::new)?;
        if cluster.broker.is_alone() {
            // Its live messages must pass a disk that hangs.
            tidemark_server::os::blocking::expect_stalls();
        }
        let requests = stream::poll_fn(move |context| requests.poll_recv(context)).map(|own| {
            (Actor { principal: own.principal.as_str().into(), address: own.address }, own.request, own.respond)
        });
        let (rules, following) = follow_rules(gateway.node, gateway.config.storage.node_id, self.config.rules.clone());
        // The broker has fitted the sizes that nobody has set to its disk.
        let fitted = |key, own| {
            gateway
                .node
                .local_state()
                .partitions()
                .value_in_force(key)
                .and_then(|bytes| bytes.parse().ok())
                .unwrap_or(own)
        };
        let config = MqttConfig {
            rules: rules.borrow().clone(),
            sessions_bytes_max: fitted("tidemark.mqtt.sessions.bytes.max", self.config.sessions_bytes_max),
            retained_bytes_max: fitted("tidemark.mqtt.retained.bytes.max", self.config.retained_bytes_max),
            ..self.config
        };
        let serving = tidemark_mqtt::serve_sharing(
            self.history,
            cluster,
            devices,
            config,
            MqttOptions { rule_changes: Some(rules), ..self.options },
            all,
            requests.boxed(),
        );
        Ok(tasks::spawn(TaskKind::Listener, futures_util::future::select(serving, following.boxed()).map(drop))
            .map(drop)
            .boxed())
    }
}
