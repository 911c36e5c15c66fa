//! `--mosquitto-config`: turns that file into settings and ports, and makes sure that no other port undoes its protection.

use std::{net::SocketAddr, path::Path, sync::Arc};

use tidemark_mqtt::{Class, Finding, ListenerTls, MosquittoConfig, MosquittoListener};
use tidemark_server::{
    config::{Config, OptionalPort, PortKind},
    net::{ListenerSecurity, Requirements, TlsAcceptor},
    os::network::{ClientAuth, TlsContext, TlsSettings, TlsVersion, address_to_bind},
};
use tidemark_server_gateway::ANONYMOUS;

use super::{Settings, bridge};
use crate::failure::Failure;

#[doc(hidden)]
pub const MOSQUITTO_CONFIG: &str = "tidemark.mqtt.mosquitto.config";

/// Reads the file if there is one, and adds the settings that follow from it. Tidemark's own take precedence.
pub(super) fn read(settings: &mut Settings) -> Result<MosquittoConfig, Failure> {
    if settings.get(MOSQUITTO_CONFIG).is_none_or(str::is_empty) {
        return Ok(MosquittoConfig::default());
    }
    let path = settings.interpret(|settings| Ok(settings.text(MOSQUITTO_CONFIG).to_owned()))?;
    let mut file = MosquittoConfig::read(Path::new(&path))
        .map_err(|cause| Failure::new(format!("--mosquitto-config: {cause}")).next("name a file that can be read"))?;
    for (key, value, place) in &file.settings {
        if settings.get(key).is_none() {
            settings.set_from(place.as_ref().unwrap_or(&path), key, &value.to_string());
        } else if let Some(finding) = file.findings.iter_mut().find(|one| Some(&one.place) == place.as_ref()) {
            (finding.class, finding.note) = (Class::Harmless, format!("the setting {key} replaces it"));
        }
    }
    make_way(settings, &file);
    Ok(file)
}

/// Moves the default HTTP port, because many dashboards reach Mosquitto on 8080.
fn make_way(settings: &mut Settings, file: &MosquittoConfig) {
    const KEY: &str = "tidemark.http.listener";
    let free = (8080..u16::MAX).find(|port| file.listeners.iter().all(|one| one.port != Some(*port)));
    if let (None, Some(port @ 8081..)) = (settings.get(KEY), free) {
        tracing::info!(
            "the mosquitto.conf has port 8080, so HTTP and the console get port {port}; --http chooses another"
        );
        settings.set(KEY, &format!("127.0.0.1:{port}"));
    }
}

fn described(Finding { place, key, note, .. }: &Finding) -> String {
    format!("{place}: {key}: {note}")
}

/// Logs the lines that do not have quite Mosquitto's effect.
pub(super) fn report(file: &MosquittoConfig) {
    for finding in file.findings.iter().filter(|one| !one.note.is_empty()) {
        tracing::info!(is_applied = finding.class == Class::Applied, "{}", described(finding));
    }
}

/// Adds the file's TCP listeners to the broker's ports, unless a line prevents the start.
pub(super) fn add_ports(file: &MosquittoConfig, settings: &Settings, config: &mut Config) -> Result<(), Failure> {
    let refused: Vec<_> =
        file.findings.iter().filter(|one| one.class == Class::Refused).take(20).map(described).collect();
    if !refused.is_empty() {
        return Err(
            Failure::new(refused.join("\n  ")).next("change these lines; docs/mosquitto.md explains the differences")
        );
    }
    let (mut ports, mut is_open) = (Vec::new(), file.listeners.is_empty());
    for listener in &file.listeners {
        let Some(port) = port(listener)? else { continue };
        let (policy, needs_certificate) =
            (&listener.policy, listener.tls.as_ref().is_some_and(|tls| tls.truststore.is_some()));
        // An address of one network does not open the messages to the others.
        is_open |= port.address.ip().is_unspecified()
            && policy.admits_everybody()
            && !policy.limits_topics()
            && !needs_certificate;
        ports.push(port);
    }
    if !is_open {
        check_other_ports(settings, config, file.listeners.iter().any(|one| one.policy.limits_topics()))?;
    }
    config.security.optional_ports.extend(ports);
    Ok(())
}

