//! Finds the settings that have no effect, and decides for each whether ignoring it is harmless or unsafe.

use std::net::{IpAddr, ToSocketAddrs};

use tidemark_properties::is_name;
use tidemark_wire::broker::{BrokerProblem, CORDONED, kind};

use super::{
    PortKind,
    address::{host_port, plain_host_port},
    config::Config,
    error::ConfigError,
    security::{controller_address, own_hosts, secured_controller},
    settings::Settings,
};
use crate::metadata::broker_config::{BrokerSetting, Effect, broker_setting, split_listener_prefix};

/// The settings of a broker's file and flags that have no effect.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unapplied {
    /// The keys that are harmless to ignore.
    pub harmless: Vec<String>,
    /// The keys that Tidemark applies, but not together with the other settings. An example is a keystore without a
    /// TLS listener.
    pub unused: Vec<String>,
    /// An error for each setting that is unsafe to ignore. Only a data directory of release 0.1.0 starts with them.
    pub unsafe_to_ignore: Vec<ConfigError>,
}

impl Unapplied {
    /// Sorts the keys after `config` was read from them. Also returns the unknown keys. `unfilled` has the errors of
    /// the placeholders.
    pub(super) fn find(settings: &Settings<'_>, config: &Config, unfilled: &[ConfigError]) -> (Vec<String>, Self) {
        let (mut unknown, mut found) = (Vec::new(), Self::default());
        for (key, value) in settings.properties.iter().filter(|(key, _)| !key.starts_with("config.providers")) {
            let Some(setting) = broker_setting(key).filter(|_| names_own_listener(key, settings, config)) else {
                match wrong_case(key, settings) {
                    Some(error) => found.unsafe_to_ignore.push(error),
                    None => unknown.push(key.clone()),
                }
                continue;
            };
            match setting.effect {
                Effect::Applied if key == CORDONED && !value.trim().is_empty() => {
                    let why = format!(
                        "{key} is not applied from a file. Remove the setting, and use `tidemark cluster drain`."
                    );
                    found.unsafe_to_ignore.push(ConfigError::value(key, why));
                }
                Effect::Applied if settings.was_read(key) || is_read_later(setting, settings, config) => {
                    found.unsafe_to_ignore.extend(unfilled.iter().find(|error| error.key() == key).cloned());
                }
                Effect::Applied => found.unused.push(key.clone()),
                Effect::Unsafe { advice, .. } if is_unsafe(setting, value, settings, config) => {
                    found.unsafe_to_ignore.push(ConfigError::value(key, format!("{key} is not applied. {advice}")));
                }
                Effect::Harmless | Effect::Unsafe { .. } => found.harmless.push(key.clone()),
            }
        }
        if let Some(name) = secured_controller(settings).filter(|_| has_open_peer_port(config)) {
            let why = format!(
                "The TLS and SASL settings of the listener {name} are not applied, so its port admits everybody. Only \
                 tidemark.raft.tls secures it: create certificates for the brokers with `tidemark cert init`, or write \
                 {name}:PLAINTEXT in listener.security.protocol.map."
            );
            found.unsafe_to_ignore.push(ConfigError::value("listener.security.protocol.map", why));
        }
        (unknown, found)
    }

    /// Returns what `cluster status` shows about the settings.
    pub(super) fn problems(&self, config: &Config) -> Vec<BrokerProblem> {
        let problem = |kind: &str, message: String| BrokerProblem { kind: kind.to_owned(), message };
        let mut problems: Vec<_> =
            self.unsafe_to_ignore.iter().map(|error| problem(kind::UNSAFE_SETTING, error.to_string())).collect();
        if !config.unknown.is_empty() {
            let mut names: Vec<&str> = config.unknown.iter().map(String::as_str).filter(|key| is_name(key)).collect();
            names.extend((names.len() < config.unknown.len()).then_some("lines that hold no setting"));
            let message = format!("these settings are unknown and have no effect: {}", names.join(", "));
            problems.push(problem(kind::IGNORED_SETTING, message));
        }
        if let Some(cluster) = config.cluster.as_ref().filter(|_| guards_clients(config) && !requires_peer_tls(config))
        {
            let message = format!(
                "the port for brokers ({}) needs no credentials, so whoever reaches it can join the cluster and read \
                 all records; set tidemark.raft.tls=required",
                cluster.raft_listener
            );
            problems.extend((!cluster.voters.is_empty()).then(|| problem(kind::OPEN_PORT, message)));
        }
        problems
    }
}

/// Returns false if the key has the prefix of a listener that this broker lacks, which is probably a typing error.
fn names_own_listener(key: &str, settings: &Settings<'_>, config: &Config) -> bool {
    let clients = config.security.listeners.iter().map(|listener| listener.name.as_str());
    let controllers = settings.text("controller.listener.names").split(',').map(str::trim);
    let optional = PortKind::OPTIONAL.map(PortKind::name);
    let mut names = clients.chain(controllers).chain(optional).chain([PortKind::Http.name(), "raft", "controller"]);
    split_listener_prefix(key).0.is_none_or(|name| names.any(|own| own.to_lowercase() == name))
}

