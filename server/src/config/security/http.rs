//! Reads the address of the HTTP port and its `listener.name.http.*` settings.

use std::net::SocketAddr;

use super::{listeners::ListenerConfig, sasl, scope::Scope, tls};
use crate::{
    auth::sasl::Mechanism,
    config::{error::ConfigError, settings::Settings},
    net::{ListenerSecurity, LoginConfig},
};

const KEY: &str = "tidemark.http.listener";

/// Returns the address and the security settings, or `None` if HTTP is turned off.
///
/// An address without a scheme uses TLS if the port has its own keystore, or if a Kafka listener uses TLS and there is
/// a keystore without a prefix.
pub(super) fn resolve(
    settings: &Settings<'_>,
    listeners: &[ListenerConfig],
    allow_plaintext: bool,
) -> Result<Option<(SocketAddr, ListenerSecurity)>, ConfigError> {
    let text = settings.first(&[KEY]).unwrap_or("127.0.0.1:8080").trim();
    if text == "none" {
        return Ok(None);
    }
    let scope = Scope::new(settings, "http");
    let inherits_tls = listeners.iter().any(|listener| listener.security.tls.is_some()) && tls::has_keystore(&scope);
    let (has_tls, address) = match text.split_once("://") {
        Some((scheme, address)) if scheme.eq_ignore_ascii_case("https") => (true, address),
        Some((scheme, address)) if scheme.eq_ignore_ascii_case("http") => (false, address),
        _ => (inherits_tls || tls::has_keystore(&scope.prefixed_only()), text),
    };
    let address = settings.address(KEY, address.trim_end_matches('/'), has_tls || allow_plaintext)?;
    let tls = has_tls.then(|| tls::acceptor(&scope, false)).transpose()?;
    Ok(Some((address, ListenerSecurity { tls, logins: logins(&scope, listeners)?, ..ListenerSecurity::default() })))
}

/// Unless the port has its own settings, it takes the accounts and the identity provider of the Kafka listeners.
fn logins(scope: &Scope<'_>, listeners: &[ListenerConfig]) -> Result<LoginConfig, ConfigError> {
    let own = [(Mechanism::Plain, sasl::JAAS), (Mechanism::OAuthBearer, sasl::JWKS_URL)].into_iter();
    let own = own.filter(|(mechanism, key)| scope.prefixed_only().for_mechanism(mechanism.name()).get(key).is_some());
    let own: Vec<Mechanism> = own.map(|(mechanism, _)| mechanism).collect();
    let mut config = sasl::logins(scope, &own)?;
    let mut inherited = listeners.iter().map(|listener| &listener.security.logins);
    if !own.contains(&Mechanism::Plain) {
        // If several listeners have an account with the same name, the first listener's counts.
        config.accounts = inherited.clone().rev().flat_map(|logins| logins.accounts.clone()).collect();
    }
    config.tokens = config.tokens.or_else(|| inherited.find_map(|logins| logins.tokens.clone()));
    Ok(config)
}
