//! Makes the Kafka clients of an impaired broker ask another one.
//!
//! Its metadata may be old, and a client keeps asking the broker to which it is connected. The broker cannot simply refuse
//! all clients, because it may have partitions without another replica, and an operator needs its report.

use kafka_protocol::protocol::Encodable;
use tokio::time::Instant;

use super::{
    context::RequestContext,
    reply::{HandlerAction, Reply},
};

impl RequestContext {
    /// Whether this broker leaves its work to the others.
    pub(super) fn is_impaired(&self) -> bool {
        self.broker.controller.liveness().own().impairment.is_some()
    }

    /// Whether a client outside the brokers may have given up what it began at `begun`, and gone to another broker.
    pub(super) fn may_be_given_up_since(&self, begun: Instant) -> bool {
        self.connection.listener.is_some() && self.broker.controller.liveness().may_be_given_up_since(begun)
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

    /// The clients inside the brokers notice the missing controller, and have no listener.
    fn sends_away(&self) -> bool {
        self.connection.listener.is_some() && self.is_impaired()
    }
}
