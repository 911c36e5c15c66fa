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
    api::{
        context::RequestContext,
        reply::{HandlerAction, Reply},
    },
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
    /// Takes the response.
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
    let (respond, response) = oneshot::channel();
    if let Some(registry) = context.broker.devices.get() {
        // Each connection has one such request at most.
        let _ = registry.send(Box::new(DeviceRequest { request, principal, address, respond }));
    }
    HandlerAction::Exclusive(Box::pin(async move {
        let body = r#"{"error":"the broker is starting or stopping; try again"}"#.into();
        Reply::encode(
            &response.await.unwrap_or(ManageDevicesResponse { status: 503, body, ..Default::default() }),
            version,
        )
    }))
}
