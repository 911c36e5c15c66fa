//! OpenStream, an API of Tidemark's own: hands a connection that has logged in to the edge link.

use std::net::IpAddr;

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    edge::{OpenStreamRequest, OpenStreamResponse, TO_DESCRIBE, TO_SERVICE},
    shape::Shape,
};
use tokio::io::{DuplexStream, duplex};

use crate::{
    api::{
        context::RequestContext,
        reply::{HandlerAction, Relay, Reply},
        resource::ResourceError,
    },
    auth::Principal,
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = OpenStreamRequest::SHAPE;

const BUFFER_BYTES: usize = 64 << 10;

/// A connection whose client has the permission for what it has requested.
#[derive(Debug)]
pub struct LinkRequest {
    /// The bytes after the response.
    pub stream: DuplexStream,
    /// The request.
    pub request: OpenStreamRequest,
    /// The client.
    pub principal: Principal,
    /// Its address.
    pub address: IpAddr,
}

pub(in crate::api) fn handle(context: &RequestContext, request: OpenStreamRequest) -> HandlerAction {
    match open(context, request) {
        Ok(relay) => Reply::encode(&OpenStreamResponse::default(), context.version)
            .map_or_else(HandlerAction::Close, |reply| HandlerAction::Relay(reply, Box::new(relay))),
        Err(ResourceError { code, message }) => HandlerAction::ready(
            &OpenStreamResponse { error_code: code, error_message: Some(message) },
            context.version,
        ),
    }
}

fn open(context: &RequestContext, request: OpenStreamRequest) -> Result<Relay, ResourceError> {
    let mut changes = context.broker.controller.image_handle().follow();
    authorize(context, &request).map_err(|denial| context.explain(denial))?;
    let link = context.broker.link.get().ok_or_else(|| {
        let why = "The cluster is neither a core nor an edge. A core needs --edge-listen, and an edge --join.";
        ResourceError::new(ResponseError::ListenerNotFound, why)
    })?;
    let ((stream, theirs), context) = (duplex(BUFFER_BYTES), context.clone());
    let (principal, address) = (context.connection.principal.clone(), context.connection.peer);
    link.try_send(LinkRequest { stream: theirs, request: request.clone(), principal, address }).map_err(|_| {
        ResourceError::new(ResponseError::BrokerNotAvailable, "The broker is busy or stops. Try again.")
    })?;
    let withdrawn = async move { while changes.changed().await.is_ok() && authorize(&context, &request).is_ok() {} };
    Ok(Relay { stream, withdrawn: Box::pin(withdrawn) })
}

fn authorize(context: &RequestContext, request: &OpenStreamRequest) -> Result<(), ResourceError> {
    match request.purpose {
        TO_SERVICE => {
            let name = format!("service.{}", request.service.replace('/', "."));
            let denied =
                |denial| ResourceError::new(denial, format!("The service needs Alter on the topic name {name}."));
            context.authorize_topic(Operation::Alter, &name).map_err(denied)
        }
        TO_DESCRIBE => Ok(context.authorize_cluster(Operation::Describe)?),
        _ => Ok(context.authorize_cluster(Operation::Alter)?),
    }
}