/// Returns an error if the key would be applied if it were in lower case.
fn wrong_case(key: &str, settings: &Settings<'_>) -> Option<ConfigError> {
    let lower = key.to_lowercase();
    let is_meant = lower != key && !settings.properties.contains_key(&lower);
    broker_setting(&lower).filter(|setting| is_meant && setting.effect != Effect::Harmless).map(|_| {
        ConfigError::value(key, format!("{key} is not applied, because keys are in lower case. Write {lower}."))
    })
}

/// Returns whether a module takes the value from the settings while it runs, or the program does so for the bridge.
fn is_read_later(setting: &BrokerSetting, settings: &Settings<'_>, config: &Config) -> bool {
    let has = |kind| config.security.optional_ports.iter().any(|port| port.kind == kind);
    let has_mqtt =
        has(PortKind::Mqtt) || has(PortKind::DeviceMqtt) || !settings.text("tidemark.mqtt.mosquitto.config").is_empty();
    let has_links = config.security.optional_ports.iter().any(|port| port.kind.has_links());
    setting.topic_key.is_some()
        || (has_links
            && (setting.name.starts_with("tidemark.amqp.") || setting.name == "tidemark.http.allowed.origins"))
        || setting.name == CORDONED
        || setting.name == crate::metadata::Repair::AFTER_MS
        || setting.name.ends_with(".throttled.rate")
        || (setting.name.starts_with("tidemark.http.") && (config.http_listener.is_some() || has(PortKind::DeviceHttp)))
        || (has_mqtt && (setting.name.starts_with("tidemark.mqtt.") || setting.name == "tidemark.http.allowed.origins"))
        || setting.name.starts_with("tidemark.devices.")
}

fn is_unsafe(setting: &BrokerSetting, value: &str, settings: &Settings<'_>, config: &Config) -> bool {
    let is_alone = config.storage.standalone;
    let mut items = value.split(',').map(str::trim).filter(|item| !item.is_empty());
    match setting.name {
        "remote.log.storage.system.enable" => value.trim().eq_ignore_ascii_case("true") && config.remote.is_none(),
        "process.roles" => !value.trim().is_empty() && !items.any(|role| role == "broker"),
        "controller.quorum.bootstrap.servers" => is_alone && items.any(|address| !is_own_controller(address, settings)),
        "zookeeper.connect" => {
            let is_local = |address: &str| plain_host_port("", address.split('/').next().unwrap_or_default());
            is_alone && items.any(|address| !is_local(address).is_ok_and(|(host, _)| is_loopback(&host)))
        }
        "inter.broker.listener.name" | "security.inter.broker.protocol" => {
            let mut listeners = config.security.listeners.iter();
            let named = listeners.find(|listener| listener.name.eq_ignore_ascii_case(value.trim()));
            let is_secured =
                named.map_or(value.contains("SSL") || value.contains("SASL"), |own| !own.security.is_plaintext());
            is_secured && has_open_peer_port(config)
        }
        // These classes judge logins and certificates, of which an open broker has none.
        _ if setting.is_per_listener
            && !guards_clients(config)
            && config.security.gateways().all(|(_, port)| port.tls.is_none()) =>
        {
            false
        }
        _ => setting.unsafe_with(value).is_some(),
    }
}

pub(super) fn guards_clients(config: &Config) -> bool {
    config.api.authorizer.is_some() || config.security.listeners.iter().any(|own| !own.security.is_plaintext())
}

fn has_open_peer_port(config: &Config) -> bool {
    !config.storage.standalone && config.security.peers.is_none()
}

fn requires_peer_tls(config: &Config) -> bool {
    config.security.peers.as_ref().is_some_and(|tls| tls.is_required)
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

/// Returns whether an address is that of this broker's own controller listener, as in Kafka's file for one node.
fn is_own_controller(address: &str, settings: &Settings<'_>) -> bool {
    let own = controller_address(settings).and_then(|own| host_port("", &own).ok());
    let Some(((own_host, own_port), (host, port))) = own.zip(host_port("", address).ok()) else { return false };
    let addresses = |host: &str| (host, port).to_socket_addrs().map(Vec::from_iter).unwrap_or_default();
    let listens_everywhere = own_host.parse().is_ok_and(|own: IpAddr| own.is_unspecified());
    port == own_port
        && (own_hosts(settings).contains(&host)
            || (listens_everywhere && is_loopback(&host))
            || addresses(&own_host).iter().any(|own| addresses(&host).contains(own)))
}

#[cfg(test)]
mod tests;
