//! Makes the Kafka clients of an impaired broker ask another one.
//!
//! Its metadata may be old, and a client keeps asking the broker to which it is connected. The broker cannot simply refuse
//! all clients, because it may have partitions without another replica, and an operator needs its report.

use kafka_protocol::protocol::Encodable;
use tidemark_wire::CHANGE_GIVEN_UP;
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

    /// Responds with the result of `work`. A change is completed even if its client leaves, unless this broker has to give it
    /// up. `failure` then makes the response.
    pub(super) fn respond_after<T: Encodable + Send + 'static>(
        &self,
        is_change: bool,
        work: impl Future<Output = T> + Send + 'static,
        failure: impl FnOnce(&'static str) -> T + Send + 'static,
    ) -> HandlerAction {
        let version = self.version;
        if !is_change {
            return HandlerAction::Exclusive(Box::pin(async move { Reply::encode(&work.await, version) }));
        }
        let (liveness, (mut respond, response)) = (self.broker.controller.liveness().clone(), oneshot::channel());
        tasks::spawn(TaskKind::Decision, async move {
            if let Some(made) = liveness.unless_given_up(respond.closed(), work).await {
                let _ = respond.send(made);
            }
        });
        HandlerAction::Exclusive(Box::pin(async move {
            Reply::encode(&response.await.unwrap_or_else(|_| failure(CHANGE_GIVEN_UP)), version)
        }))
    }

    /// The clients inside the brokers notice the missing controller, and have no listener.
    fn sends_away(&self) -> bool {
        self.connection.listener.is_some() && self.is_impaired()
    }
}
