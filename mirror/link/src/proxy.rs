//! Reaches the core through an HTTP proxy, with CONNECT.

use std::net::IpAddr;

use base64::{Engine, engine::general_purpose::STANDARD};
use percent_encoding::percent_decode_str;
use tidemark_client::wire::Secret;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{
    error::{Result, printable, refused, temporary},
    host::{Host, Wire, host_port},
};

const HEAD_BYTES_MAX: usize = 16 << 10;

/// An HTTP proxy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proxy {
    host: String,
    port: u16,
    /// The credentials for Basic authentication.
    login: Option<Secret>,
    exceptions: String,
}

impl Proxy {
    /// Parses `http://USER:PASSWORD@HOST:PORT`, in which only the host is required. `exceptions` has the form of
    /// `NO_PROXY`.
    ///
    /// # Errors
    /// The URL has another form. The message does not repeat it.
    pub fn parse(url: &str, exceptions: &str) -> Result<Self> {
        let wrong = || refused("the proxy must have the form http://HOST:PORT or http://USER:PASSWORD@HOST:PORT");
        let (scheme, rest) = url.trim().split_once("://").unwrap_or(("http", url.trim()));
        let (login, address) = rest.rsplit_once('@').map_or((None, rest), |(login, address)| (Some(login), address));
        let address = address.trim_end_matches('/');
        let with_port =
            if address.ends_with(']') || !address.contains(':') { format!("{address}:80") } else { address.to_owned() };
        let (host, port) = host_port(&with_port).filter(|_| scheme.eq_ignore_ascii_case("http")).ok_or_else(wrong)?;
        let login = login.map(|login| STANDARD.encode(percent_decode_str(login).collect::<Vec<_>>()).into());
        Ok(Self { host: host.to_owned(), port, login, exceptions: exceptions.to_ascii_lowercase() })
    }

    pub(crate) fn applies_to(&self, host: &str, port: u16) -> bool {
        let host = host.to_ascii_lowercase();
        !self.exceptions.split([',', ' ']).any(|entry| {
            let domain = entry.strip_suffix(&format!(":{port}")).unwrap_or(entry).trim_start_matches(['*', '.']);
            entry == "*"
                || host == domain
                || host.ends_with(&format!(".{domain}"))
                || is_in_network(&host, entry) == Some(true)
        })
    }

    /// Opens a tunnel to an address that [`host_port`] has accepted. The caller limits the duration.
    pub(crate) async fn connect(&self, machine: &dyn Host, address: &str) -> Result<Wire> {
        let failed = |why: &str| temporary(format!("the proxy {}:{} {why}", self.host, self.port));
        let mut wire = machine
            .dial(&self.host, self.port)
            .await
            .map_err(|cause| failed(&format!("cannot be reached: {cause}")))?;
        let login = self.login.as_ref().map(|login| format!("Proxy-Authorization: Basic {}\r\n", login.expose()));
        let request = format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n{}\r\n", login.unwrap_or_default());
        wire.write_all(request.as_bytes()).await?;
        let mut head = Vec::new();
        while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {
            let byte = wire.read_u8().await.ok().filter(|_| head.len() < HEAD_BYTES_MAX);
            head.push(byte.ok_or_else(|| failed("did not answer CONNECT with an HTTP response"))?);
        }
        let line = printable(String::from_utf8_lossy(&head).lines().next().unwrap_or_default());
        match line.split(' ').nth(1).and_then(|status| status.parse::<u16>().ok()) {
            Some(200..300) => Ok(wire),
            Some(407) => {
                Err(failed("refuses the login (407); give it as http://USER:PASSWORD@HOST:PORT in --join-proxy"))
            }
            Some(403 | 405) => Err(failed(&format!("answers `{line}`; it must allow CONNECT to this port"))),
            _ => Err(failed(&format!("answers `{line}`"))),
        }
    }
}

/// Compares an address with a network such as `10.0.0.0/8`.
fn is_in_network(host: &str, network: &str) -> Option<bool> {
    let (first, bits) = network.split_once('/')?;
    let common = match (host.parse().ok()?, first.parse().ok()?) {
        (IpAddr::V4(one), IpAddr::V4(other)) => (one.to_bits() ^ other.to_bits()).leading_zeros(),
        (IpAddr::V6(one), IpAddr::V6(other)) => (one.to_bits() ^ other.to_bits()).leading_zeros(),
        _ => return None,
    };
    Some(common >= bits.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_and_exceptions_have_their_usual_forms() {
        let proxy =
            Proxy::parse("HTTP://a:p%40s@s@proxy.example/", "localhost, .Plant.example,10.0.0.0/8,core:7443").unwrap();
        assert_eq!((proxy.host.as_str(), proxy.port), ("proxy.example", 80));
        assert_eq!(proxy.login.as_ref().unwrap().expose(), STANDARD.encode("a:p@s@s"));
        assert!(["localhost", "a.plant.example", "10.1.2.3", "core"].iter().all(|host| !proxy.applies_to(host, 7443)));
        assert!(["myplant.example", "11.1.2.3", "core"].iter().all(|host| proxy.applies_to(host, 443)));
        for wrong in ["socks5://a:hunter2@proxy:1080", "http://a:hunter2", "http://", "proxy:0"] {
            assert!(!Proxy::parse(wrong, "").unwrap_err().to_string().contains("hunter2"));
        }
    }
}
