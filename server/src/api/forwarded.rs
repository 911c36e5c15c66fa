//! Forwards requests to the controller, and handles those that other brokers forward.
//!
//! A request is handled locally if this broker is the controller. While the controller changes, the request is retried
//! until its timeout. A standalone broker never forwards.

use std::{net::Ipv4Addr, pin::pin, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    messages::ApiKey,
    protocol::{Decodable, Request},
};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{
    between_brokers,
    context::{BrokerServices, ConnectionInfo, RequestContext},
    dispatch::{Api, ValidRequest},
    forward::{Forward, ForwardError},
    peer_request::PeerRequest,
    propagation,
    reply::{HandlerAction, Part, Reply},
};
use crate::{auth::Principal, controller::Role};

/// The pause between two attempts.
const RETRY: Duration = Duration::from_millis(50);
/// How long after the request's timeout a change that has already started may take.
const FINISH: Duration = Duration::from_secs(30);
/// The range to which a request's timeout is clamped.
const WAIT_MS: std::ops::RangeInclusive<i32> = 1_000..=60_000;
/// The timeout of requests that have none, as Kafka's `controller.socket.timeout.ms`.
pub(super) const WAIT_DEFAULT_MS: i32 = 30_000;
/// The forwarded requests that change nothing.
const READING_APIS: [i16; 2] = [ApiKey::DescribeQuorum as i16, ApiKey::ListPartitionReassignments as i16];

/// A request that the controller must handle.
pub(super) struct ControllerRequest {
    pub(super) api: &'static Api,
    pub(super) context: RequestContext,
    pub(super) forward: Arc<dyn Forward>,
    /// The request as received, without the length prefix.
    pub(super) frame: Bytes,
    /// The request without its header.
    pub(super) body: Bytes,
    pub(super) timeout_ms: i32,
}

impl ControllerRequest {
    /// Waits for the controller's response.
    pub(super) fn action(self) -> HandlerAction {
        HandlerAction::Exclusive(Box::pin(self.response()))
    }

    /// Returns the controller's response, or this broker's NOT_CONTROLLER after the timeout or when it sends the client away.
    pub(super) async fn response(self) -> Result<Reply, String> {
        let wait_ms = self.timeout_ms.clamp(*WAIT_MS.start(), *WAIT_MS.end());
        let begun = Instant::now();
        let deadline = begun + Duration::from_millis(wait_ms.unsigned_abs().into());
        let controller = self.context.broker.controller.clone();
        let mut impaired = pin!(controller.liveness().until_next(|view| view.own.impairment.is_some()));
        let mut hint = None;
        loop {
            let (role, may_be_old) = (controller.role(), self.may_undo_newer_change(begun));
            let last = match (role, hint.take()) {
                (Role::Alone | Role::Active { .. }, _) => {
                    let finished = timeout_at(deadline + FINISH, self.handle_locally()).await;
                    Some(finished.map_err(|_| format!("{} timed out on the controller", self.api.name))??)
                }
                _ if may_be_old => None,
                (Role::Observer { leader: None }, None) => None,
                (Role::Observer { leader: Some(leader) }, None) | (Role::Observer { .. }, Some(leader)) => {
                    match timeout_at(deadline, self.ask(leader)).await {
                        Ok(Ok(body)) => return Ok(Reply { parts: vec![Part::Bytes(body)], ..Reply::default() }),
                        Ok(Err(ForwardError::NotController { leader: other })) => {
                            hint = other.filter(|other| *other != leader && *other != controller.node_id());
                        }
                        Ok(Err(error)) => {
                            let api = self.api.name;
                            tracing::debug!(api, leader, %error, "the request could not be forwarded to the controller");
                        }
                        Err(_) => {}
                    }
                    None
                }
            };
            if let Some(reply) = last.filter(|reply| !reply.not_controller) {
                return Ok(reply);
            }
            // The client has a better chance at another broker.
            if may_be_old || Instant::now() >= deadline || controller.liveness().own().is_out_of_service {
                return self.handle_locally().await;
            }
            tokio::select! {
                biased;
                // The connection is about to close, or its caller has given the change up.
                () = &mut impaired => return self.handle_locally().await,
                () = controller.role_changed(role) => {}
                () = sleep(RETRY) => {}
            }
        }
    }

    /// Whether the client may have given this change up, and made a newer one at another broker. Its connection does not tell,
    /// because librdkafka keeps that open after a timeout. A broker that is still the controller has missed no change.
    fn may_undo_newer_change(&self, begun: Instant) -> bool {
        !READING_APIS.contains(&self.api.key) && self.context.may_be_given_up_since(begun)
    }

    /// A change waits even for a replaced controller, which may have made it. Its repetition could then fail.
    async fn ask(&self, leader: i32) -> Result<Bytes, ForwardError> {
        let (controller, call) = (&self.context.broker.controller, self.send_to(leader));
        // A leader that is known only from a hint has not been replaced.
        if !READING_APIS.contains(&self.api.key) || controller.active_controller() != Some(leader) {
            return call.await;
        }
        controller.unless_replaced(leader, call).await.unwrap_or(Err(ForwardError::NotController { leader: None }))
    }

