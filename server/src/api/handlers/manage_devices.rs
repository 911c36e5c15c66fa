//! ManageDevices, an API of Tidemark's own. The program that assembles the process has the registry, which also decides
//! about the permission, because a tenant's own user needs none on the cluster.

use std::net::IpAddr;

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    devices::{ManageDevicesRequest, ManageDevicesResponse},
    shape::Shape,
};
use tokio::sync::oneshot;

use crate::{
    api::{context::RequestContext, reply::HandlerAction},
    auth::Principal,
};

pub(in crate::api) static REQUEST: Shape = ManageDevicesRequest::SHAPE;

/// A request on its way to the registry.
#[derive(Debug)]
pub struct DeviceRequest {
    /// The request.
    pub request: ManageDevicesRequest,
    /// The client.
    pub principal: Principal,
    /// Its address.
    pub address: IpAddr,
    /// Takes the response. The work ends when this closes.
    pub respond: oneshot::Sender<ManageDevicesResponse>,
}

pub(in crate::api) fn handle(context: &RequestContext, request: ManageDevicesRequest) -> HandlerAction {
    let (principal, address, version) =
        (context.connection.principal.clone(), context.connection.peer, context.version);
    if principal.link_role().is_some() {
        let (error_code, body) = (
            ResponseError::ClusterAuthorizationFailed.code(),
            r#"{"error":"devices cannot be managed over the edge link"}"#,
        );
        return HandlerAction::ready(
            &ManageDevicesResponse { error_code, status: 403, headers: Vec::new(), body: body.into() },
            version,
        );
    }
    let failure = |text: &str| {
        let body = format!(r#"{{"error":"{text}"}}"#).into();
        ManageDevicesResponse { status: 503, body, ..Default::default() }
    };
    // A command for a device ends with its client, because it mostly waits.
    let is_change = request.method != "GET" && request.resource != "commands";
    let (broker, (respond, response)) = (context.broker.clone(), oneshot::channel());
    let asking = async move {
        if let Some(registry) = broker.devices.get() {
            // Each connection has one such request at most.
            let _ = registry.send(Box::new(DeviceRequest { request, principal, address, respond }));
        } else {
            drop(respond);
        }
        response.await.unwrap_or_else(|_| failure("the broker is starting or stopping; try again"))
    };
    context.respond_after(is_change, asking, failure)
}
