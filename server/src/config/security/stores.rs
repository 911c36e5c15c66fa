//! Finds the keystore and the truststore of a port among its `ssl.*` settings. `tidemark_tls` reads them.

use tidemark_tls::{Keystore, Password, Store, StoreError};

use super::scope::{Entry, Scope};
use crate::config::error::ConfigError;

/// The last key of each list is librdkafka's. It counts only if Kafka's keys are not set.
const CHAIN_KEYS: [&str; 3] = ["ssl.keystore.location", "ssl.keystore.certificate.chain", "ssl.certificate.location"];
const PRIVATE_KEYS: [&str; 2] = ["ssl.keystore.key", "ssl.key.location"];
const TRUST_KEYS: [&str; 3] = ["ssl.truststore.location", "ssl.truststore.certificates", "ssl.ca.location"];
const TRUST_PASSWORD: &str = "ssl.truststore.password";

/// Returns whether a truststore is configured.
pub(super) fn has_truststore(scope: &Scope<'_>) -> bool {
    first(scope, &TRUST_KEYS).is_some()
}

/// Returns whether a keystore is configured.
pub(super) fn has_keystore(scope: &Scope<'_>) -> bool {
    first(scope, &CHAIN_KEYS).or_else(|| first(scope, &PRIVATE_KEYS)).is_some()
}

pub(super) fn keystore(scope: &Scope<'_>) -> Result<Keystore, ConfigError> {
    let passwords = [password(scope, "ssl.keystore.password")?, password(scope, "ssl.key.password")?];
    check_type(scope, "ssl.keystore.type")?;
    let own = scope.prefixed_only();
    let scope = if has_keystore(&own) { &own } else { scope };
    if let Some(location) = scope.get(CHAIN_KEYS[0])
        && first(scope, &[CHAIN_KEYS[1], PRIVATE_KEYS[0]]).is_some()
    {
        return Err(location.error("the keystore is also given as PEM text; remove one of the two"));
    }
    let [main, key] = [&CHAIN_KEYS[..], &PRIVATE_KEYS]
        .map(|keys| first(scope, keys).map(|entry| store(entry).with_passwords(passwords.clone())));
    match (main, key) {
        (Some(main), None) if main.key().ends_with(CHAIN_KEYS[1]) => {
            Err(scope.missing(PRIVATE_KEYS[0], "a certificate chain needs its key"))
        }
        (Some(main), key) => Ok(Keystore { main, key }),
        (None, Some(key)) => {
            let missing = if key.key().ends_with(PRIVATE_KEYS[0]) { CHAIN_KEYS[1] } else { CHAIN_KEYS[2] };
            Err(scope.missing(missing, "a key needs its certificates"))
        }
        (None, None) => Err(scope.missing(
            CHAIN_KEYS[0],
            "TLS needs a PEM, PKCS12 or JKS file with a private key and its certificate chain, which `tidemark cert init` \
             can create",
        )),
    }
}

pub(super) fn truststore(scope: &Scope<'_>) -> Result<Store, ConfigError> {
    let password = password(scope, TRUST_PASSWORD)?;
    check_type(scope, "ssl.truststore.type")?;
    let own = scope.prefixed_only();
    let scope = if has_truststore(&own) { &own } else { scope };
    if let Some((location, _)) = scope.get(TRUST_KEYS[0]).zip(scope.get(TRUST_KEYS[1])) {
        return Err(location.error("the truststore is also given as PEM text; remove one of the two"));
    }
    let missing = || scope.missing(TRUST_KEYS[0], "name the file of the authority that signs the peers' certificates");
    Ok(store(first(scope, &TRUST_KEYS).ok_or_else(missing)?).with_passwords([password]))
}

pub(super) fn revocations(scope: &Scope<'_>) -> Option<Store> {
    scope.get("ssl.crl.location").map(store)
}

/// Returns the truststore that the options of a login module name.
pub(super) fn truststore_in(options: &[(String, String)]) -> Option<Store> {
    let get = |key: &str| options.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str());
    let entry = TRUST_KEYS.into_iter().find_map(|key| Some(Entry { key: key.to_owned(), value: get(key)? }))?;
    Some(store(entry).with_passwords([Password::new(TRUST_PASSWORD, get(TRUST_PASSWORD))]))
}

fn first<'a>(scope: &Scope<'a>, keys: &[&str]) -> Option<Entry<'a>> {
    keys.iter().find_map(|key| scope.get(key))
}

fn store(Entry { key, value }: Entry<'_>) -> Store {
    if key.ends_with(".location") { Store::file(key, value) } else { Store::text(key, value) }
}

fn password(scope: &Scope<'_>, key: &str) -> Result<Password, ConfigError> {
    match scope.get(key) {
        Some(entry) if scope.is_unfilled(&entry) => Err(entry.error("a placeholder is not filled in")),
        Some(entry) => Ok(Password::new(entry.key, Some(entry.value))),
        // Keys without a prefix never apply to the port for brokers.
        None => Ok(Password::new(scope.widest_key(key), None)),
    }
}

/// The content of a file decides about its format. Other types stand for hardware or for a Java provider.
fn check_type(scope: &Scope<'_>, key: &str) -> Result<(), ConfigError> {
    let is_file = |name: &str| ["PEM", "PKCS12", "JKS", "JCEKS"].iter().any(|known| known.eq_ignore_ascii_case(name));
    scope
        .get(key)
        .filter(|entry| !is_file(entry.value))
        .map_or(Ok(()), |entry| Err(entry.not_allowed("PEM, PKCS12 or JKS")))
}

#[allow(deprecated)]
impl From<crate::os::network::TlsError> for ConfigError {
    fn from(error: crate::os::network::TlsError) -> Self {
        Self::value(&error.key, error.to_string())
    }
}

impl From<StoreError> for ConfigError {
    fn from(error: StoreError) -> Self {
        Self::value(&error.key, error.to_string())
    }
}
