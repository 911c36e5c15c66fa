//! Reads the credential of a request from its `Authorization` header or its connection.

use std::{net::IpAddr, sync::Arc};

use axum::http::{
    Extensions, HeaderValue,
    header::{AUTHORIZATION, WWW_AUTHENTICATE},
    request::Parts,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use tidemark_gateway::{Credential, Identity, Logins};

use super::{
    error::{Kind, Problem},
    proxy::{self, BaseUrl},
};
use crate::TrustedProxy;

/// The other end of a connection. Every request has it as an extension.
pub(crate) struct Source {
    pub(crate) address: IpAddr,
    pub(crate) identity: Option<Identity>,
    /// The logins that are possible with the certificate of this connection.
    pub(crate) logins: Option<Arc<dyn Logins>>,
    pub(crate) is_encrypted: bool,
    /// Whether another node forwards requests over this connection.
    pub(crate) is_peer: bool,
}

impl Source {
    pub(crate) fn of(extensions: &Extensions) -> Option<&Self> {
        extensions.get::<Arc<Self>>().map(Arc::as_ref)
    }
}

/// The response to every missing or wrong credential. It does not reveal the cause.
pub(crate) fn unauthorized() -> Problem {
    let challenges = r#"Basic realm="tidemark", charset="UTF-8", Bearer realm="tidemark""#;
    Problem::new(Kind::Unauthorized, "send a valid user name and password (Basic) or a valid token (Bearer)")
        .header(WWW_AUTHENTICATE, HeaderValue::from_static(challenges))
}

/// Returns the logins that the certificate of the request's connection allows, unless it is that of a proxy.
pub(crate) fn connection_logins<'a>(head: &'a Parts, proxies: &[TrustedProxy]) -> Option<&'a Arc<dyn Logins>> {
    let source = Source::of(&head.extensions)?;
    source.logins.as_ref().filter(|_| proxy::client_address(&head.headers, source.address, proxies).is_none())
}

/// Returns the credential and the address of the client. A login takes precedence over a certificate.
pub(crate) fn read(
    head: &Parts,
    proxies: &[TrustedProxy],
    reads_header: bool,
) -> Result<(Credential, IpAddr), Problem> {
    let source = Source::of(&head.extensions).ok_or_else(unauthorized)?;
    let behind_proxy = proxy::client_address(&head.headers, source.address, proxies);
    let mut headers = head.headers.get_all(AUTHORIZATION).iter().filter(|_| reads_header);
    let credential = match (headers.next(), headers.next()) {
        // The certificate of a proxy does not identify the clients behind it.
        (None, _) => {
            source.identity.clone().filter(|_| behind_proxy.is_none()).map_or(Credential::None, Credential::Connection)
        }
        (Some(_), _) if !is_confidential(source, head) => {
            let detail = "credentials are not accepted over plain HTTP; use HTTPS, or add the proxy that terminates TLS to tidemark.http.trusted.proxies";
            return Err(Problem::new(Kind::Forbidden, detail));
        }
        (Some(value), None) => parse(value).ok_or_else(unauthorized)?,
        (Some(_), Some(_)) => return Err(unauthorized()),
    };
    Ok((credential, behind_proxy.unwrap_or(source.address)))
}

/// Whether the client used HTTPS or is on this machine. If a trusted proxy reports a scheme, that scheme decides.
fn is_confidential(source: &Source, head: &Parts) -> bool {
    let scheme = head.extensions.get::<Arc<BaseUrl>>().and_then(|base_url| base_url.scheme.as_deref());
    scheme.map_or(source.address.is_loopback(), |scheme| scheme.eq_ignore_ascii_case("https"))
}

pub(crate) fn parse(value: &HeaderValue) -> Option<Credential> {
    let (scheme, secret) = value.to_str().ok()?.trim().split_once(' ')?;
    let secret = secret.trim_start();
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(Credential::Token(secret.to_owned()));
    }
    let bytes = STANDARD.decode(secret).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    // Some libraries, such as Python's requests, encode Basic credentials in Latin-1.
    let text =
        String::from_utf8(bytes).unwrap_or_else(|error| error.as_bytes().iter().copied().map(char::from).collect());
    // A NUL would separate fields in a PLAIN login.
    let (user, password) = text.split_once(':').filter(|(user, _)| !user.is_empty() && !text.contains('\0'))?;
    Some(Credential::Password { user: user.to_owned(), password: password.to_owned() })
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    fn basic(text: &[u8]) -> Option<(String, String)> {
        match parse(&format!("bASIC  {}", STANDARD.encode(text)).parse().unwrap())? {
            Credential::Password { user, password } => Some((user, password)),
            _ => None,
        }
    }

    #[test]
    fn basic_credentials_are_utf8_or_latin1() {
        let expected = Some(("jörg".to_owned(), "a:b".to_owned()));
        assert_eq!(basic("jörg:a:b".as_bytes()), expected);
        assert_eq!(basic(b"j\xf6rg:a:b"), expected);
        for text in [&b"alice"[..], b":password", b"admin\0alice:password"] {
            assert_eq!(basic(text), None);
        }
    }

    #[test]
    fn credentials_from_other_machines_need_https() {
        let is_accepted = |address: &str, scheme: Option<&str>| {
            let source = Source {
                address: address.parse().unwrap(),
                identity: None,
                logins: None,
                is_encrypted: false,
                is_peer: false,
            };
            let base_url = BaseUrl { scheme: scheme.map(str::to_owned), ..BaseUrl::default() };
            let request = Request::builder()
                .header(AUTHORIZATION, "Bearer x")
                .extension(Arc::new(source))
                .extension(Arc::new(base_url));
            read(&request.body(()).unwrap().into_parts().0, &[], true).is_ok()
        };
        assert!(is_accepted("127.0.0.1", None) && is_accepted("192.0.2.1", Some("https")));
        assert!(!is_accepted("192.0.2.1", None) && !is_accepted("127.0.0.1", Some("http")));
    }
}
