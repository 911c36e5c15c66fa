//! Reads the address of the HTTP port and its `listener.name.http.*` settings. The optional ports follow the same rules.

use std::net::SocketAddr;

use super::{listeners::ListenerConfig, sasl, scope::Scope, stores, tls};
use crate::{
    auth::sasl::Mechanism,
    config::{error::ConfigError, settings::Settings},
    net::{ListenerSecurity, LoginConfig, Requirements},
};

const KEY: &str = "tidemark.http.listener";

/// The kinds of ports for clients that do not speak Kafka's protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortKind {
    /// The HTTP bridge.
    Http,
    /// MQTT for the broker's users.
    Mqtt,
    /// MQTT for registered devices.
    DeviceMqtt,
    /// HTTP for registered devices.
    DeviceHttp,
    /// AMQP 1.0 for the broker's users.
    Amqp,
    /// STOMP for the broker's users.
    Stomp,
    /// AMQP 1.0 for registered devices.
    DeviceAmqp,
}

impl PortKind {
    /// The ports that are closed by default.
    pub(crate) const OPTIONAL: [Self; 6] =
        [Self::Mqtt, Self::DeviceMqtt, Self::DeviceHttp, Self::Amqp, Self::Stomp, Self::DeviceAmqp];

    /// Whether the registry of devices decides who is admitted.
    pub fn is_for_devices(self) -> bool {
        matches!(self, Self::DeviceMqtt | Self::DeviceHttp | Self::DeviceAmqp)
    }

    /// Whether the port has the links of AMQP, which STOMP shares.
    pub fn has_links(self) -> bool {
        matches!(self, Self::Amqp | Self::Stomp | Self::DeviceAmqp)
    }

    /// Returns the name in `listener.name.NAME.*`.
    pub fn name(self) -> &'static str {
        self.words().0
    }

    /// Returns the name, the setting with the address, and the scheme without TLS.
    fn words(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Http => ("http", KEY, "http"),
            Self::Mqtt => ("mqtt", "tidemark.mqtt.listeners", "mqtt"),
            Self::DeviceMqtt => ("device-mqtt", "tidemark.devices.mqtt.listeners", "mqtt"),
            Self::DeviceHttp => ("device-http", "tidemark.devices.http.listeners", "http"),
            Self::Amqp => ("amqp", "tidemark.amqp.listeners", "amqp"),
            Self::Stomp => ("stomp", "tidemark.stomp.listeners", "stomp"),
            Self::DeviceAmqp => ("device-amqp", "tidemark.devices.amqp.listeners", "amqp"),
        }
    }
}

/// A port that is closed by default.
#[derive(Debug, Clone)]
pub struct OptionalPort {
    /// What it serves.
    pub kind: PortKind,
    /// The address to bind.
    pub address: SocketAddr,
    /// The TLS and login settings.
    pub security: ListenerSecurity,
    /// The ways in which a caller can be admitted.
    pub ways_in: Vec<Requirements>,
    /// The line of another program's file that has opened it, and that also decides who is admitted.
    pub line: Option<String>,
    /// Whether the address `::` excludes IPv4.
    pub is_ipv6_only: bool,
}

pub(super) fn optional_ports(
    settings: &Settings<'_>,
    listeners: &[ListenerConfig],
    allow_plaintext: bool,
) -> Result<Vec<OptionalPort>, ConfigError> {
    let mut ports = Vec::new();
    for kind in PortKind::OPTIONAL {
        for text in settings.list(kind.words().1) {
            let (address, security) = port(settings, kind, text, listeners, allow_plaintext)?;
            let ways_in =
                if kind.is_for_devices() { Vec::new() } else { ways_in(settings, kind, listeners, &security)? };
            ports.push(OptionalPort { ways_in, kind, address, security, line: None, is_ipv6_only: false });
        }
    }
    Ok(ports)
}

/// Returns the address and the security settings, or `None` if HTTP is turned off.
pub(super) fn resolve(
    settings: &Settings<'_>,
    listeners: &[ListenerConfig],
    allow_plaintext: bool,
) -> Result<Option<(SocketAddr, ListenerSecurity)>, ConfigError> {
    let text = settings.text(KEY);
    (text != "none").then(|| port(settings, PortKind::Http, text, listeners, allow_plaintext)).transpose()
}

