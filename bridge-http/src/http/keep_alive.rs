//! Says how long a connection stays open between two requests, so that clients open a new one in time.

use std::time::Duration;

use hyper::{
    Request, Version,
    header::{CONNECTION, HeaderMap, HeaderName, HeaderValue},
};

const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");
/// Added to the announced timeout, because a request that was sent in time may still be in transit.
pub(crate) const GRACE: Duration = Duration::from_secs(2);

/// Whether the client would send another request on this connection.
pub(crate) fn is_wanted<B>(request: &Request<B>) -> bool {
    let has_token = |word| has(request.headers(), word);
    !has_token("close") && (request.version() >= Version::HTTP_11 || has_token("keep-alive"))
}

/// Returns the header's value for a timeout, unless that is less than a second.
pub(crate) fn announcement(idle: Duration) -> Option<HeaderValue> {
    HeaderValue::try_from(format!("timeout={}", idle.as_secs())).ok().filter(|_| idle.as_secs() > 0)
}

/// Adds the announcement to a response, unless that ends the connection.
pub(crate) fn announce(headers: &mut HeaderMap, announcement: &HeaderValue) {
    if !has(headers, "close") {
        headers.insert(CONNECTION, const { HeaderValue::from_static("keep-alive") });
        headers.insert(KEEP_ALIVE, announcement.clone());
    }
}

/// Lets a response end the connection.
pub(crate) fn refuse(headers: &mut HeaderMap) {
    headers.insert(CONNECTION, const { HeaderValue::from_static("close") });
}

fn has(headers: &HeaderMap, word: &str) -> bool {
    let lines = headers.get_all(CONNECTION).iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).any(|option| option.trim().eq_ignore_ascii_case(word))
}
