//! Collects the settings of all ports.

use std::{collections::BTreeMap, net::SocketAddr};

use super::{
    http::{self, OptionalPort, PortKind},
    listeners::{self, ListenerConfig, invalid},
    peers,
    scope::Scope,
    stores, tls,
};
use crate::{
    config::{error::ConfigError, settings::Settings},
    metadata::DEFAULT_LISTENER,
    net::{ListenerSecurity, Requirements},
    transport::PeerTls,
};

/// The listeners of a broker and the protection of each port.
#[derive(Debug, Clone)]
pub struct SecurityConfig {
    /// The listeners for Kafka clients. A broker has at least one.
    pub listeners: Vec<ListenerConfig>,
    /// The TLS and login settings of the HTTP port.
    pub http: ListenerSecurity,
    /// The ways in which an HTTP caller can be admitted.
    pub http_ways_in: Vec<Requirements>,
    /// The ports for MQTT and for devices.
    pub optional_ports: Vec<OptionalPort>,
    /// The TLS settings between brokers.
    pub peers: Option<PeerTls>,
}

impl SecurityConfig {
    /// Reads the settings and the files that they name. Also returns the address of the HTTP port.
    pub(in crate::config) fn resolve(
        settings: &Settings<'_>,
        node_id: i32,
        allow_plaintext: bool,
    ) -> Result<(Self, Option<SocketAddr>), ConfigError> {
        let listeners = listeners::resolve(settings, allow_plaintext)?;
        let (http_address, http) = http::resolve(settings, &listeners, allow_plaintext)?.unzip();
        let http = http.unwrap_or_default();
        let http_ways_in = http::ways_in(settings, PortKind::Http, &listeners, &http)?;
        let optional_ports = http::optional_ports(settings, &listeners, allow_plaintext)?;
        let config = Self { listeners, http, http_ways_in, optional_ports, peers: peers::resolve(settings, node_id)? };
        if !config.has_only_default_listener() {
            config.check_inter_broker_settings(settings)?;
        }
        Ok((config, http_address))
    }

    /// Reads only the `ssl.*` and `listener.name.http.ssl.*` settings, for an HTTP bridge that runs without a broker.
    /// The result has no Kafka listener, and it has TLS if a keystore is configured.
    ///
    /// # Errors
    /// A setting is invalid, or a store cannot be loaded.
    pub fn for_bridge(properties: &BTreeMap<String, String>) -> Result<Self, ConfigError> {
        Self::of_bridge(&Settings::check(properties)?)
    }

    /// Like [`Self::for_bridge`], for settings that are checked already.
    ///
    /// # Errors
    /// A setting is invalid, or a store cannot be loaded.
    pub fn of_bridge(settings: &Settings<'_>) -> Result<Self, ConfigError> {
        let scope = Scope::new(settings, "http");
        let tls = stores::has_keystore(&scope).then(|| tls::acceptor(&scope, false)).transpose()?;
        Ok(Self {
            listeners: Vec::new(),
            http_ways_in: Vec::new(),
            optional_ports: Vec::new(),
            http: ListenerSecurity { tls, ..ListenerSecurity::default() },
            peers: None,
        })
    }

    /// Returns the HTTP port and the optional ones.
    pub fn gateways(&self) -> impl Iterator<Item = (PortKind, &ListenerSecurity)> {
        [(PortKind::Http, &self.http)]
            .into_iter()
            .chain(self.optional_ports.iter().map(|port| (port.kind, &port.security)))
    }

    /// Returns whether the only listener is named PLAINTEXT and has neither TLS nor SASL.
    pub fn has_only_default_listener(&self) -> bool {
        matches!(&self.listeners[..], [only] if only.name == DEFAULT_LISTENER && only.security.is_plaintext())
    }

    /// Returns the value of `tidemark.raft.tls` that is in effect.
    pub(in crate::config) fn peer_tls_mode(&self) -> &'static str {
        self.peers.as_ref().map_or("off", |tls| if tls.is_required { "required" } else { "accept" })
    }

    /// Checks Kafka's settings for replication as Kafka does. `unapplied` reports that they have no effect.
    fn check_inter_broker_settings(&self, settings: &Settings<'_>) -> Result<(), ConfigError> {
        const KEYS: [&str; 2] = ["inter.broker.listener.name", "security.inter.broker.protocol"];
        let (key, name) = match KEYS.map(|key| settings.first(&[key]).map(|name| (key, name.trim()))) {
            [None, None] => return Ok(()),
            [Some(entry), None] | [None, Some(entry)] => entry,
            [Some(_), Some(_)] => {
                return Err(invalid(KEYS[0], &format!("{} is set, too; remove one of them", KEYS[1])));
            }
        };
        if !self.listeners.iter().any(|listener| listener.name.eq_ignore_ascii_case(name)) {
            return Err(invalid(key, &format!("there is no listener {name}; remove the setting")));
        }
        Ok(())
    }
}
