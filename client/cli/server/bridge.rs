//! Reads the `tidemark.http.*` settings of the HTTP bridge. `tidemark_server::config` reads its address.

use std::{
    collections::BTreeMap,
    fmt::{self, Display},
    str::FromStr,
    time::Duration,
};

use tidemark_bridge_http::BridgeConfig;

/// A value that the bridge cannot use.
#[derive(Debug)]
pub(super) struct BadValue {
    pub key: &'static str,
    cause: String,
}

impl Display for BadValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)
    }
}

/// The memory budget holds at least this many bodies of the maximum size: one compressed and one decompressed.
const BODIES_TOGETHER: usize = 2;

/// Builds the bridge's settings. `request_bytes_max` is the broker's request size limit.
pub(super) fn config(settings: &BTreeMap<String, String>, request_bytes_max: usize) -> Result<BridgeConfig, BadValue> {
    let default = BridgeConfig::default();
    let settings = Settings(settings);
    let body_bytes_max =
        settings.number("tidemark.http.body.bytes.max", default.body_bytes_max, 1..=request_bytes_max / 2)?;
    Ok(BridgeConfig {
        connections_max: settings.number("tidemark.http.connections.max", default.connections_max, 1..=1_000_000)?,
        body_bytes_max,
        large_bodies_total_bytes_max: default.large_bodies_total_bytes_max.max(body_bytes_max * BODIES_TOGETHER),
        body_timeout: settings.time("tidemark.http.body.timeout.ms", default.body_timeout)?,
        idle_timeout: settings.time("tidemark.http.idle.timeout.ms", default.idle_timeout)?,
        allowed_origins: settings.list("tidemark.http.allowed.origins")?,
        trusted_proxies: settings.list("tidemark.http.trusted.proxies")?,
        rest_dialect: settings.value("tidemark.http.rest.dialect", default.rest_dialect)?,
        consumers_max: settings.number("tidemark.http.consumers.max", default.consumers_max, 0..=100_000)?,
        consumer_timeout: settings.time("tidemark.http.consumer.timeout.ms", default.consumer_timeout)?,
        ..default
    })
}

struct Settings<'a>(&'a BTreeMap<String, String>);

impl Settings<'_> {
    fn number<T>(&self, key: &'static str, default: T, range: std::ops::RangeInclusive<T>) -> Result<T, BadValue>
    where
        T: FromStr + PartialOrd + Display,
    {
        let Some(text) = self.0.get(key) else { return Ok(default) };
        text.trim().parse().ok().filter(|number| range.contains(number)).ok_or_else(|| BadValue {
            key,
            cause: format!("{key}={text} is not a number from {} to {}", range.start(), range.end()),
        })
    }

    /// Reads a duration of at most one day, which is enough for any request and cannot overflow a clock.
    fn time(&self, key: &'static str, default: Duration) -> Result<Duration, BadValue> {
        let default_ms = u64::try_from(default.as_millis()).unwrap_or(u64::MAX);
        self.number(key, default_ms, 1..=86_400_000).map(Duration::from_millis)
    }

    fn value<T: FromStr<Err = String>>(&self, key: &'static str, default: T) -> Result<T, BadValue> {
        let Some(text) = self.0.get(key) else { return Ok(default) };
        text.trim().parse().map_err(|cause| BadValue { key, cause: format!("{key}={text}: {cause}") })
    }

    fn list<T: FromStr<Err = String>>(&self, key: &'static str) -> Result<Vec<T>, BadValue> {
        let text = self.0.get(key).map_or("", String::as_str);
        let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
        items
            .map(str::parse)
            .collect::<Result<_, _>>()
            .map_err(|cause| BadValue { key, cause: format!("{key}={text}: {cause}") })
    }
}

#[cfg(test)]
mod tests {
    use tidemark_server::config::OWN_KEYS;

    use super::*;

    fn resolve(pairs: &[(&str, &str)]) -> Result<BridgeConfig, BadValue> {
        let settings = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        config(&settings, 100 << 20)
    }

    #[test]
    fn the_table_of_settings_shows_the_defaults() {
        let own = OWN_KEYS.iter().filter(|(key, _)| key.starts_with("tidemark.http.") && !key.ends_with("listener"));
        let own: Vec<_> = own.copied().collect();
        assert_eq!(own.len(), 10);
        assert_eq!(resolve(&own).ok(), Some(BridgeConfig::default()));
        assert_eq!(resolve(&[]).ok(), Some(BridgeConfig::default()));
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
        ] {
            let message = resolve(&[(key, value)]).unwrap_err().to_string();
            assert!(message.contains(key) && message.contains(value), "{message}");
        }
    }
}
