//! Dispatches the writes that a client in this process has not encoded.

use std::sync::Arc;

use kafka_protocol::{
    messages::ProduceRequest,
    protocol::{Encodable, Request, StrBytes},
};
use tidemark_wire::{append::IdempotentAppendRequest, direct::Write};

use super::{Api, DispatchResult, Dispatcher};
use crate::api::{
    ConnectionInfo, Refusal, ReplyHeader, RequestContext,
    handlers::{idempotent_append, produce},
    throttle,
};

/// The size of a request's header without its client id.
const HEADER_BYTES: usize = 11;

impl Dispatcher {
    /// Like [`Self::dispatch`]. It also returns the size that the request would have on a connection.
    pub(crate) fn dispatch_write(
        &self,
        connection: &Arc<ConnectionInfo>,
        client_id: &bytes::Bytes,
        version: i16,
        request: Write,
    ) -> Result<(DispatchResult, usize), Refusal> {
        let (key, body_bytes) = match &request {
            Write::Produce(request) => (ProduceRequest::KEY, request.compute_size(version).unwrap_or(0)),
            Write::Idempotent(request) => (IdempotentAppendRequest::KEY, request.topic.len() + request.records.len()),
        };
        let (row, _) = Api::find(key).filter(|(_, api)| api.serves(version)).ok_or(Refusal::ApiKey(key))?;
        let bytes = HEADER_BYTES + client_id.len() + body_bytes;
        let client_id = StrBytes::from_utf8(client_id.clone()).ok();
        let context = RequestContext::new(&self.broker, connection.clone(), (key, version), client_id);
        let (action, throttle_ms) = throttle::metered(&context, key, bytes, || match request {
            Write::Produce(request) => Ok(produce::handle(&context, request)),
            Write::Idempotent(request) => Ok(idempotent_append::handle(&context, request)),
        })?;
        self.metrics[row].requests.increment();
        let header = ReplyHeader { correlation_id: 0, tagged: false };
        Ok((DispatchResult { header, action, api: row, throttle_ms }, bytes))
    }
}
