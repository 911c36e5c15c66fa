//! Parses and formats `HOST:PORT` addresses, without resolving names.

use std::net::IpAddr;

const KAFKA_PORT: u16 = 9092;

/// Parses `HOST:PORT`, or a host alone, which gets the port 9092. Empty text stays empty.
pub fn with_port(text: &str) -> Result<String, String> {
    let text = text.trim();
    if text.is_empty() {
        return Ok(String::new());
    }
    if text.contains('/') {
        return Err(format!("`{text}` is a URL: write HOST:PORT, such as localhost:{KAFKA_PORT}"));
    }
    let (host, port) = match text.rsplit_once(':') {
        // A bare IPv6 address has colons but no port.
        Some((rest, _)) if rest.contains(':') && !text.starts_with('[') => (format!("[{text}]"), None),
        Some((host, port)) if !text.ends_with(']') => (host.to_owned(), Some(port)),
        _ => (text.to_owned(), None),
    };
    if host.is_empty() {
        return Err(format!("`{text}` names no host: write localhost{text}"));
    }
    if port.is_none() && host.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(format!("`{text}` names no host: write localhost:{text}"));
    }
    match port.map(str::parse::<u16>) {
        None => Ok(format!("{host}:{KAFKA_PORT}")),
        Some(Ok(port @ 1..)) => Ok(format!("{host}:{port}")),
        Some(_) => Err(format!("`{text}` has no port between 1 and 65535 after the colon")),
    }
}

/// Returns `HOST:PORT`, with brackets around an IPv6 address.
pub fn join(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

pub fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_without_a_port_gets_the_default_port() {
        for (text, expected) in [
            ("localhost", "localhost:9092"),
            (" core-1 ", "core-1:9092"),
            ("core-1:19092", "core-1:19092"),
            ("10.0.0.1", "10.0.0.1:9092"),
            ("::1", "[::1]:9092"),
            ("[::1]", "[::1]:9092"),
            ("[::1]:19092", "[::1]:19092"),
            ("", ""),
        ] {
            assert_eq!(with_port(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn an_invalid_address_is_rejected_with_an_example() {
        for (text, message) in [
            ("http://localhost:8080", "a URL"),
            (":9092", "write localhost:9092"),
            ("9092", "write localhost:9092"),
            ("localhost:", "no port"),
            ("localhost:0", "no port"),
            ("localhost:99999", "no port"),
            ("localhost:kafka", "no port"),
        ] {
            let refused = with_port(text).expect_err(text);
            assert!(refused.contains(message), "{text}: {refused}");
        }
    }
}
