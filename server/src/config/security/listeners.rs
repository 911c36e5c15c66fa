//! Reads `listeners`, `advertised.listeners` and `listener.security.protocol.map`.

use std::net::SocketAddr;

use super::{
    sasl,
    scope::{Scope, list_items},
    tls,
};
use crate::{
    config::{address::host_port, error::ConfigError, settings::Settings},
    metadata::{DEFAULT_LISTENER, ListenerEndpoint},
    net::ListenerSecurity,
};

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
const PROTOCOL_MAP: &str = "listener.security.protocol.map";
const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
/// The settings of the HTTP port and of the port for brokers use these names in their prefix.
const RESERVED_NAMES: [&str; 2] = ["HTTP", "RAFT"];

/// A listener for Kafka clients.
#[derive(Debug, Clone)]
pub struct ListenerConfig {
    /// The name in upper case.
    pub name: String,
    /// The address to bind.
    pub address: SocketAddr,
    /// The host and port that clients connect to. Port 0 stands for the bound port.
    pub advertised: (String, u16),
    /// The TLS and SASL settings.
    pub security: ListenerSecurity,
}

impl ListenerConfig {
    /// Returns the advertised endpoint, given the port that was bound.
    pub fn endpoint(&self, bound_port: u16) -> ListenerEndpoint {
        let (host, port) = self.advertised.clone();
        ListenerEndpoint { name: self.name.clone(), host, port: if port == 0 { bound_port } else { port } }
    }
}

/// Returns the listeners for clients, of which there is at least one.
pub(super) fn resolve(settings: &Settings<'_>, allow_plaintext: bool) -> Result<Vec<ListenerConfig>, ConfigError> {
    let allow_plaintext = settings.value("tidemark.allow.plaintext.listeners")? || allow_plaintext;
    let text = settings.text(LISTENERS);
    let mut listeners: Vec<ListenerConfig> = Vec::new();
    for (name, address) in client_entries(settings, LISTENERS, text, DEFAULT_LISTENER)? {
        let new = listener(settings, name, address, allow_plaintext)?;
        let port = |listener: &ListenerConfig| (listener.address.port(), listener.address.is_ipv4());
        if let Some(other) = listeners.iter().find(|other| port(other) == port(&new) && new.address.port() != 0) {
            let problem = format!("{} and {} have the same port; give each its own", other.name, new.name);
            return Err(invalid(LISTENERS, &problem));
        }
        listeners.push(new);
    }
    let default_name = match &listeners[..] {
        [] => {
            return Err(invalid(
                LISTENERS,
                "there is no listener for clients; add PLAINTEXT://127.0.0.1:9092, for example",
            ));
        }
        [only] => only.name.clone(),
        _ => DEFAULT_LISTENER.to_owned(),
    };
    let advertised = settings.first(&[ADVERTISED]).unwrap_or_default();
    for (name, address) in client_entries(settings, ADVERTISED, advertised, &default_name)? {
        let unknown = || invalid(ADVERTISED, &format!("there is no listener {name}; use a name from `{LISTENERS}`"));
        let listener = listeners.iter_mut().find(|listener| listener.name == name).ok_or_else(unknown)?;
        let (host, port) = host_port(ADVERTISED, address)?;
        listener.advertised = (or_host_name(address, host), port);
    }
    Ok(listeners)
}

/// Returns the address of the controller's entry in `listeners`, which is the default port for other brokers.
pub(in crate::config) fn controller_address(settings: &Settings<'_>) -> Option<String> {
    let mut entries = list_items(settings.first(&[LISTENERS])?).filter_map(|entry| entry.split_once("://"));
    entries.find(|(name, _)| is_controller(settings, name)).map(|(_, address)| address.to_owned())
}

/// Returns the name of the controller's entry in `listeners` if its protocol has TLS or SASL.
pub(in crate::config) fn secured_controller(settings: &Settings<'_>) -> Option<String> {
    let names = list_items(settings.text("controller.listener.names")).chain(["CONTROLLER"]);
    let is_secured = |name: &&str| protocol(settings, name).is_ok_and(|protocol| protocol != DEFAULT_LISTENER);
    names.filter(|name| is_controller(settings, name)).find(is_secured).map(str::to_owned)
}

/// Returns the hosts under which `listeners` and `advertised.listeners` name this broker.
pub(in crate::config) fn own_hosts(settings: &Settings<'_>) -> Vec<String> {
    let entries = [LISTENERS, ADVERTISED].into_iter().flat_map(|key| list_items(settings.text(key)));
    entries.filter_map(|entry| Some(host_port(LISTENERS, entry.rsplit("://").next()?).ok()?.0)).collect()
}

