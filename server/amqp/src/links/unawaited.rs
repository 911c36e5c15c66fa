//! Reports the refused messages of senders that do not wait for outcomes, and may thus believe that they have arrived.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::wire::health::Loss;
use tidemark_server_gateway::Actor;

use super::{Client, Sent, Services};
use crate::{
    address::Address,
    fault::{Fault, LIMIT, Outcome, TOO_LARGE, UNAVAILABLE},
};

/// An outcome that is still awaited after its connection has ended.
struct Watched(Arc<Services>, Option<BoxFuture<'static, Outcome>>);

impl Future for Watched {
    type Output = Outcome;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Outcome> {
        let outcome = ready!(self.1.as_mut().map_or(Poll::Pending, |outcome| outcome.poll_unpin(context)));
        self.1 = None;
        Poll::Ready(outcome)
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        if let Some(outcome) = self.1.take() {
            self.0.cluster.spawn(outcome.map(drop).boxed());
        }
    }
}

impl Services {
    pub(super) fn report_dropped(&self, Actor { principal, address }: &Actor, target: Option<&str>, cause: &Fault) {
        let target = target.map(|name| format!(", for {name:?}")).unwrap_or_default();
        let message = format!(
            "the broker has not accepted messages of AMQP or STOMP whose senders may not have waited for the result; the last \
             came from {principal} at {address}{target}: {cause}"
        );
        self.cluster.broker.report_more_lost(Loss::counted("amqp/refused".to_owned(), 1, message));
    }
}

impl Sent {
    /// Reports a refusal by a limit or an outage. Others are left out, so that a client without permissions cannot fail the check.
    pub fn unawaited(self, client: &Client, target: Option<Arc<Address>>) -> Self {
        let (services, actor, is_stored) = (client.services.clone(), client.access.actor.clone(), self.is_stored);
        let outcome = self.outcome.inspect(move |outcome| {
            if let Outcome::Rejected(fault) = outcome
                && (fault.is(TOO_LARGE) || fault.is(LIMIT) || (is_stored && fault.is(UNAVAILABLE)))
            {
                services.report_dropped(&actor, target.as_deref().map(Address::name), fault);
            }
        });
        let outcome = outcome.boxed();
        Self {
            is_stored,
            outcome: if is_stored { Watched(client.services.clone(), Some(outcome)).boxed() } else { outcome },
        }
    }
}
