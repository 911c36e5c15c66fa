//! Reads the settings of AMQP and STOMP, and runs them.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream};
use tidemark_amqp::{AddressRules, AmqpConfig, AmqpOptions, Dialect, Router};
use tidemark_bridge_http::BridgeConfig;
use tidemark_devices::DeviceService;
use tidemark_mqtt::Rules;
use tidemark_server::{
    config::{ConfigError, OptionalPort, PortKind, connections_max},
    os::network::Listener,
    tasks::{self, TaskKind},
};
use tidemark_server_gateway::{LocalBroker, Port, WebSocketRules};

use super::{
    Settings, bridge,
    gateway_ports::{GatewayPorts, origins},
    mqtt_places::ByRules,
    mqtt_rules,
};
use crate::failure::Failure;

const MAP: &str = "tidemark.amqp.map";
const MESSAGE_BYTES_MAX: &str = "tidemark.amqp.message.bytes.max";
pub(super) const LOGIN_REQUIRED: &str = "tidemark.amqp.login.required";

/// The two protocols before their start. Their ports refuse connections until then.
pub(super) struct EmbeddedAmqp {
    config: AmqpConfig,
    options: AmqpOptions,
    mqtt_rules: Rules,
    login_required: Option<bool>,
    ports: Vec<(OptionalPort, Listener)>,
    origins: Vec<String>,
}

/// Starts the router of unstored messages. A broker without these ports needs it for its neighbours.
pub(super) fn start_router(broker: Arc<dyn LocalBroker>, gateway: &GatewayPorts<'_>) -> Arc<Router> {
    let (router, mut streams) =
        (Router::new(broker, gateway.clients.environment.clone()), gateway.clients.brokers.router_streams());
    let incoming = stream::poll_fn(move |context| streams.poll_recv(context)).map(|stream| Box::new(stream) as _);
    tasks::spawn(
        TaskKind::Gateway,
        futures_util::future::select(gateway.until_stopped(), router.clone().run(incoming.boxed())).map(drop),
    );
    router
}

impl EmbeddedAmqp {
    /// Takes its own ports from the list.
    pub fn resolve(
        settings: &Settings,
        all: &mut Vec<(OptionalPort, Listener)>,
        http: &BridgeConfig,
    ) -> Result<Option<Self>, Failure> {
        let ports: Vec<_> = all.extract_if(.., |(port, _)| port.kind.has_links()).collect();
        if ports.iter().all(|(port, _)| port.kind.is_for_devices())
            && settings.get(MAP).is_some_and(|rules| !rules.is_empty())
        {
            return Err(settings
                .refused(MAP, &"--amqp-map is set, but the broker has no port for AMQP or STOMP")
                .next("add --amqp 127.0.0.1:5672"));
        } else if ports.is_empty() {
            return Ok(None);
        }
        settings.interpret(|settings| {
            let invalid = |cause| ConfigError::Value { key: MAP.to_owned(), why: format!("--amqp-map: {cause}") };
            let config = AmqpConfig {
                rules: AddressRules::parse(settings.text(MAP)).map_err(invalid)?,
                connections_max: connections_max(settings, "tidemark.amqp.connections.max")?,
                message_bytes_max: settings.value(MESSAGE_BYTES_MAX)?,
                silence_max: Duration::from_millis(settings.value("tidemark.amqp.idle.timeout.ms")?),
            };
            let options = AmqpOptions {
                routes_as_artemis: settings.text("tidemark.amqp.routing").trim().eq_ignore_ascii_case("artemis"),
                unused_max: settings
                    .value::<i64>("tidemark.amqp.unused.ms")?
                    .try_into()
                    .ok()
                    .map(Duration::from_millis),
                auto_deleted: bridge::items(settings, "tidemark.amqp.auto.delete").map(str::to_owned).collect(),
                mqtt: None,
            };
            let mqtt_rules = mqtt_rules::parse_rules(settings.text(mqtt_rules::MAP)).map_err(|cause| {
                ConfigError::Value { key: mqtt_rules::MAP.to_owned(), why: format!("--mqtt-map: {cause}") }
            })?;
            Ok(Some(Self {
                config,
                options,
                mqtt_rules,
                login_required: bridge::login_required(settings, LOGIN_REQUIRED)?,
                ports,
                origins: origins(http),
            }))
        })
    }

    /// The result resolves when the connections have given their messages back after the stop.
    pub async fn start(
        self,
        gateway: &GatewayPorts<'_>,
        devices: Arc<DeviceService>,
        router: Arc<Router>,
    ) -> Result<BoxFuture<'static, ()>, Failure> {
        let mut ports = Vec::new();
        for (port, listener) in self.ports {
            ports.push(Port {
                settings: if port.kind == PortKind::Stomp { Dialect::Stomp } else { Dialect::Amqp },
                websocket: WebSocketRules { origins: self.origins.clone(), ..Default::default() },
                incoming: gateway
                    .listen(port, listener, self.login_required)?
                    .take_until(gateway.until_stopped())
                    .boxed(),
            });
        }
        let cluster = devices.cluster().await.map_err(Failure::new)?;
        let places = ByRules::new(gateway.node.local_link(), gateway.config.storage.node_id, self.mqtt_rules);
        let options = AmqpOptions { mqtt: Some(Arc::new(places)), ..self.options };
        let serving = tidemark_amqp::serve_with(cluster, devices, router, (self.config, options), ports);
        Ok(tasks::spawn(TaskKind::Listener, serving).map(drop).boxed())
    }
}
