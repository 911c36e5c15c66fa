//! Finds the client's keystore and truststore among its settings, under the keys of Java or of librdkafka.
//! `tidemark_tls` reads them.

use tidemark_properties::has_pem;
use tidemark_tls::{Keystore, Password, Store, StoreError};

use super::{Properties, SettingError};

pub(super) const TRUST_KEYS: [&str; 4] =
    ["ssl.truststore.location", "ssl.truststore.certificates", "ssl.ca.location", "ssl.ca.pem"];
const CHAIN_KEYS: [&str; 4] =
    ["ssl.keystore.location", "ssl.keystore.certificate.chain", "ssl.certificate.location", "ssl.certificate.pem"];
const PRIVATE_KEYS: [&str; 3] = ["ssl.keystore.key", "ssl.key.location", "ssl.key.pem"];

/// Returns `None` if the client has no certificate.
pub(super) fn keystore(properties: &Properties) -> Result<Option<Keystore>, SettingError> {
    let find = |keys| find(properties, keys, &["ssl.keystore.password", "ssl.key.password"]);
    match (find(&CHAIN_KEYS), find(&PRIVATE_KEYS)) {
        (Some(main), key) => Ok(Some(Keystore { main, key })),
        (None, None) => Ok(None),
        (None, Some(key)) => Err(setting_error(
            key.error("the key needs its certificate; set ssl.certificate.location or ssl.keystore.certificate.chain"),
        )),
    }
}

/// Uses the first of `keys` that is set. Returns `None` for the CAs of the operating system, which librdkafka calls
/// `probe`.
pub(super) fn truststore(properties: &Properties, keys: &[&'static str]) -> Option<Store> {
    let is_probe = matches!(properties.first(keys), Some((key, "probe")) if key.ends_with(".ca.location"));
    find(properties, keys, &["ssl.truststore.password"]).filter(|_| !is_probe)
}

pub(super) fn revocations(properties: &Properties) -> Option<Store> {
    find(properties, &["ssl.crl.location"], &[])
}

/// Keys that end in `.location` name files, unless their value is PEM text.
fn find(properties: &Properties, keys: &[&'static str], passwords: &[&str]) -> Option<Store> {
    let (key, value) = properties.first(keys)?;
    let store =
        if key.ends_with(".location") && !has_pem(value) { Store::file(key, value) } else { Store::text(key, value) };
    Some(store.with_passwords(passwords.iter().map(|key| Password::new(*key, properties.get(key)))))
}

pub(super) fn setting_error(error: StoreError) -> SettingError {
    let StoreError { key, path, problem } = error;
    SettingError { key, problem: path.map(|path| format!("{path}: ")).unwrap_or_default() + &problem }
}
