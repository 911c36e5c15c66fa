//! Ends a request or a streamed response when its credential expires, or when the broker ends the caller's login.

use std::{io, sync::Arc, time::Duration};

use axum::{
    body::{Body, HttpBody},
    http::header::CONTENT_LENGTH,
    response::Response,
};
use futures_util::{
    FutureExt, StreamExt,
    future::{OptionFuture, Shared},
    stream,
};
use http_body_util::{BodyStream, StreamBody};
use tidemark_client::Environment;
use tidemark_server_gateway::LoginEnd;
use tidemark_system::shares::Share;
use tokio::time::sleep;

use crate::http::{credential::unauthorized, error::Problem};

/// A request extension that says how long the caller's login holds, for requests that can run for long.
#[derive(Clone)]
pub(crate) struct Expiry {
    at_ms: Option<i64>,
    clock: Environment,
    ended: Option<Shared<LoginEnd>>,
    /// The request counts against its tenant for as long as any clone exists.
    _part: Option<Arc<Share>>,
}

impl Expiry {
    /// Returns nothing for a login that never ends.
    pub(super) fn new(
        at_ms: Option<i64>,
        clock: &Environment,
        ended: Option<LoginEnd>,
        part: Option<Share>,
    ) -> Option<Self> {
        let may_end = at_ms.is_some() || ended.is_some();
        may_end.then(|| Self {
            at_ms,
            clock: clock.clone(),
            ended: ended.map(FutureExt::shared),
            _part: part.map(Arc::new),
        })
    }

    /// Fails with 401 once the login has ended.
    pub(crate) fn check(&self) -> Result<(), Problem> {
        let has_ended = self.ended.clone().is_some_and(|ended| ended.now_or_never().is_some());
        if has_ended || self.time_left() == Some(Duration::ZERO) { Err(unauthorized()) } else { Ok(()) }
    }

    fn time_left(&self) -> Option<Duration> {
        self.at_ms.map(|at_ms| Duration::from_millis(at_ms.saturating_sub(self.clock.now_ms()).try_into().unwrap_or(0)))
    }

    /// Runs a handler unless the broker ends the login first. A credential that expires lets it finish.
    pub(super) async fn unless_ended<T>(
        expiry: Option<&Self>,
        handling: impl Future<Output = T>,
    ) -> Result<T, Problem> {
        let ended = OptionFuture::from(expiry.and_then(|expiry| expiry.ended.clone()));
        tokio::select! {
            biased;
            Some(_) = ended => Err(unauthorized().closing()),
            done = handling => Ok(done),
        }
    }

    async fn until_over(self) -> &'static str {
        tokio::select! {
            Some(reason) = OptionFuture::from(self.ended.clone()) => reason,
            Some(()) = OptionFuture::from(self.time_left().map(sleep)) => "the credential has expired",
        }
    }

    /// Cuts off a streamed response at the end of the login. The client can resume with a new one.
    pub(super) fn guard(self, response: Response) -> Response {
        if response.body().size_hint().exact().is_some() || response.headers().contains_key(CONTENT_LENGTH) {
            return response;
        }
        let end = Box::pin(self.until_over());
        response.map(|body| {
            let frames = stream::try_unfold((BodyStream::new(body), end), |(mut body, mut end)| async {
                // An error, unlike a regular end, shows the client that the response is incomplete.
                let next = tokio::select! {
                    biased;
                    reason = &mut end => return Err(io::Error::other(reason)),
                    next = body.next() => next.transpose().map_err(io::Error::other)?,
                };
                Ok(next.map(|frame| (frame, (body, end))))
            });
            Body::new(StreamBody::new(frames))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_endless_response_fails_when_the_credential_expires() {
        let events = stream::iter([io::Result::Ok("event")]).chain(stream::pending());
        let clock = Environment::default();
        let in_an_hour = Expiry::new(Some(clock.now_ms() + 3_600_000), &clock, None, None).unwrap();
        let mut body = in_an_hour.guard(Response::new(Body::from_stream(events))).into_body().into_data_stream();
        assert_eq!(body.next().await.unwrap().unwrap(), "event");
        assert!(body.next().await.unwrap().is_err());
    }
}
