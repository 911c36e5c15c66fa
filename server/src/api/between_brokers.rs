//! Sends a broker's own Kafka requests to another broker or to itself. `transport` provides the connections.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    messages::{ApiKey, RequestHeader},
    protocol::{Decodable, Encodable, Request},
};
use tidemark_wire::{
    queue::{DescribeQueueRequest, UpdateQueueStateRequest},
    queue_links::UpdateQueueTransactionRequest,
};

use super::{context::BrokerServices, forward::ForwardError, forwarded::handle_forwarded};

/// The APIs that brokers call on each other, apart from requests forwarded to the controller.
pub(super) const INTER_BROKER_APIS: &[i16] = &[
    ApiKey::AddPartitionsToTxn as i16,
    ApiKey::WriteTxnMarkers as i16,
    ApiKey::Produce as i16,
    DescribeQueueRequest::KEY,
    UpdateQueueStateRequest::KEY,
    UpdateQueueTransactionRequest::KEY,
];

/// Encodes a request with its header, but without the length prefix.
///
/// # Errors
/// The request sets a field that this version does not have.
pub(super) fn frame<R: Request>(request: &R, version: i16) -> Result<Bytes, String> {
    let header =
        RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version).with_client_id(None);
    let mut frame = BytesMut::new();
    let encoded = header.encode(&mut frame, R::header_version(version));
    encoded.and_then(|()| request.encode(&mut frame, version)).map_err(|error| error.to_string())?;
    Ok(frame.freeze())
}

/// Sends a request of one of the [`INTER_BROKER_APIS`] to a broker.
///
/// # Errors
/// No response arrived. The request may still have been executed.
pub(super) async fn ask<R: Request>(
    broker: &Arc<BrokerServices>,
    to: i32,
    request: &R,
    version: i16,
) -> Result<R::Response, ForwardError> {
    let frame = frame(request, version).map_err(ForwardError::Refused)?;
    let mut response = match &broker.forward {
        Some(forward) if to != broker.node_id => forward.forward(to, frame).await?,
        _ => handle_forwarded(broker, broker.node_id, frame).await?,
    };
    R::Response::decode(&mut response, version).map_err(|error| ForwardError::Refused(error.to_string()))
}