/// An address without a scheme uses TLS if the port has its own keystore, or if a Kafka listener uses TLS and there is
/// a keystore without a prefix.
fn port(
    settings: &Settings<'_>,
    kind: PortKind,
    text: &str,
    listeners: &[ListenerConfig],
    allow_plaintext: bool,
) -> Result<(SocketAddr, ListenerSecurity), ConfigError> {
    let (name, key, plain) = kind.words();
    let scope = Scope::new(settings, name);
    let inherits_tls = listeners.iter().any(|listener| listener.security.tls.is_some()) && stores::has_keystore(&scope);
    let (has_tls, address) = match text.split_once("://") {
        Some((scheme, address)) if scheme.eq_ignore_ascii_case(&format!("{plain}s")) => (true, address),
        Some((scheme, address)) if scheme.eq_ignore_ascii_case(plain) => (false, address),
        Some(_) if kind != PortKind::Http => {
            return Err(ConfigError::not_allowed(
                key,
                text,
                &format!("HOST:PORT, which may follow {plain}:// or {plain}s://"),
            ));
        }
        _ => (inherits_tls || stores::has_keystore(&scope.prefixed_only()), text),
    };
    let address = settings.address(key, address.trim_end_matches('/'), has_tls || allow_plaintext)?;
    if kind.is_for_devices() {
        tls::refuse_client_auth(&scope)?;
        return Ok((
            address,
            ListenerSecurity {
                tls: has_tls.then(|| tls::device_acceptor(&scope)).transpose()?,
                ..ListenerSecurity::default()
            },
        ));
    }
    let asking = listeners.iter().filter(|listener| requirements(listener).tls.is_some());
    let asking: Vec<_> = asking.map(|listener| Scope::new(settings, &listener.name)).collect();
    let tls = has_tls.then(|| tls::http_acceptor(&scope, &asking)).transpose()?;
    Ok((address, ListenerSecurity { tls, logins: logins(&scope, listeners)?, ..ListenerSecurity::default() }))
}

fn requirements(listener: &ListenerConfig) -> Requirements {
    Requirements::of(&listener.security, listener.address.ip())
}

/// Returns the ways in which an HTTP caller can be admitted: one for each listener, and one for the port's own settings.
pub(super) fn ways_in(
    settings: &Settings<'_>,
    kind: PortKind,
    listeners: &[ListenerConfig],
    http: &ListenerSecurity,
) -> Result<Vec<Requirements>, ConfigError> {
    let scope = Scope::new(settings, kind.name()).prefixed_only();
    let mut ways: Vec<_> = listeners.iter().map(requirements).collect();
    let mut own = Requirements { is_own: true, ..Requirements::default() };
    if scope.get("sasl.enabled.mechanisms").is_some() {
        own.mechanisms = sasl::mechanisms(&scope, true)?;
    }
    // The port's own accounts and its own identity provider replace those of the listeners.
    let replaced = own_mechanisms(&scope);
    if replaced.contains(&Mechanism::Plain) || own.mechanisms.contains(&Mechanism::Plain) {
        own.accounts.clone_from(&http.logins.accounts);
        ways.iter_mut().for_each(|way| way.accounts.clear());
    }
    if replaced.contains(&Mechanism::OAuthBearer) || own.mechanisms.contains(&Mechanism::OAuthBearer) {
        own.tokens.clone_from(&http.logins.tokens);
        ways.iter_mut().for_each(|way| way.tokens = None);
    }
    if let Some(acceptor) = http.tls.as_ref().filter(|tls| tls.context.asks_for_client_certificate()) {
        let is_meant = scope.get("ssl.client.auth").is_some() || listeners.iter().all(|own| own.security.tls.is_none());
        if stores::has_truststore(&scope) || (is_meant && ways.iter().all(|way| way.tls.is_none())) {
            own.tls = Some(acceptor.clone());
        }
        if scope.get(tls::MAPPING_RULES).is_some() {
            ways.iter_mut().filter_map(|way| way.tls.as_mut()).for_each(|tls| tls.rules = acceptor.rules.clone());
        }
    }
    ways.insert(0, own);
    Ok(ways)
}

/// Returns the mechanisms for which the port has its own accounts or its own identity provider.
fn own_mechanisms(scope: &Scope<'_>) -> Vec<Mechanism> {
    let own = [(Mechanism::Plain, sasl::JAAS), (Mechanism::OAuthBearer, sasl::JWKS_URL)].into_iter();
    let own = own.filter(|(mechanism, key)| scope.prefixed_only().for_mechanism(mechanism.name()).get(key).is_some());
    own.map(|(mechanism, _)| mechanism).collect()
}

/// Unless the port has its own settings, it takes the accounts and the identity provider of the Kafka listeners.
fn logins(scope: &Scope<'_>, listeners: &[ListenerConfig]) -> Result<LoginConfig, ConfigError> {
    let own = own_mechanisms(scope);
    let mut config = sasl::logins(scope, &own)?;
    let mut inherited = listeners.iter().map(|listener| &listener.security.logins);
    if !own.contains(&Mechanism::Plain) {
        // If several listeners have an account with the same name, the first listener's counts.
        config.accounts = inherited.clone().rev().flat_map(|logins| logins.accounts.clone()).collect();
    }
    config.tokens = config.tokens.or_else(|| inherited.find_map(|logins| logins.tokens.clone()));
    Ok(config)
}