fn is_controller(settings: &Settings<'_>, name: &str) -> bool {
    let configured = list_items(settings.first(&["controller.listener.names"]).unwrap_or_default());
    !name.eq_ignore_ascii_case(DEFAULT_LISTENER)
        && configured.chain(["CONTROLLER"]).any(|known| known.eq_ignore_ascii_case(name))
}

/// Splits a list of `NAME://HOST:PORT` into names and addresses, without the controller's entry.
fn client_entries<'a>(
    settings: &Settings<'_>,
    key: &str,
    text: &'a str,
    default_name: &str,
) -> Result<Vec<(String, &'a str)>, ConfigError> {
    let mut entries: Vec<(String, &str)> = Vec::new();
    for entry in list_items(text) {
        let (name, address) = entry.split_once("://").unwrap_or((default_name, entry));
        let name = name.to_ascii_uppercase();
        if is_controller(settings, &name) {
            continue;
        }
        let is_word =
            !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
        if !is_word || RESERVED_NAMES.contains(&name.as_str()) {
            let rule = "use letters, digits, `_` and `-`, and neither HTTP nor RAFT";
            return Err(invalid(key, &format!("`{name}` is not a valid listener name; {rule}")));
        }
        if entries.iter().any(|(other, _)| *other == name) {
            return Err(invalid(
                key,
                &format!("{name} appears twice; write NAME://HOST:PORT with a different name for each"),
            ));
        }
        entries.push((name, address));
    }
    Ok(entries)
}

fn listener(
    settings: &Settings<'_>,
    name: String,
    text: &str,
    allow_plaintext: bool,
) -> Result<ListenerConfig, ConfigError> {
    let protocol = protocol(settings, &name)?;
    let (has_tls, has_sasl) = (protocol.ends_with("SSL"), protocol.starts_with("SASL"));
    let address = settings.address(LISTENERS, text, has_tls || allow_plaintext)?;
    // Clients compare the advertised host with the certificate, so a TLS listener keeps its host name.
    let host = if has_tls { host_port(LISTENERS, text)?.0 } else { address.ip().to_string() };
    let scope = Scope::new(settings, &name);
    let limit = |key| scope.prefixed_only().get(key).map(|entry| entry.number()).transpose();
    let (connections_per_s, connections_max) = (limit("max.connection.creation.rate")?, limit("max.connections")?);
    let mut security = ListenerSecurity { connections_per_s, connections_max, ..ListenerSecurity::default() };
    if has_tls || has_sasl {
        scope.reject_plugin("principal.builder.class")?;
    }
    if has_tls {
        security.tls = Some(tls::acceptor(&scope, has_sasl)?);
        security.certificate_session_max = scope.session_max()?;
    }
    if has_sasl {
        let mechanisms = sasl::mechanisms(&scope, has_tls || address.ip().is_loopback())?;
        security.logins = sasl::logins(&scope, &mechanisms)?;
        for mechanism in mechanisms {
            security.mechanisms.push((mechanism, scope.for_mechanism(mechanism.name()).session_max()?));
        }
    }
    Ok(ListenerConfig { name, address, advertised: (or_host_name(text, host), 0), security })
}

/// As in Kafka, an address without a host is advertised under the machine's name.
fn or_host_name(address: &str, host: String) -> String {
    match address.trim().rsplit_once(':') {
        Some(("", _)) => rustix::system::uname().nodename().to_string_lossy().into_owned(),
        _ => host,
    }
}

/// Returns a listener's security protocol. A listener that is named after a protocol needs no entry in the map.
fn protocol(settings: &Settings<'_>, name: &str) -> Result<&'static str, ConfigError> {
    let mut map =
        list_items(settings.first(&[PROTOCOL_MAP]).unwrap_or_default()).filter_map(|item| item.split_once(':'));
    let mapped = map.find(|(listener, _)| listener.trim().eq_ignore_ascii_case(name));
    let protocol = mapped.map_or(name, |(_, protocol)| protocol.trim());
    PROTOCOLS.into_iter().find(|known| known.eq_ignore_ascii_case(protocol)).ok_or_else(|| {
        let advice = format!("write {name}:PROTOCOL in {PROTOCOL_MAP}, with one of {}", PROTOCOLS.join(", "));
        let key = if mapped.is_some() { PROTOCOL_MAP } else { LISTENERS };
        invalid(key, &format!("the listener {name} has no known security protocol; {advice}"))
    })
}

pub(super) fn invalid(key: &str, problem: &str) -> ConfigError {
    ConfigError::value(key, format!("{key}: {problem}"))
}
