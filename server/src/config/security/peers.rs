//! Reads `tidemark.raft.tls` and `listener.name.raft.ssl.*`, which secure the connections between brokers.

use super::{scope::Scope, stores, tls};
use crate::{
    auth::Certificate,
    config::{error::ConfigError, settings::Settings},
    os::network::{ClientAuth, TlsVersion},
    transport::{PeerName, PeerTls},
};

const MODE: &str = "tidemark.raft.tls";

/// Returns `None` if brokers connect to each other without TLS.
pub(super) fn resolve(settings: &Settings<'_>, node_id: i32) -> Result<Option<PeerTls>, ConfigError> {
    // Keys without the prefix never apply: with the clients' truststore, any client could connect as a broker.
    let scope = Scope::new(settings, "raft").prefixed_only();
    let mode = settings.first(&[MODE]).unwrap_or(if stores::has_keystore(&scope) { "required" } else { "off" });
    let is_required = match mode.trim().to_ascii_lowercase().as_str() {
        "off" => return Ok(None),
        "accept" => false,
        "required" => true,
        _ => return Err(ConfigError::not_allowed(MODE, mode, "off, accept or required")),
    };
    let context = tls::context((&scope, &scope), ClientAuth::Required, vec![TlsVersion::Tls13])?;
    let names = Certificate::parse(&context.certificate()).map(|certificate| certificate.dns_names).unwrap_or_default();
    let problem = match names.iter().find_map(|name| PeerName::parse_own(name, node_id)) {
        Some(name) if name.broker_id == node_id => return Ok(Some(PeerTls { context, name, is_required })),
        Some(name) => format!("the certificate is for broker {}, but node.id is {node_id}", name.broker_id),
        None => format!("the certificate has no DNS name of the form node-{node_id}.CLUSTER.tidemark.internal"),
    };
    Err(stores::keystore(&scope)?
        .main
        .error(format!("{problem}; use this broker's peer.pem from `tidemark cert`"))
        .into())
}
