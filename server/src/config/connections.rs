//! Reads the limits for the number and rate of connections and for the memory of requests.

use std::time::Duration;

use super::{error::ConfigError, settings::Settings};
use crate::{net::NetConfig, os::descriptors};

/// The request size limit on the smallest machines.
const REQUEST_BYTES_MAX_MIN: usize = 16 << 20;

/// Reads the connection settings.
///
/// # Errors
/// The first invalid value.
pub fn config(settings: &Settings<'_>) -> Result<NetConfig, ConfigError> {
    let default = NetConfig::default();
    let memory_bytes_max = settings.bytes("tidemark.request.memory.bytes")?;
    let request_bytes_max = (memory_bytes_max / 4).clamp(REQUEST_BYTES_MAX_MIN, default.request_bytes_max);
    Ok(NetConfig {
        request_bytes_max: settings.if_set("socket.request.max.bytes")?.unwrap_or(request_bytes_max),
        memory_bytes_max,
        connections_max: settings.value("max.connections")?,
        connections_per_ip_max: settings.value("max.connections.per.ip")?,
        connections_per_ip_overrides: settings.text("max.connections.per.ip.overrides").to_owned(),
        connections_per_s: settings.value("max.connection.creation.rate")?,
        connections_per_ip_per_s: settings.value("tidemark.connections.per.ip.per.second")?,
        idle_max: Duration::from_millis(settings.value("connections.max.idle.ms")?),
        login_max: Duration::from_millis(settings.value::<u32>("tidemark.login.timeout.ms")?.into()),
        ..default
    })
}

/// The memory that the default number of HTTP connections allows for each of them.
const HTTP_CONNECTION_BYTES: u64 = 256 << 10;

/// Returns `tidemark.http.connections.max`. By default, half of the open files remain for logs and Kafka clients.
///
/// # Errors
/// The value is invalid.
pub fn http_connections_max(settings: &Settings<'_>) -> Result<usize, ConfigError> {
    let default = (descriptors::limit() / 2).min(settings.memory()?.0 / HTTP_CONNECTION_BYTES).clamp(1, 1_000_000);
    Ok(settings.if_set("tidemark.http.connections.max")?.unwrap_or(default as usize))
}

/// Returns `tidemark.mqtt.connections.max`.
///
/// # Errors
/// The value is invalid.
pub fn mqtt_connections_max(settings: &Settings<'_>) -> Result<usize, ConfigError> {
    connections_max(settings, "tidemark.mqtt.connections.max")
}

/// Like [`mqtt_connections_max`], for the setting of any such protocol.
///
/// # Errors
/// The value is invalid.
pub fn connections_max(settings: &Settings<'_>, key: &'static str) -> Result<usize, ConfigError> {
    let default = (descriptors::limit() / 4 * 3).min(settings.memory()?.0 / (32 << 10)).clamp(1, 10_000_000);
    Ok(settings.if_set(key)?.unwrap_or(default as usize))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(properties: &[(&str, &str)]) -> Result<NetConfig, ConfigError> {
        let properties = properties.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        config(&Settings::check(&properties)?)
    }

    #[test]
    fn requests_have_a_quarter_of_the_memory() {
        let default = resolve(&[]).unwrap().memory_bytes_max;
        assert_eq!(default as u64, crate::os::memory::total_bytes() / 4);
        let configured = resolve(&[("tidemark.request.memory.bytes", "1048576")]).unwrap();
        assert_eq!(configured.memory_bytes_max, 1 << 20);
        assert!(resolve(&[("tidemark.request.memory.bytes", "a lot")]).is_err());
        for (memory_mb, request_mb) in [(1_u64, 16), (128, 32), (8192, 100)] {
            let small = resolve(&[("tidemark.request.memory.bytes", &(memory_mb << 20).to_string())]).unwrap();
            assert_eq!(small.request_bytes_max, request_mb << 20);
        }
    }
}
