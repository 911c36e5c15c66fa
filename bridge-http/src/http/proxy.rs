//! Reconstructs the client's original request from the `Forwarded` (RFC 7239) and `X-Forwarded-` headers of trusted
//! proxies.

use std::{
    net::{IpAddr, Ipv4Addr},
    str::FromStr,
};

use axum::http::{
    HeaderMap, HeaderName,
    header::{FORWARDED, HOST},
};

const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const X_FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const X_FORWARDED_PATH: HeaderName = HeaderName::from_static("x-forwarded-path");

/// Addresses of proxies: one, or a network such as `10.0.0.0/8`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrustedProxy {
    address: IpAddr,
    prefix_bits: u32,
}

impl TrustedProxy {
    fn contains(&self, address: IpAddr) -> bool {
        let different = match (self.address, address.to_canonical()) {
            (IpAddr::V4(own), IpAddr::V4(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            _ => return false,
        };
        different >= self.prefix_bits
    }
}

impl FromStr for TrustedProxy {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text:?} is neither an address, such as 10.0.0.7, nor a network, such as 10.0.0.0/8");
        let (address, bits) = text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        let address = address.parse::<IpAddr>().map_err(|_| wrong())?.to_canonical();
        let bits_max = if address.is_ipv4() { 32 } else { 128 };
        let prefix_bits = bits.map_or(Ok(bits_max), str::parse).ok().filter(|bits| *bits <= bits_max);
        Ok(Self { address, prefix_bits: prefix_bits.ok_or_else(wrong)? })
    }
}

/// The bridge's address as the client sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct BaseUrl {
    /// Host and port, as in a `Host` header.
    pub(crate) host: Option<String>,
    /// `http` or `https`, if a proxy reported it or the connection uses TLS.
    pub(crate) scheme: Option<String>,
    /// The prefix of the bridge's paths: empty, or a path without a trailing slash.
    pub(crate) prefix: String,
    /// The path that the client asked for, if a proxy reported one that is not the prefix and the bridge's own path.
    pub(crate) path: Option<String>,
}

impl BaseUrl {
    /// Reads `Host` and the headers that trusted proxies have added.
    pub(crate) fn of(headers: &HeaderMap, peer: IpAddr, trusted: &[TrustedProxy]) -> Self {
        let is_trusted = |address: IpAddr| trusted.iter().any(|proxy| proxy.contains(address));
        let own_host = || headers.get(HOST).and_then(|host| host.to_str().ok()).map(str::to_owned);
        if trusted.is_empty() || !is_trusted(peer) {
            return Self { host: own_host(), ..Self::default() };
        }
        let elements = list(headers, &FORWARDED);
        let forwarded = added_by_trusted(&elements, |element| parameter(element, "for"), is_trusted);
        let forwarded = |name| forwarded.iter().find_map(|element| parameter(element, name)).map(str::to_owned);
        let hops = added_by_trusted(&list(headers, &X_FORWARDED_FOR), Some, is_trusted).len().max(1);
        let extended = |name| {
            let values = list(headers, name);
            values.get(values.len().saturating_sub(hops)).map(|value| (*value).to_owned())
        };
        Self {
            host: extended(&X_FORWARDED_HOST).or_else(|| forwarded("host")).or_else(own_host),
            scheme: extended(&X_FORWARDED_PROTO).or_else(|| forwarded("proto")),
            prefix: extended(&X_FORWARDED_PREFIX).and_then(|prefix| path(&prefix)).unwrap_or_default(),
            path: extended(&X_FORWARDED_PATH).and_then(|whole| path(whole.split('?').next()?)),
        }
    }

    /// Takes the prefix from the client's path, if that ends with the path that the bridge has received.
    pub(crate) fn derive_prefix(&mut self, received: &str) {
        if let Some(prefix) = self.path.as_ref().and_then(|path| path.strip_suffix(received.trim_end_matches('/'))) {
            self.prefix = prefix.to_owned();
            self.path = None;
        }
    }
}

/// Returns the address of the client if `peer` is a trusted proxy that forwards a request for it. A client that the
/// proxy does not name by address has the unspecified address, so that it does not get the permissions of the proxy's
/// host.
pub(crate) fn client_address(headers: &HeaderMap, peer: IpAddr, trusted: &[TrustedProxy]) -> Option<IpAddr> {
    let is_trusted = |address: IpAddr| trusted.iter().any(|proxy| proxy.contains(address));
    if !is_trusted(peer) {
        return None;
    }
    let mut clients = list(headers, &X_FORWARDED_FOR);
    if clients.is_empty() {
        clients
            .extend(list(headers, &FORWARDED).into_iter().map(|element| parameter(element, "for").unwrap_or_default()));
    }
    let client = *added_by_trusted(&clients, Some, is_trusted).first()?;
    Some(node_address(client).map_or(Ipv4Addr::UNSPECIFIED.into(), |address| address.to_canonical()))
}

/// Returns the elements that trusted proxies have added. Each proxy appends one element, which names its client.
fn added_by_trusted<'a, 'b>(
    elements: &'b [&'a str],
    client: impl Fn(&'a str) -> Option<&'a str>,
    is_trusted: impl Fn(IpAddr) -> bool,
) -> &'b [&'a str] {
    let mut from = elements.len().saturating_sub(1);
    while from > 0 && client(elements[from]).and_then(node_address).is_some_and(&is_trusted) {
        from -= 1;
    }
    &elements[from..]
}