    /// Sends the request with the client's identity. A controller of an older release refuses the envelope. It gets the
    /// plain request instead, unless ACLs are on, which it would not enforce.
    async fn send_to(&self, controller: i32) -> Result<Bytes, ForwardError> {
        let client = &self.context.connection;
        let envelope = PeerRequest::Envelope {
            principal: client.principal.clone(),
            address: client.peer,
            is_encrypted: client.is_encrypted,
            frame: self.frame.clone(),
        };
        match self.forward.forward(controller, envelope.encode()).await {
            Err(ForwardError::Refused(_)) if self.context.may_do_anything() => {
                self.forward.forward(controller, self.frame.clone()).await
            }
            result => result,
        }
    }

    async fn handle_locally(&self) -> Result<Reply, String> {
        self.api.handle(&self.context, self.body.clone())?.reply().await
    }
}

/// Handles a message from another broker and returns the response body. A forwarded request runs with the original
/// client's principal and address.
///
/// # Errors
/// This broker is not the controller or does not support the request. Nothing was changed.
pub async fn handle_forwarded(broker: &Arc<BrokerServices>, from: i32, frame: Bytes) -> Result<Bytes, ForwardError> {
    let refused = |why: String| ForwardError::Refused(why);
    let (frame, client) = match PeerRequest::decode(frame).ok_or_else(|| refused("the message is malformed".into()))? {
        PeerRequest::Plain(frame) => (frame, None),
        PeerRequest::Envelope { principal, address, is_encrypted, frame } => {
            let mut client = ConnectionInfo::new("".into(), 0, address).with_principal(principal);
            client.is_encrypted = is_encrypted;
            (frame, Some(client))
        }
        PeerRequest::AwaitMetadata(offset) => {
            // The sender's timeout is shorter, so it reports a broker that stays behind.
            let reached = timeout(2 * propagation::WAIT_MAX, broker.controller.image_handle().reached(offset)).await;
            return reached.map(|()| Bytes::new()).map_err(|_| refused("the metadata has not arrived".into()));
        }
    };
    let validated = ValidRequest::of(frame).map_err(|refusal| refused(refusal.to_string()))?;
    let is_inter_broker = between_brokers::INTER_BROKER_APIS.contains(&validated.api.key);
    if validated.api.forwarded.is_none() && !is_inter_broker {
        return Err(refused(format!("{} cannot be forwarded", validated.api.name)));
    }
    let not_controller = || ForwardError::NotController {
        leader: broker.controller.active_controller().filter(|leader| *leader != broker.node_id),
    };
    if !is_inter_broker && matches!(broker.controller.role(), Role::Observer { .. }) {
        return Err(not_controller());
    }
    // An older release forwards without an envelope, and all of its clients are anonymous.
    let connection = client
        .unwrap_or_else(|| without_address(if is_inter_broker { Principal::broker() } else { Principal::anonymous() }));
    let context = RequestContext {
        received_by: from,
        ..RequestContext::new(broker, Arc::new(connection), (validated.api.key, validated.version), validated.client_id)
    };
    let reply = validated.api.handle(&context, validated.body).map_err(refused)?.reply().await.map_err(refused)?;
    if reply.not_controller {
        return Err(not_controller());
    }
    let mut body = BytesMut::with_capacity(reply.len());
    for part in reply.parts {
        match part {
            Part::Bytes(bytes) => body.extend_from_slice(&bytes),
            Part::File { .. } => return Err(refused("a response with records cannot be forwarded".into())),
        }
    }
    Ok(body.freeze())
}

pub(super) fn without_address(principal: Principal) -> ConnectionInfo {
    ConnectionInfo::new("".into(), 0, Ipv4Addr::UNSPECIFIED.into()).with_principal(principal)
}

/// Sends a request to the controller with the broker's own principal.
pub(super) async fn ask_controller<R: Request>(
    context: &RequestContext,
    request: &R,
    timeout_ms: i32,
) -> Result<R::Response, String> {
    let version = R::VERSIONS.max;
    let frame = between_brokers::frame(request, version)?;
    let ValidRequest { api, body, .. } = ValidRequest::of(frame.clone()).map_err(|refusal| refusal.to_string())?;
    let context =
        RequestContext::new(&context.broker, Arc::new(without_address(Principal::broker())), (api.key, version), None);
    let reply = match context.broker.forward.clone() {
        Some(forward) => ControllerRequest { api, context, forward, frame, body, timeout_ms }.response().await?,
        None => api.handle(&context, body)?.reply().await?,
    };
    let Some(Part::Bytes(mut response)) = reply.parts.into_iter().next() else { return Err("no answer".into()) };
    R::Response::decode(&mut response, version).map_err(|error| error.to_string())
}
