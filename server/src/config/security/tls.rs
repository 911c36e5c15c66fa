//! Reads the `ssl.*` settings of a port. `stores` has those that name its keystore and truststore.

use std::sync::Arc;

use super::{
    scope::{Entry, Scope},
    stores::{has_truststore, keystore, revocations, truststore},
};
use crate::{
    auth::MappingRules,
    config::error::ConfigError,
    net::TlsAcceptor,
    os::network::{ClientAuth, TlsContext, TlsSettings, TlsVersion, cipher_suite_names},
};

const ALL_VERSIONS: [TlsVersion; 2] = [TlsVersion::Tls12, TlsVersion::Tls13];

pub(super) const MAPPING_RULES: &str = "ssl.principal.mapping.rules";

/// Builds the acceptor of a port for clients. With SASL, `ssl.client.auth` counts only with the listener's prefix
/// (KIP-684), and the mapping rules do not apply because the login names the user.
pub(super) fn acceptor(scope: &Scope<'_>, has_sasl: bool) -> Result<TlsAcceptor, ConfigError> {
    let client_auth = if has_sasl { client_auth(&scope.prefixed_only()) } else { client_auth(scope) }?;
    Ok(TlsAcceptor {
        context: context((scope, scope), client_auth, versions(scope)?)?,
        rules: mapping_rules((!has_sasl).then_some(scope))?,
    })
}

/// Builds the acceptor of a broker's HTTP port. `asking` has the listeners that ask for client certificates. Unless the
/// port's own settings say otherwise, it asks too, and leaves the mapping of names to those listeners.
pub(super) fn http_acceptor(scope: &Scope<'_>, asking: &[Scope<'_>]) -> Result<TlsAcceptor, ConfigError> {
    let (own, Some(first)) = (scope.prefixed_only(), asking.first()) else { return acceptor(scope, false) };
    let client_auth = match client_auth(scope)? {
        ClientAuth::None if own.get("ssl.client.auth").is_none() => ClientAuth::Requested,
        configured => configured,
    };
    let is_shared = asking.iter().any(|listener| !has_truststore(&listener.prefixed_only()));
    let trusted = if is_shared || has_truststore(&own) { scope } else { first };
    let maps_itself = has_truststore(&own) || own.get(MAPPING_RULES).is_some();
    Ok(TlsAcceptor {
        context: context((scope, trusted), client_auth, versions(scope)?)?,
        rules: mapping_rules(maps_itself.then_some(scope))?,
    })
}

/// Builds the acceptor of a port for devices, whose CAs are in the registry.
pub(super) fn device_acceptor(scope: &Scope<'_>) -> Result<TlsAcceptor, ConfigError> {
    Ok(TlsAcceptor {
        context: context((scope, scope), ClientAuth::Unverified, versions(scope)?)?,
        rules: mapping_rules(None)?,
    })
}

/// Refuses a setting that an operator would trust to protect a port for devices.
pub(super) fn refuse_client_auth(scope: &Scope<'_>) -> Result<(), ConfigError> {
    let entry = scope.prefixed_only().get("ssl.client.auth");
    entry.map_or(Ok(()), |entry| Err(entry.error("the registry decides how each device logs in; remove the setting")))
}

fn mapping_rules(scope: Option<&Scope<'_>>) -> Result<Arc<MappingRules>, ConfigError> {
    let rules = scope.and_then(|scope| scope.get(MAPPING_RULES));
    let rules = rules.unwrap_or_else(|| Entry { key: MAPPING_RULES.into(), value: "DEFAULT" });
    Ok(Arc::new(rules.value.parse().map_err(|problem: String| rules.error(problem))?))
}

/// Loads the stores. The truststore is the one that `trusted` names.
pub(super) fn context(
    (scope, trusted): (&Scope<'_>, &Scope<'_>),
    client_auth: ClientAuth,
    versions: Vec<TlsVersion>,
) -> Result<Arc<TlsContext>, ConfigError> {
    scope.reject_plugin("ssl.engine.factory.class")?;
    let keystore = keystore(scope)?;
    let truststore =
        matches!(client_auth, ClientAuth::Requested | ClientAuth::Required).then(|| truststore(trusted)).transpose()?;
    let cipher_suites = cipher_suites(scope, &versions)?;
    let revocations =
        (client_auth != ClientAuth::None).then(|| revocations(scope).or_else(|| revocations(trusted))).flatten();
    let settings = TlsSettings { keystore, truststore, revocations, client_auth, versions, cipher_suites };
    // A port that asks for no certificate needs the truststore only to find the end of its own CA, so it starts without.
    let optional =
        (client_auth == ClientAuth::None && has_truststore(scope)).then(|| self::truststore(scope).ok()).flatten();
    let with_issuers =
        optional.and_then(|store| TlsContext::load(TlsSettings { truststore: Some(store), ..settings.clone() }).ok());
    Ok(Arc::new(with_issuers.map_or_else(|| TlsContext::load(settings), Ok)?))
}

fn client_auth(scope: &Scope<'_>) -> Result<ClientAuth, ConfigError> {
    let Some(entry) = scope.get("ssl.client.auth") else { return Ok(ClientAuth::None) };
    match entry.value.to_ascii_lowercase().as_str() {
        "none" => Ok(ClientAuth::None),
        "requested" => Ok(ClientAuth::Requested),
        "required" => Ok(ClientAuth::Required),
        _ => Err(entry.not_allowed("none, requested or required")),
    }
}

fn versions(scope: &Scope<'_>) -> Result<Vec<TlsVersion>, ConfigError> {
    let Some(entry) = scope.get("ssl.enabled.protocols") else { return Ok(ALL_VERSIONS.to_vec()) };
    let version = |name: &str| match name.to_ascii_lowercase().as_str() {
        "tlsv1.2" => Some(TlsVersion::Tls12),
        "tlsv1.3" => Some(TlsVersion::Tls13),
        _ => None,
    };
    let versions: Option<Vec<_>> = entry.items().map(version).collect();
    versions.filter(|versions| !versions.is_empty()).ok_or_else(|| entry.not_allowed("TLSv1.2, TLSv1.3 or both"))
}

fn cipher_suites(scope: &Scope<'_>, versions: &[TlsVersion]) -> Result<Vec<String>, ConfigError> {
    let Some(entry) = scope.get("ssl.cipher.suites") else { return Ok(Vec::new()) };
    let names: Vec<String> = entry.items().map(str::to_ascii_uppercase).collect();
    let (supported, usable) = (cipher_suite_names(&ALL_VERSIONS), cipher_suite_names(versions));
    if names.iter().all(|name| supported.contains(name)) && names.iter().any(|name| usable.contains(name)) {
        return Ok(names);
    }
    Err(entry.not_allowed(&format!("a list out of {}", usable.join(", "))))
}
