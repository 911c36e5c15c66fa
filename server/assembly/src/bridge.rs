//! Reads the `tidemark.http.*` settings of the HTTP bridge. `tidemark_server::config` reads its address.

use std::{str::FromStr, time::Duration};

use tidemark_bridge_http::{BridgeConfig, ReportAccess, SchemaRegistry};
use tidemark_client::HttpEndpoint;
use tidemark_record::dedup::STAMP_HEADER;
use tidemark_server::config::{ConfigError, Settings, http_connections_max};
use tidemark_system::memory::Pool;

/// The memory budget holds at least this many bodies of the maximum size: one compressed and one decompressed.
const BODIES_TOGETHER: usize = 2;

/// Builds the bridge's settings. `request_bytes_max` is the broker's request size limit.
pub(super) fn config(settings: &Settings<'_>, request_bytes_max: usize) -> Result<BridgeConfig, ConfigError> {
    const BODY_BYTES: &str = "tidemark.http.body.bytes.max";
    let default = BridgeConfig::default();
    let (body_bytes_max, limit): (usize, _) = (settings.value(BODY_BYTES)?, request_bytes_max / 2);
    if body_bytes_max > limit && settings.first(&[BODY_BYTES]).is_some() {
        return Err(invalid(settings, BODY_BYTES, &format!("the value must be a number from 1 to {limit}")));
    }
    let time = |key| settings.value(key).map(Duration::from_millis);
    let bodies_bytes = settings.memory()?.share(Pool::HttpBodies);
    Ok(BridgeConfig {
        connections_max: http_connections_max(settings)?,
        body_bytes_max,
        large_bodies_total_bytes_max: bodies_bytes.max(body_bytes_max * BODIES_TOGETHER),
        large_responses_total_bytes_max: bodies_bytes,
        body_timeout: time("tidemark.http.body.timeout.ms")?,
        idle_timeout: time("tidemark.http.idle.timeout.ms")?,
        allowed_origins: list(settings, "tidemark.http.allowed.origins")?,
        trusted_proxies: list(settings, "tidemark.http.trusted.proxies")?,
        rest_dialect: parsed(settings, "tidemark.http.rest.dialect")?,
        consumers_max: settings.value("tidemark.http.consumers.max")?,
        consumer_timeout: time("tidemark.http.consumer.timeout.ms")?,
        query_headers: query_headers(settings)?,
        reports: reports(settings)?,
        downloads_max: settings.value("tidemark.http.downloads.max")?,
        schema_registry: schema_registry(settings)?,
        ..default
    })
}

/// The error does not show the URL, because it may have a password.
fn schema_registry(settings: &Settings<'_>) -> Result<Option<SchemaRegistry>, ConfigError> {
    const URL: &str = "tidemark.http.schema.registry.url";
    let refused = |cause: &str| ConfigError::Value { key: URL.to_owned(), why: format!("{URL}: {cause}") };
    match (settings.text(URL), settings.text("tidemark.http.schema.registry.ca")) {
        ("", "") => Ok(None),
        ("", _) => Err(refused("the registry has a CA, but no URL")),
        (url, ca) => {
            let endpoint = HttpEndpoint::new(url, Some(ca).filter(|ca| !ca.is_empty()));
            endpoint.map(|endpoint| Some(SchemaRegistry::new(endpoint))).map_err(|cause| refused(&cause))
        }
    }
}

fn query_headers(settings: &Settings<'_>) -> Result<Vec<String>, ConfigError> {
    const KEY: &str = "tidemark.http.query.headers";
    let mut names: Vec<_> = items(settings, KEY).map(str::to_owned).collect();
    names.sort();
    names.dedup();
    match names.iter().find(|name| ["partition", "key", STAMP_HEADER].contains(&name.as_str())) {
        Some(name) => Err(invalid(settings, KEY, &format!("{name} already has a meaning; remove it from the list"))),
        None => Ok(names),
    }
}

