//! Parses addresses in the format of Kafka's settings.

use super::error::ConfigError;

const KAFKA_PORT: u16 = 9092;

/// Parses `HOST:PORT`, `PLAINTEXT://HOST:PORT`, `:PORT` or `HOST`.
pub(super) fn host_port(key: &'static str, text: &str) -> Result<(String, u16), ConfigError> {
    let bad = |why: &str| ConfigError::Address { key, value: text.to_owned(), why: why.to_owned() };
    let one = text.trim();
    let rest = match one.split_once("://") {
        Some((name, rest)) if name.eq_ignore_ascii_case("plaintext") => rest,
        Some(_) => return Err(bad("remove the text up to `://`")),
        None => one,
    };
    let (host, port) = match rest.rsplit_once(':') {
        Some((host, port)) => (host, port.parse().map_err(|_| bad("the port must be a number up to 65535"))?),
        None => (rest, KAFKA_PORT),
    };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    Ok((if host.is_empty() { "0.0.0.0" } else { host }.to_owned(), port))
}

/// Parses `HOST:PORT`. Both parts are required.
pub(super) fn plain_host_port(key: &'static str, text: &str) -> Result<(String, u16), ConfigError> {
    let bad = |why: &str| ConfigError::Address { key, value: text.to_owned(), why: why.to_owned() };
    let (host, port) = text.trim().rsplit_once(':').ok_or_else(|| bad("it has no port"))?;
    let port = port.parse().map_err(|_| bad("the port must be a number up to 65535"))?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    if host.is_empty() { Err(bad("it has no host")) } else { Ok((host.to_owned(), port)) }
}