fn port(MosquittoListener { place, host, port, tls, .. }: &MosquittoListener) -> Result<Option<OptionalPort>, Failure> {
    let Some(port) = *port else {
        return if tls.is_none() {
            Ok(None)
        } else {
            Err(Failure::new(format!("{place}: a Unix socket cannot have TLS")))
        };
    };
    let address = address_to_bind(host, port)
        .map_err(|cause| Failure::new(format!("{place}: {host} cannot be resolved: {cause}")))?;
    Ok(Some(OptionalPort {
        kind: PortKind::Mqtt,
        security: ListenerSecurity { tls: tls.clone().map(acceptor).transpose()?, ..ListenerSecurity::default() },
        ways_in: Vec::new(),
        line: Some(place.clone()),
        is_ipv6_only: address.is_ipv6() && address.ip().is_unspecified() && !host.is_empty(),
        address,
    }))
}

fn acceptor(
    ListenerTls { keystore, truststore, revocations, needs_tls13 }: ListenerTls,
) -> Result<TlsAcceptor, Failure> {
    let client_auth = if truststore.is_some() { ClientAuth::Required } else { ClientAuth::None };
    let versions = if needs_tls13 { vec![TlsVersion::Tls13] } else { vec![TlsVersion::Tls12, TlsVersion::Tls13] };
    let context = TlsContext::load(TlsSettings {
        keystore,
        truststore,
        revocations,
        client_auth,
        versions,
        cipher_suites: Vec::new(),
    })
    .map_err(|error| Failure::new(format!("{}: {}: {}", error.key, error.path.unwrap_or_default(), error.problem)))?;
    Ok(TlsAcceptor { context: Arc::new(context), rules: Arc::new("DEFAULT".parse().map_err(Failure::new)?) })
}

/// Every port that other machines can reach needs ACLs. A login is enough if the file asks for no more than that.
fn check_other_ports(settings: &Settings, config: &Config, limits_topics: bool) -> Result<(), Failure> {
    let (security, authorizer) = (&config.security, config.api.authorizer.as_ref());
    let has_acls = authorizer.is_some_and(|own| !own.allow_if_no_acl);
    let is_protected = |needs_login: bool| match needs_login {
        true => has_acls || !limits_topics,
        false => has_acls && authorizer.is_some_and(|own| !own.super_users.contains(ANONYMOUS)),
    };
    let asks = |way: &Requirements| way.needs_certificate || !way.mechanisms.is_empty();
    let gateway = |key, own: &ListenerSecurity, ways: &[Requirements]| {
        let required = settings.interpret(|settings| bridge::login_required(settings, key))?;
        let has_public = ways.iter().any(|way| !way.is_loopback && !way.is_own);
        let by_listeners = ways.iter().all(|way| way.is_own || (way.is_loopback && has_public) || asks(way));
        let needs_certificate = own.tls.as_ref().is_some_and(|tls| tls.context.requires_client_certificate());
        Ok::<_, Failure>(is_protected(needs_certificate || required.unwrap_or(by_listeners)))
    };
    let mut ports = Vec::<(&str, SocketAddr, bool)>::new();
    for listener in &security.listeners {
        ports.push((
            "Kafka",
            listener.address,
            is_protected(asks(&Requirements::of(&listener.security, listener.address.ip()))),
        ));
    }
    if let Some(address) = config.http_listener {
        ports.push(("HTTP", address, gateway("tidemark.http.login.required", &security.http, &security.http_ways_in)?));
    }
    for port in security.optional_ports.iter().filter(|port| !port.kind.is_for_devices()) {
        let (what, key) = if port.kind.has_links() {
            ("AMQP or STOMP", super::amqp::LOGIN_REQUIRED)
        } else {
            ("--mqtt", "tidemark.mqtt.login.required")
        };
        ports.push((what, port.address, gateway(key, &port.security, &port.ways_in)?));
    }
    let has_peer_tls = security.peers.as_ref().is_some_and(|tls| tls.is_required);
    ports.extend(config.cluster.iter().map(|cluster| ("other brokers", cluster.raft_listener, has_peer_tls)));
    let Some((what, address, _)) =
        ports.into_iter().find(|(_, address, is_protected)| !is_protected && !address.ip().is_loopback())
    else {
        return Ok(());
    };
    let cause = format!(
        "the mosquitto.conf protects its messages, but the port for {what} at {address} would open them to other machines"
    );
    Err(Failure::new(cause).next(
        "keep that port on 127.0.0.1, or use the settings of `tidemark cert init`, which have TLS, logins and ACLs; \
         allow.everyone.if.no.acl.found must be false",
    ))
}