/// The errors show no value, because two of them are secret.
fn reports(settings: &Settings<'_>) -> Result<ReportAccess, ConfigError> {
    const SECRETS: &str = "tidemark.http.report.secrets";
    const USER: &str = "tidemark.http.report.user";
    const PASSWORD: &str = "tidemark.http.report.password";
    let refused = |key: &str, cause: &str| ConfigError::Value { key: key.to_owned(), why: format!("{key}: {cause}") };
    let reports = ReportAccess::new(settings.text(SECRETS)).map_err(|cause| refused(SECRETS, &cause))?;
    match (settings.text(USER), settings.text(PASSWORD)) {
        ("", "") => Ok(reports),
        ("", _) => Err(refused(PASSWORD, &format!("the password has no user; set {USER}"))),
        (_, "") => Err(refused(USER, &format!("the user has no password; set {PASSWORD}"))),
        _ if !reports.is_enabled() => Err(refused(USER, &format!("no topic can be written with GET; set {SECRETS}"))),
        (user, _) if user.contains(':') => {
            Err(refused(USER, "a name has no colon in HTTP; write alice, not User:alice"))
        }
        (user, password) => Ok(reports.with_login(user, password)),
    }
}

/// Reads a setting such as `tidemark.http.login.required`, and returns `None` for `auto`.
pub(super) fn login_required(settings: &Settings<'_>, key: &str) -> Result<Option<bool>, ConfigError> {
    match settings.text(key).to_ascii_lowercase().as_str() {
        "auto" => Ok(None),
        value => value.parse().map(Some).map_err(|_| invalid(settings, key, "the value is not auto, true or false")),
    }
}

pub(super) fn invalid(settings: &Settings<'_>, key: &str, cause: &str) -> ConfigError {
    ConfigError::Value { key: key.to_owned(), why: format!("{key}={}: {cause}", settings.text(key)) }
}

fn parsed<T: FromStr<Err = String>>(settings: &Settings<'_>, key: &str) -> Result<T, ConfigError> {
    settings.text(key).parse().map_err(|cause: String| invalid(settings, key, &cause))
}

fn list<T: FromStr<Err = String>>(settings: &Settings<'_>, key: &str) -> Result<Vec<T>, ConfigError> {
    items(settings, key).map(str::parse).collect::<Result<_, String>>().map_err(|cause| invalid(settings, key, &cause))
}

pub(super) fn items<'a>(settings: &Settings<'a>, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    settings.text(key).split(',').map(str::trim).filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tidemark_server::metadata::broker_config::ALL_BROKER_SETTINGS;

    use super::*;

    fn resolve(pairs: &[(&str, &str)]) -> Result<BridgeConfig, ConfigError> {
        let properties = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        config(&Settings::check(&properties)?, 100 << 20)
    }

    #[test]
    fn every_declared_setting_is_read_and_has_the_default_of_the_bridge() {
        let own = ALL_BROKER_SETTINGS.iter().filter(|own| own.name.starts_with("tidemark.http.") && own.flag.is_none());
        // The broker computes the default of the connections.
        let computed = |name: &str| if name.ends_with("connections.max") { "1024" } else { "" };
        let properties: BTreeMap<_, _> =
            own.map(|own| (own.name.to_owned(), own.default.unwrap_or(computed(own.name)).to_owned())).collect();
        let settings = Settings::check(&properties).unwrap();
        assert_eq!(config(&settings, 100 << 20), Ok(BridgeConfig::default()));
        assert_eq!(login_required(&settings, "tidemark.http.login.required"), Ok(None));
        assert_eq!(properties.keys().find(|key| !settings.was_read(key)), None);
        let computed = resolve(&[]).unwrap();
        assert_eq!(computed, BridgeConfig { connections_max: computed.connections_max, ..BridgeConfig::default() });
    }

    #[test]
    fn values_are_read_and_bad_ones_named() {
        let config = resolve(&[
            ("tidemark.http.body.bytes.max", "20000000"),
            ("tidemark.http.allowed.origins", "https://a.example, http://b:1,"),
            ("tidemark.http.trusted.proxies", "10.0.0.0/8,::1"),
        ]);
        let config = config.ok().unwrap();
        assert_eq!((config.body_bytes_max, config.large_bodies_total_bytes_max), (20_000_000, 40_000_000));
        assert_eq!((config.allowed_origins.len(), config.trusted_proxies.len()), (2, 2));
        for (key, value) in [
            ("tidemark.http.body.bytes.max", "0"),
            ("tidemark.http.body.bytes.max", "60000000"),
            ("tidemark.http.body.timeout.ms", "30s"),
            ("tidemark.http.idle.timeout.ms", "0"),
            ("tidemark.http.allowed.origins", "a.example"),
            ("tidemark.http.rest.dialect", "karapace"),
            ("tidemark.http.trusted.proxies", "proxy"),
            ("tidemark.http.query.headers", "site,partition"),
        ] {
            let message = resolve(&[(key, value)]).unwrap_err().to_string();
            assert!(message.contains(key) && message.contains(value), "{message}");
        }
    }
}
