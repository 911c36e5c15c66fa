//! ManageMqtt, an API of Tidemark's own. The program that assembles the process has the MQTT broker.

use std::net::IpAddr;

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    mqtt::{
        ADD_BRIDGE, BRIDGES, CLIENTS, DELETE_SESSION, ManageMqttRequest, ManageMqttResponse, NO_PORT, REMOVE_BRIDGE,
        RETAINED, SITE, TOPICS,
    },
    shape::Shape,
};
use tokio::sync::oneshot;

use crate::{
    api::{context::RequestContext, reply::HandlerAction},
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
    /// Takes the response. The work ends when this closes.
    pub respond: oneshot::Sender<ManageMqttResponse>,
}

pub(in crate::api) fn handle(context: &RequestContext, request: ManageMqttRequest) -> HandlerAction {
    let (principal, address, version) =
        (context.connection.principal.clone(), context.connection.peer, context.version);
    let allowed = match (request.action, principal.link_role()) {
        (SITE | RETAINED, Some(LinkRole::CoreMirror)) | (TOPICS, None) => Ok(()),
        (SITE | RETAINED, _) | (_, Some(_)) => Err(ResponseError::ClusterAuthorizationFailed),
        (CLIENTS | BRIDGES, _) => context.authorize_cluster(Operation::Describe),
        _ => context.authorize_cluster(Operation::Alter),
    };
    let failure = |error_code, message: Option<&str>| ManageMqttResponse {
        error_code,
        error_message: message.map(str::to_owned),
        ..Default::default()
    };
    let unavailable = move |text| failure(ResponseError::BrokerNotAvailable.code(), Some(text));
    let mqtt = match (allowed, context.broker.mqtt.get()) {
        (Err(error), _) => Err(failure(error.code(), None)),
        (_, None) => Err(failure(NO_PORT, Some("the broker has no port for MQTT; start it with --mqtt"))),
        _ if context.broker.controller.liveness().own().is_out_of_service => {
            Err(unavailable("the broker is out of service"))
        }
        (_, Some(mqtt)) => Ok(mqtt.clone()),
    };
    let mqtt = match mqtt {
        Ok(mqtt) => mqtt,
        Err(refusal) => return HandlerAction::ready(&refusal, version),
    };
    let is_change = [ADD_BRIDGE, REMOVE_BRIDGE, DELETE_SESSION].contains(&request.action);
    let asking = async move {
        let (respond, response) = oneshot::channel();
        // Each connection has one such request at most.
        let _ = mqtt.send(Box::new(MqttRequest { request, principal, address, respond }));
        response.await.unwrap_or_else(|_| unavailable("the broker is stopping"))
    };
    context.respond_after(is_change, asking, unavailable)
}
