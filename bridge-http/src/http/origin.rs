//! Checks the origin of browser requests (CORS). The bridge's own origin and the configured ones are allowed. All
//! others are rejected, so that a foreign web page cannot write to a bridge that is only reachable on the local machine
//! or network.

use std::str::FromStr;

use axum::{
    http::{
        HeaderMap, HeaderValue, Method, StatusCode, Uri,
        header::{
            ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
            ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
            ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
        },
    },
    response::{IntoResponse, Response},
};

use super::{
    error::{Kind, Problem},
    proxy::BaseUrl,
};

/// How long a browser may cache a preflight response. Browsers limit this to two hours.
const PREFLIGHT_AGE_S: u32 = 7200;

/// An origin that may use the bridge in addition to its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AllowedOrigin {
    /// Every origin.
    Any,
    /// One, as browsers write it: `https://app.example`, `http://10.1.2.3:3000`.
    One(String),
}

impl FromStr for AllowedOrigin {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "*" {
            return Ok(Self::Any);
        }
        let uri = text.parse::<Uri>().ok().filter(|uri| matches!(uri.path(), "" | "/") && uri.query().is_none());
        let parts = uri.as_ref().and_then(|uri| Some((uri.scheme_str()?, uri.authority()?.as_str())));
        match parts {
            Some((scheme, site)) if !site.contains('@') && !site.contains('*') => {
                let site = without_usual_port(site, scheme);
                Ok(Self::One(format!("{scheme}://{site}").to_ascii_lowercase()))
            }
            _ => Err(format!(
                "{text:?} is neither an origin, such as https://app.example or http://10.1.2.3:3000, nor *"
            )),
        }
    }
}

/// The permitted origin of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RequestOrigin {
    /// The request has no origin, or the bridge's own.
    Own,
    /// Another allowed origin, with the value for `Access-Control-Allow-Origin`.
    Allowed(HeaderValue),
}

impl RequestOrigin {
    /// Checks the `Origin` header, which only browsers send.
    ///
    /// # Errors
    /// The origin is neither the requested host nor an allowed origin.
    pub(crate) fn validate(
        headers: &HeaderMap,
        base_url: &BaseUrl,
        allowed: &[AllowedOrigin],
    ) -> Result<Self, Problem> {
        let mut origins = headers.get_all(ORIGIN).iter();
        let (first, second) = (origins.next(), origins.next());
        let Some(origin) = first else { return Ok(Self::Own) };
        let text = origin.to_str().ok().filter(|_| second.is_none());
        if text.is_some_and(|text| is_own(text, base_url)) {
            return Ok(Self::Own);
        }
        if text.is_some() && allowed.contains(&AllowedOrigin::Any) {
            return Ok(Self::Allowed(HeaderValue::from_static("*")));
        }
        let is_allowed = |text: &str| {
            allowed.iter().any(|one| matches!(one, AllowedOrigin::One(one) if one.eq_ignore_ascii_case(text)))
        };
        if text.is_some_and(is_allowed) {
            return Ok(Self::Allowed(origin.clone()));
        }
        let detail = "the page's origin is not the requested address; tidemark.http.allowed.origins can allow it, and behind a \
                      proxy tidemark.http.trusted.proxies tells the address that the browser sees";
        Err(Problem::new(Kind::Forbidden, detail).closing())
    }

    /// Returns the response to a CORS preflight request, or `None` for any other request.
    pub(crate) fn preflight(&self, method: &Method, headers: &HeaderMap) -> Option<Response> {
        if *method != Method::OPTIONS || *self == Self::Own || !headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD) {
            return None;
        }
        let mut response = HeaderMap::new();
        response.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET, HEAD, POST, PUT, DELETE"));
        response.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from(PREFLIGHT_AGE_S));
        if let Some(names) = headers.get(ACCESS_CONTROL_REQUEST_HEADERS) {
            response.insert(ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
        }
        Some((StatusCode::NO_CONTENT, response).into_response())
    }

    /// Adds the CORS headers that let the page read the response.
    pub(crate) fn permit(&self, response: &mut HeaderMap) {
        if let Self::Allowed(origin) = self {
            response.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
            response.entry(ACCESS_CONTROL_EXPOSE_HEADERS).or_insert(HeaderValue::from_static("*"));
            response.append(VARY, HeaderValue::from_static("origin"));
        }
    }
}

