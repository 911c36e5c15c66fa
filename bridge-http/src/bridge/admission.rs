//! Runs before every handler that reaches the cluster: finds the caller's session, or responds with 401, 429 or 503.

use std::{io, time::Duration};

use axum::{
    body::{Body, HttpBody},
    extract::Request,
    http::{
        Extensions, HeaderValue, Method, StatusCode,
        header::{AUTHORIZATION, CONTENT_LENGTH, RETRY_AFTER},
        request::Parts,
    },
    response::Response,
};
use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream};
use tidemark_client::{Environment, Traffic};
use tidemark_gateway::{ANONYMOUS, Denial};
use tokio::time::{sleep, timeout};

use super::Bridge;
use crate::http::{
    credential::{self, Source, unauthorized},
    error::{Kind, Problem},
    headers::PRODUCER_EPOCH,
};

const QUOTA_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs `handler` in the session of the caller. `path` is that of the route.
pub(crate) async fn admit<F: Future<Output = Response>>(
    bridge: &Bridge,
    request: Request,
    path: &str,
    handler: impl FnOnce(Request, Bridge) -> F,
) -> Result<Response, Problem> {
    let (mut head, body) = request.into_parts();
    let traffic = traffic(&head.method, path);
    let guard = bridge.probe.as_ref().filter(|_| traffic == Traffic::Other && may_overwrite(&head.method, path));
    let mut doubt = guard.map(|probe| probe.until_in_doubt());
    let (bridge, expires_ms) = authenticate(bridge, &head).await?;
    let expiry = expires_ms.map(|at_ms| Expiry { at_ms, clock: bridge.session.client.environment().clone() });
    if let Some(expiry) = expiry.clone() {
        head.extensions.insert(expiry);
    }
    // The console must open where the fault is, and other nodes must learn that this one has no consumer instances.
    if !path.starts_with("/v1/admin/") && !Source::of(&head.extensions).is_some_and(|source| source.is_peer) {
        let mut segments = path.split('/').zip(head.uri.path().split('/'));
        check_service(&bridge, segments.find(|(name, _)| *name == "{topic}").map(|(_, topic)| topic))?;
    }
    if doubt.as_mut().is_some_and(|doubt| doubt.now_or_never().is_some()) {
        let detail =
            "the broker is or has just been unreachable, so this request may be old; nothing was changed, so repeat it";
        return Err(Problem::new(Kind::BrokerUnavailable, detail).closing());
    }
    check_quota(&bridge, traffic)?;
    let may_log_in = !head.headers.contains_key(AUTHORIZATION)
        && &*bridge.session.principal == ANONYMOUS
        && bridge.host.logins.as_ref().is_some_and(|logins| logins.checks_credentials());
    if may_log_in {
        head.extensions.insert(Denials { may_log_in });
    }
    // A stale epoch is the only other cause of a 403.
    let finish = |response: Response| match response.status() {
        StatusCode::FORBIDDEN if may_log_in && !response.headers().contains_key(PRODUCER_EPOCH) => Err(unauthorized()),
        _ => Ok(end_at_expiry(response, expiry.as_ref())),
    };
    let mut handling = std::pin::pin!(handler(Request::from_parts(head, body), bridge.clone()));
    // A broker can throttle a read halfway, for minutes. Unlike a write or a poll, a read can be abandoned then.
    while traffic == Traffic::Fetch && !path.starts_with("/consumers/") && !path.starts_with("/v1/groups/") {
        match timeout(QUOTA_CHECK_INTERVAL, &mut handling).await {
            Ok(response) => return finish(response),
            Err(_) => check_quota(&bridge, traffic)?,
        }
    }
    finish(match doubt {
        Some(doubt) => unless_given_up(doubt, handling).await?,
        None => handling.await,
    })
}

/// Lets a change take no further step after a freeze, because its client may have made a newer one at another broker.
async fn unless_given_up(
    doubt: BoxFuture<'_, ()>,
    change: impl Future<Output = Response>,
) -> Result<Response, Problem> {
    tokio::select! {
        biased;
        () = doubt => {}
        response = change => return Ok(response),
    }
    let detail = "the broker has been unreachable, so it has given this change up; it may have been made in part or in full, so repeat it";
    Err(Problem::new(Kind::BrokerUnavailable, detail).closing())
}

/// Fails if the bridge's broker is out of service. The client's next connection may lead to another one.
pub(crate) fn check_service(bridge: &Bridge, topic: Option<&str>) -> Result<(), Problem> {
    let outage = bridge.probe.as_ref().and_then(|probe| probe.outage(topic));
    outage.map_or(Ok(()), |cause| Err(Problem::new(Kind::BrokerUnavailable, cause).closing()))
}

/// Whether a request that has waited through a freeze could undo a newer one. Receipts and consumer instances expire instead.
fn may_overwrite(method: &Method, path: &str) -> bool {
    !method.is_safe() && !path.starts_with("/consumers/") && !path.contains("/queues/")
}

