//! Runs before every handler that reaches the cluster: finds the caller's session, or responds with 401, 429 or 503.

use std::time::Duration;

use axum::{
    extract::Request,
    http::{
        Extensions, HeaderValue, Method, StatusCode,
        header::{AUTHORIZATION, RETRY_AFTER},
        request::Parts,
    },
    response::Response,
};
use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::Traffic;
use tidemark_gateway::{ANONYMOUS, Denial};
use tokio::time::timeout;

use super::{Bridge, expiry::Expiry};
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
    let checks_logins = bridge.host.logins.as_ref().is_some_and(|logins| logins.checks_credentials());
    let watch = bridge.broker.as_ref().filter(|_| checks_logins).map(|broker| broker.watch_login());
    let (bridge, expires_ms) = authenticate(bridge, &head).await?;
    let ended = watch.and_then(|watch| watch(&bridge.session.principal));
    let expiry = Expiry::new(expires_ms, bridge.session.client.environment(), ended, bridge.take_request()?);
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
    let may_log_in =
        !head.headers.contains_key(AUTHORIZATION) && &*bridge.session.principal == ANONYMOUS && checks_logins;
    if may_log_in {
        head.extensions.insert(Denials { may_log_in });
    }
    // A stale epoch is the only other cause of a 403.
    let finish = |response: Response| match response.status() {
        StatusCode::FORBIDDEN if may_log_in && !response.headers().contains_key(PRODUCER_EPOCH) => Err(unauthorized()),
        _ => Ok(match expiry.clone() {
            Some(expiry) => expiry.guard(response),
            None => response,
        }),
    };
    let handling = std::pin::pin!(handler(Request::from_parts(head, body), bridge.clone()));
    let mut handling = std::pin::pin!(Expiry::unless_ended(expiry.as_ref(), handling));
    // A broker can throttle a read halfway, for minutes. Unlike a write or a poll, a read can be abandoned then.
    while traffic == Traffic::Fetch && !path.starts_with("/consumers/") && !path.starts_with("/v1/groups/") {
        match timeout(QUOTA_CHECK_INTERVAL, &mut handling).await {
            Ok(response) => return finish(response?),
            Err(_) => check_quota(&bridge, traffic)?,
        }
    }
    finish(match doubt {
        Some(doubt) => unless_given_up(doubt, handling).await?,
        None => handling.await?,
    })
}

/// Lets a change take no further step after a freeze, because its client may have made a newer one at another broker.
async fn unless_given_up(
    doubt: BoxFuture<'_, ()>,
    change: impl Future<Output = Result<Response, Problem>>,
) -> Result<Response, Problem> {
    tokio::select! {
        biased;
        () = doubt => {}
        response = change => return response,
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
pub(crate) async fn authenticate(bridge: &Bridge, head: &Parts) -> Result<(Bridge, Option<i64>), Problem> {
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
