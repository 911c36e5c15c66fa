//! ManageMqtt, an API of Tidemark's own. The program that assembles the process has the MQTT broker.

use std::net::IpAddr;

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    mqtt::{BRIDGES, CLIENTS, INHERIT, ManageMqttRequest, ManageMqttResponse, NO_PORT, RETAINED, SITE, TOPICS},
    shape::Shape,
};
use tokio::sync::oneshot;

use crate::{
    api::{
        context::RequestContext,
        reply::{HandlerAction, Reply},
    },
    auth::{LinkRole, Principal},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = ManageMqttRequest::SHAPE;

/// A permitted request on its way to the MQTT broker.
#[derive(Debug)]
pub struct MqttRequest {
    /// The request.
    pub request: ManageMqttRequest,
    /// The client.
    pub principal: Principal,
    /// Its address.
    pub address: IpAddr,
    /// Takes the response.
    pub respond: oneshot::Sender<ManageMqttResponse>,
}

pub(in crate::api) fn handle(context: &RequestContext, request: ManageMqttRequest) -> HandlerAction {
    let (principal, address, version) =
        (context.connection.principal.clone(), context.connection.peer, context.version);
    let allowed = match (request.action, principal.link_role()) {
        (SITE | RETAINED | INHERIT, Some(LinkRole::CoreMirror)) | (TOPICS, None) => Ok(()),
        (SITE | RETAINED | INHERIT, _) | (_, Some(_)) => Err(ResponseError::ClusterAuthorizationFailed),
        (CLIENTS | BRIDGES, _) => context.authorize_cluster(Operation::Describe),
        _ => context.authorize_cluster(Operation::Alter),
    };
    let failure = |error_code, message: Option<&str>| ManageMqttResponse {
        error_code,
        error_message: message.map(str::to_owned),
        ..Default::default()
    };
    let (respond, response) = oneshot::channel();
    match (allowed, context.broker.mqtt.get()) {
        (Err(error), _) => _ = respond.send(failure(error.code(), None)),
        (_, None) => _ = respond.send(failure(NO_PORT, Some("the broker has no port for MQTT; start it with --mqtt"))),
        _ if context.broker.controller.liveness().own().is_out_of_service => {
            _ = respond.send(failure(ResponseError::BrokerNotAvailable.code(), Some("the broker is out of service")));
        }
        // Each connection has one such request at most.
        (_, Some(mqtt)) => _ = mqtt.send(Box::new(MqttRequest { request, principal, address, respond })),
    }
    HandlerAction::Exclusive(Box::pin(async move {
        let stopping = |_| failure(ResponseError::BrokerNotAvailable.code(), Some("the broker is stopping"));
        Reply::encode(&response.await.unwrap_or_else(stopping), version)
    }))
}
