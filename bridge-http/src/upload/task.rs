//! The task of an upload. It writes every record that arrives, even if the client is gone, and decides when the status
//! is sent.

use std::{future::poll_fn, sync::Arc, time::Duration};

use axum::{
    http::{header::TRANSFER_ENCODING, request::Parts},
    response::{IntoResponse, Response},
};
use tidemark_client::Traffic;
use tokio::{sync::oneshot, task::coop::has_budget_remaining, time::sleep};

use super::{Results, Source};
use crate::{
    bridge::{Bridge, admission::throttled, expiry::Expiry},
    http::{
        error::{Kind, Problem},
        guard::Exchange,
        preferences,
    },
};

/// A client that sends nothing for this long after a whole record may be waiting for its results.
const PAUSE: Duration = Duration::from_secs(1);
/// A pause inside a record is far more often a slow link, whose upload must not get an early status.
const PAUSE_INSIDE_RECORD: Duration = Duration::from_secs(10);
const PAUSE_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// An upload waits this long for its quota. Proxies commonly give up after a minute without progress.
const THROTTLE_WAIT_MAX: Duration = Duration::from_secs(30);
const THROTTLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs an upload, and returns its response. `head` is that of the request.
pub(crate) async fn run<S: Source>(bridge: Bridge, head: &Parts, source: S) -> Response {
    if let Some(exchange) = head.extensions.get::<Arc<Exchange>>() {
        exchange.allow_long_body();
    }
    let (handler, response) = oneshot::channel();
    let task = Task {
        may_begin_early: head.headers.contains_key(TRANSFER_ENCODING) && !preferences::results_at_end(&head.headers),
        expiry: head.extensions.get().cloned(),
        results: Results::new(bridge.spool_space.for_tenant(bridge.tenant.clone()), S::MEDIA_TYPE, handler),
        bridge,
        source,
    };
    #[allow(clippy::disallowed_methods, reason = "hyper does not poll a response that the client is not reading")]
    tokio::spawn(movable(task.run()));
    response.await.unwrap_or_else(|_| Problem::new(Kind::Internal, "the upload ended unexpectedly").into_response())
}

/// Lets another worker continue a task that has used up its turn. tokio would keep it on its worker until the producer
/// that it has woken there has written its batches, so an upload would use only one core.
fn movable(task: impl Future<Output = ()>) -> impl Future<Output = ()> {
    let mut task = Box::pin(task);
    poll_fn(move |context| {
        let polled = task.as_mut().poll(context);
        if !has_budget_remaining() {
            context.waker().wake_by_ref();
        }
        polled
    })
}

struct Task<S> {
    bridge: Bridge,
    source: S,
    results: Results,
    may_begin_early: bool,
    expiry: Option<Expiry>,
}

impl<S: Source> Task<S> {
    async fn run(mut self) {
        let Err(error) = self.write_all().await else {
            self.source.complete(&mut self.results);
            return self.results.end(None);
        };
        let response = self.source.abort(error, &mut self.results);
        self.results.end(Some(response));
        // A client that is blocked in sending would never read the response.
        tokio::select! {
            () = self.results.sent() => {}
            () = self.source.body().discard() => {}
        }
    }

    async fn write_all(&mut self) -> Result<(), S::Error> {
        let mut compacted = Ok(());
        while let Some(chunk) = self.read().await? {
            // A lack of room matters only if more results follow.
            compacted?;
            self.wait_for_quota().await?;
            self.expiry.as_ref().map_or(Ok(()), Expiry::check)?;
            tokio::select! {
                biased;
                written = self.source.write(chunk, &mut self.results) => written?,
                problem = long_throttle(&self.bridge) => return Err(problem.member("maybe_written", true).into()),
            }
            compacted = self.results.compact();
        }
        Ok(())
    }

    async fn read(&mut self) -> Result<Option<S::Chunk>, S::Error> {
        loop {
            let may_be_waiting = self.may_begin_early && !self.results.has_begun() && self.results.has_lines();
            tokio::select! {
                biased;
                () = self.bridge.stopped() => return Err(stopping().into()),
                chunk = self.source.read() => return chunk,
                () = sleep(PAUSE_CHECK_INTERVAL), if may_be_waiting => {}
            }
            let pause = if self.source.is_inside_record() { PAUSE_INSIDE_RECORD } else { PAUSE };
            if self.source.body().silence() >= pause.min(self.bridge.config.body_timeout / 2) {
                self.results.begin_early();
            }
        }
    }

    /// Waits before a write, because one that waits inside the client would time out with an unknown outcome.
    async fn wait_for_quota(&mut self) -> Result<(), Problem> {
        match self.bridge.session.client.throttled_for(Traffic::Produce) {
            None => Ok(()),
            Some(wait) if wait > THROTTLE_WAIT_MAX => Err(throttled(&self.bridge, wait)),
            Some(wait) => tokio::select! {
                () = self.bridge.stopped() => Err(stopping()),
                () = sleep(wait) => Ok(()),
            },
        }
    }
}

/// Resolves if the broker throttles a write halfway, for longer than an upload waits.
async fn long_throttle(bridge: &Bridge) -> Problem {
    loop {
        sleep(THROTTLE_CHECK_INTERVAL).await;
        if let Some(wait) =
            bridge.session.client.throttled_for(Traffic::Produce).filter(|wait| *wait > THROTTLE_WAIT_MAX)
        {
            return throttled(bridge, wait);
        }
    }
}

fn stopping() -> Problem {
    Problem::new(Kind::BrokerUnavailable, "the bridge is stopping")
}