/// The elements of all lines of a header, in order.
fn list<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Vec<&'a str> {
    let lines = headers.get_all(name).iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| outside_quotes(line, ',')).map(str::trim).filter(|element| !element.is_empty()).collect()
}

fn outside_quotes(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut quoted = false;
    text.split(move |next| {
        quoted ^= next == '"';
        next == separator && !quoted
    })
}

/// A parameter of an element such as `for=192.0.2.1;host="a:80"`.
fn parameter<'a>(element: &'a str, name: &str) -> Option<&'a str> {
    let mut pairs = outside_quotes(element, ';').filter_map(|pair| pair.split_once('='));
    let found = pairs.find(|(other, _)| other.trim().eq_ignore_ascii_case(name));
    found.map(|(_, value)| value.trim().trim_matches('"'))
}

/// The address of `192.0.2.1`, `192.0.2.1:80`, `[2001:db8::1]:80` or `2001:db8::1`.
fn node_address(node: &str) -> Option<IpAddr> {
    if let Some(rest) = node.strip_prefix('[') {
        return rest.split(']').next()?.parse().ok();
    }
    node.parse().ok().or_else(|| node.split(':').next()?.parse().ok())
}

/// Validates a path prefix. Two leading slashes would make links point to another host.
fn path(text: &str) -> Option<String> {
    let path = text.trim_end_matches('/');
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || b"/-._~%".contains(&byte);
    (path.starts_with('/') && !path.starts_with("//") && path.bytes().all(legal)).then(|| path.to_owned())
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    const PEER: &str = "10.0.0.7";

    fn base_url(lines: &[(&'static str, &'static str)]) -> BaseUrl {
        let mut headers = HeaderMap::from_iter([(HOST, HeaderValue::from_static("inner:8080"))]);
        for (name, value) in lines {
            headers.append(HeaderName::from_static(name), HeaderValue::from_static(value));
        }
        let trusted = ["10.0.0.0/8", "2001:db8::/32"].map(|text| text.parse().unwrap());
        let base_url = BaseUrl::of(&headers, PEER.parse().unwrap(), &trusted);
        let untrusted = BaseUrl::of(&headers, "192.0.2.9".parse().unwrap(), &trusted);
        assert_eq!(untrusted, BaseUrl { host: Some("inner:8080".to_owned()), ..BaseUrl::default() });
        base_url
    }

    fn host(lines: &[(&'static str, &'static str)]) -> String {
        base_url(lines).host.unwrap()
    }

    #[test]
    fn proxies_are_an_address_or_a_network() {
        let contains =
            |proxy: &str, address: &str| proxy.parse::<TrustedProxy>().unwrap().contains(address.parse().unwrap());
        assert!(contains("10.0.0.7", "10.0.0.7") && contains("10.0.0.7", "::ffff:10.0.0.7"));
        assert!(contains("10.0.0.0/8", "10.255.1.1") && contains("::/0", "::1") && contains("0.0.0.0/0", "1.1.1.1"));
        assert!(!contains("10.0.0.7", "10.0.0.6") && !contains("10.0.0.0/8", "11.0.0.1"));
        assert!(!contains("0.0.0.0/0", "::1") && !contains("2001:db8::/33", "2001:db8:8000::1"));
        for text in ["", "proxy", "10.0.0.0/33", "::/129", "10.0.0.0/", "10.0.0.7:80", "*"] {
            assert!(text.parse::<TrustedProxy>().is_err(), "{text}");
        }
    }

    #[test]
    fn the_outermost_proxy_that_is_trusted_counts() {
        assert_eq!(host(&[]), "inner:8080");
        assert_eq!(host(&[("x-forwarded-host", "a")]), "a");
        assert_eq!(host(&[("x-forwarded-host", "fake, a"), ("x-forwarded-for", "192.0.2.1")]), "a");
        assert_eq!(host(&[("x-forwarded-host", "a, b"), ("x-forwarded-for", "192.0.2.1, 10.0.0.1")]), "a");
        assert_eq!(
            host(&[("x-forwarded-host", "fake, a, b"), ("x-forwarded-for", "1.1.1.1, 192.0.2.1, 10.0.0.1")]),
            "a"
        );
        assert_eq!(host(&[("forwarded", "for=192.0.2.1;host=a, for=10.0.0.1;host=b")]), "a");
        assert_eq!(host(&[("forwarded", "host=fake"), ("forwarded", "for=192.0.2.1;host=\"a:80\"")]), "a:80");
        assert_eq!(host(&[("forwarded", "for=\"[2001:db8::1]:9\", for=\"[2001:db8::1]:9\";host=b")]), "b");
        let both = base_url(&[("forwarded", "for=\"a,b;c\";PROTO=https;host=a"), ("x-forwarded-host", "b")]);
        assert_eq!((both.host.as_deref(), both.scheme.as_deref()), (Some("b"), Some("https")));
    }

    #[test]
    fn a_prefix_stays_on_the_host() {
        let prefix = |text| base_url(&[("x-forwarded-prefix", text)]).prefix;
        assert_eq!((prefix("/log"), prefix("/a/b/"), prefix("/")), ("/log".into(), "/a/b".into(), String::new()));
        for text in ["//evil.example", "https://evil.example", "log", "/a b", "/a?b", "/a\\b"] {
            assert_eq!(prefix(text), "", "{text}");
        }
    }
}
