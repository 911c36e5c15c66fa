//! Makes the Kafka clients of an impaired broker ask another one.
//!
//! Its metadata may be old, and a client keeps asking the broker to which it is connected. The broker cannot simply refuse
//! all clients, because it may have partitions without another replica, and an operator needs its report.

use kafka_protocol::protocol::Encodable;
use tokio::sync::oneshot;

use super::{
    context::RequestContext,
    reply::{HandlerAction, Reply},
};
use crate::tasks::{self, TaskKind};

impl RequestContext {
    /// Whether this broker leaves its work to the others.
    pub(super) fn is_impaired(&self) -> bool {
        self.broker.controller.liveness().own().impairment.is_some()
    }

    /// Responds to a search for leaders. An impaired broker then closes the connection, if others may know better.
    pub(super) fn respond_or_send_away(&self, response: &impl Encodable, may_be_old: bool) -> HandlerAction {
        let is_last = may_be_old && self.sends_away();
        match Reply::encode(response, self.version) {
            Ok(reply) => HandlerAction::Ready(Reply { is_last, ..reply }),
            Err(why) => HandlerAction::Close(why),
        }
    }

    /// Does the same after a request that clients repeat at one broker until its controller answers.
    pub(super) fn then_send_away(&self, action: HandlerAction) -> HandlerAction {
        if !self.sends_away() {
            return action;
        }
        HandlerAction::Exclusive(Box::pin(async move { Ok(Reply { is_last: true, ..action.reply().await? }) }))
    }

    /// Completes a change even if its client leaves. Resolves to `None` if this broker has had to give it up.
    pub(super) fn complete_change<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        change: F,
    ) -> impl Future<Output = Option<T>> + use<T, F> {
        let (liveness, (mut respond, response)) = (self.broker.controller.liveness().clone(), oneshot::channel());
        tasks::spawn(TaskKind::Decision, async move {
            if let Some(made) = liveness.unless_given_up(respond.closed(), change).await {
                let _ = respond.send(made);
            }
        });
        async { response.await.ok() }
    }

    /// The clients inside the brokers notice the missing controller, and have no listener.
    fn sends_away(&self) -> bool {
        self.connection.listener.is_some() && self.is_impaired()
    }
}