fn check_quota(bridge: &Bridge, traffic: Traffic) -> Result<(), Problem> {
    bridge.session.throttled_for(traffic).map_or(Ok(()), |wait| Err(throttled(bridge, wait)))
}

/// The problem for a caller that must wait for its quota.
pub(crate) fn throttled(bridge: &Bridge, wait: Duration) -> Problem {
    let seconds = wait.as_secs() + 1;
    let detail = format!("{} has exceeded a quota; retry in {seconds} s", bridge.session.principal);
    Problem::new(Kind::Throttled, detail).header(RETRY_AFTER, HeaderValue::from(seconds))
}

/// Returns the session of the caller, and the time at which its credential expires.
async fn authenticate(bridge: &Bridge, head: &Parts) -> Result<(Bridge, Option<i64>), Problem> {
    let Some(logins) = &bridge.host.logins else { return Ok((bridge.clone(), None)) };
    let logins = credential::connection_logins(head, &bridge.config.trusted_proxies).unwrap_or(logins);
    let (credential, address) = credential::read(head, &bridge.config.trusted_proxies, logins.checks_credentials())?;
    match bridge.sessions.log_in(&**logins, credential, address).await {
        Ok((session, expires_ms)) => Ok((bridge.with_session(session), expires_ms)),
        Err(Denial::Rejected) => Err(unauthorized()),
        // A renewed certificate needs a new connection.
        Err(Denial::Expired) => Err(unauthorized().closing()),
        Err(Denial::Unavailable(error)) => Err(error.into()),
    }
}

/// Returns the quota that a route uses. A caller that has written too much can still read and commit.
fn traffic(method: &Method, path: &str) -> Traffic {
    let has_records = path.contains("/records") || path.starts_with("/v1/ds/") || path.contains("/keys/");
    match *method {
        Method::GET if path.contains("/report/") => Traffic::Produce,
        Method::GET if has_records => Traffic::Fetch,
        Method::POST if [":read", ":receive", ":plot"].iter().any(|verb| path.ends_with(verb)) => Traffic::Fetch,
        Method::POST if path.starts_with("/v1/groups/") => Traffic::Other,
        Method::POST | Method::PUT if has_records || path.starts_with("/topics/") => Traffic::Produce,
        _ => Traffic::Other,
    }
}

/// Cuts off a streamed response when the caller's credential expires. The client can resume with a new one.
fn end_at_expiry(response: Response, expiry: Option<&Expiry>) -> Response {
    let is_stream =
        || response.body().size_hint().exact().is_none() && !response.headers().contains_key(CONTENT_LENGTH);
    let Some(expiry) = expiry.filter(|_| is_stream()) else {
        return response;
    };
    let expiry = Box::pin(sleep(expiry.time_left()));
    response.map(|body| {
        Body::from_stream(stream::try_unfold((body.into_data_stream(), expiry), |(mut body, mut expiry)| async {
            // An error, unlike a regular end, shows the client that the response is incomplete.
            let next = tokio::select! {
                biased;
                () = &mut expiry => return Err(io::Error::other("the credential has expired")),
                next = body.next() => next.transpose().map_err(io::Error::other)?,
            };
            Ok(next.map(|bytes| (bytes, (body, expiry))))
        }))
    })
}

/// A request extension with the time at which the caller's credential expires, for requests that can run for long.
#[derive(Debug, Clone)]
pub(crate) struct Expiry {
    at_ms: i64,
    clock: Environment,
}

impl Expiry {
    /// Fails with 401 once the credential has expired.
    pub(crate) fn check(&self) -> Result<(), Problem> {
        if self.time_left().is_zero() { Err(unauthorized()) } else { Ok(()) }
    }

    fn time_left(&self) -> Duration {
        Duration::from_millis(self.at_ms.saturating_sub(self.clock.now_ms()).try_into().unwrap_or(0))
    }
}

/// A request extension for handlers that report a denial inside a response with the results of other records.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Denials {
    may_log_in: bool,
}

impl Denials {
    pub(crate) fn of(extensions: &Extensions) -> Self {
        extensions.get().copied().unwrap_or_default()
    }

    /// Turns a denial into 401 for an anonymous caller. Clients such as wget send their password only after that.
    pub(crate) fn challenge(self, problem: Problem) -> Problem {
        if self.may_log_in && problem.kind() == Kind::Forbidden { unauthorized() } else { problem }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_endless_response_fails_when_the_credential_expires() {
        let events = stream::iter([io::Result::Ok("event")]).chain(stream::pending());
        let clock = Environment::default();
        let in_an_hour = Expiry { at_ms: clock.now_ms() + 3_600_000, clock };
        let mut body =
            end_at_expiry(Response::new(Body::from_stream(events)), Some(&in_an_hour)).into_body().into_data_stream();
        assert_eq!(body.next().await.unwrap().unwrap(), "event");
        assert!(body.next().await.unwrap().is_err());
    }
}