/// Whether the origin has the requested host, and the same scheme if that is known. The origin `null` never matches.
fn is_own(origin: &str, base_url: &BaseUrl) -> bool {
    let (Some((scheme, site)), Some(host)) = (origin.split_once("://"), &base_url.host) else { return false };
    base_url.scheme.as_ref().is_none_or(|requested| requested.eq_ignore_ascii_case(scheme))
        && without_usual_port(site, scheme).eq_ignore_ascii_case(without_usual_port(host, scheme))
}

fn without_usual_port<'a>(site: &'a str, scheme: &str) -> &'a str {
    let port = match scheme.to_ascii_lowercase().as_str() {
        "http" => ":80",
        "https" => ":443",
        _ => return site,
    };
    site.strip_suffix(port).unwrap_or(site)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn validated(origins: &[&'static str], base_url: &BaseUrl, allowed: &[&str]) -> Option<RequestOrigin> {
        let mut headers = HeaderMap::new();
        for origin in origins {
            headers.append(ORIGIN, HeaderValue::from_static(origin));
        }
        let allowed: Vec<_> = allowed.iter().map(|text| text.parse().unwrap()).collect();
        RequestOrigin::validate(&headers, base_url, &allowed).ok()
    }

    fn at(host: &str, scheme: Option<&str>) -> BaseUrl {
        BaseUrl { host: Some(host.to_owned()), scheme: scheme.map(str::to_owned), ..BaseUrl::default() }
    }

    #[test]
    fn the_same_origin_is_allowed() {
        let edge = at("edge.example:8080", None);
        let own = |origins| validated(origins, &edge, &[]) == Some(RequestOrigin::Own);
        assert!(own(&[]));
        assert!(own(&["http://edge.example:8080"]) && own(&["https://EDGE.example:8080"]));
        for foreign in
            ["http://evil.example", "null", "", "http://edge.example", "edge.example:8080", "http://edge.example:8080/"]
        {
            assert_eq!(validated(&[foreign], &edge, &[]), None, "{foreign}");
        }
        assert_eq!(validated(&["http://edge.example:8080", "http://evil.example"], &edge, &[]), None);
        assert_eq!(validated(&["http://a"], &BaseUrl::default(), &[]), None);
        assert_eq!(validated(&["https://a"], &at("a:443", None), &[]), Some(RequestOrigin::Own));
        assert_eq!(validated(&["https://a"], &at("a:80", None), &[]), None);
        assert_eq!(validated(&["http://a"], &at("a", Some("https")), &[]), None);
    }

    #[test]
    fn settings_allow_other_origins() {
        let edge = at("edge.example", None);
        let allowed = |origin| validated(&[origin], &edge, &["https://App.example:443/", "http://10.1.2.3:3000"]);
        assert_eq!(
            allowed("https://app.example"),
            Some(RequestOrigin::Allowed(HeaderValue::from_static("https://app.example")))
        );
        assert!(allowed("http://10.1.2.3:3000").is_some());
        for foreign in ["http://app.example", "https://app.example.evil", "http://10.1.2.3", "null", "*"] {
            assert_eq!(allowed(foreign), None, "{foreign}");
        }
        assert_eq!(validated(&["null"], &edge, &["*"]), Some(RequestOrigin::Allowed(HeaderValue::from_static("*"))));
        assert_eq!(validated(&["http://edge.example"], &edge, &["*"]), Some(RequestOrigin::Own));
        for text in
            ["", "app.example", "https://*.app.example", "https://app.example/path", "https://", "/", "https://u@a"]
        {
            assert!(text.parse::<AllowedOrigin>().is_err(), "{text}");
        }
    }
}
