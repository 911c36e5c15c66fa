//! Requests of Kafka that one broker asks another, or itself where it is the one to ask. Not here: connections between brokers, and
//! which broker is asked.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    messages::{ApiKey, RequestHeader},
    protocol::{Decodable, Encodable, Request},
};

use super::{context::BrokerServices, forward::ForwardError, forwarded::answer_forwarded};

/// What brokers ask each other besides what they forward to the controller.
pub(super) const ASKED: &[i16] = &[ApiKey::AddPartitionsToTxn as i16, ApiKey::WriteTxnMarkers as i16];

/// A request as a client would send it, without its length.
///
/// # Errors
/// A field is set that the version cannot say.
pub(super) fn frame<R: Request>(request: &R, version: i16) -> Result<Bytes, String> {
    let header =
        RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version).with_client_id(None);
    let mut frame = BytesMut::new();
    let encoded = header.encode(&mut frame, R::header_version(version));
    encoded.and_then(|()| request.encode(&mut frame, version)).map_err(|error| error.to_string())?;
    Ok(frame.freeze())
}

/// Asks a broker one of [`ASKED`].
///
/// # Errors
/// There is no answer; the request may have been carried out all the same.
pub(super) async fn ask<R: Request>(
    broker: &Arc<BrokerServices>,
    to: i32,
    request: &R,
    version: i16,
) -> Result<R::Response, ForwardError> {
    let frame = frame(request, version).map_err(ForwardError::Refused)?;
    let mut answer = match &broker.forward {
        Some(forward) if to != broker.node_id => forward.forward(to, frame).await?,
        _ => answer_forwarded(broker, broker.node_id, frame).await?,
    };
    R::Response::decode(&mut answer, version).map_err(|error| ForwardError::Refused(error.to_string()))
}
