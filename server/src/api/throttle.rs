//! Charges requests to their client's quotas and writes the throttle time into responses (KIP-219).
//!
//! A throttled request gets its response without delay. `net` then stops reading from the connection for the throttle
//! time, because not every client pauses by itself.

use std::{collections::HashSet, future::poll_fn};

use bytes::BytesMut;
use kafka_protocol::{error::ResponseError, messages::ApiKey, protocol::Request};
use tidemark_wire::{
    append::{ConditionalAppendRequest, IdempotentAppendRequest},
    mirror::MirrorAppendRequest,
    queue::{ReceiveRecordsRequest, SettleRecordsRequest},
    streams::{StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest},
};
use tokio::time::Instant;

use super::{
    context::RequestContext,
    refusal::Refusal,
    reply::{HandlerAction, Part, Reply},
};
use crate::quota::QuotaKind;

/// The requests that count against `producer_byte_rate`.
const WRITES: &[i16] =
    &[ApiKey::Produce as i16, MirrorAppendRequest::KEY, ConditionalAppendRequest::KEY, IdempotentAppendRequest::KEY];
/// The requests that are never throttled, because a login has a deadline.
const EXEMPT: &[i16] = &[ApiKey::ApiVersions as i16, ApiKey::SaslHandshake as i16, ApiKey::SaslAuthenticate as i16];

impl RequestContext {
    /// Charges an amount to one of the client's quotas, and returns that quota's throttle time in milliseconds.
    pub(super) fn charge(&self, kind: QuotaKind, amount: f64) -> i32 {
        self.quotas.get(kind).map_or(0, |quota| self.broker.config.quota_usage.charge(quota, amount))
    }

    /// The milliseconds until the client is within this quota again.
    pub(super) fn throttle_ms(&self, kind: QuotaKind) -> i32 {
        self.charge(kind, 0.0)
    }

    /// The largest fetch response that fits into the client's quota (KAFKA-9677).
    pub(super) fn fetch_bytes_max(&self) -> i32 {
        self.quotas.get(QuotaKind::Fetch).map_or(i32::MAX, |quota| self.broker.config.quota_usage.burst(quota) as i32)
    }

    /// Runs `work` and charges its duration to `request_percentage`.
    fn timed<T>(&self, work: impl FnOnce() -> T) -> T {
        let start = Instant::now();
        let result = work();
        self.charge(QuotaKind::RequestTime, start.elapsed().as_secs_f64() * 100.0);
        result
    }
}

/// Runs a handler under the client's quotas. Also returns the milliseconds for which the connection must be muted
/// from now on. A response that is not ready yet can extend that time by [`Reply::throttle_ms`].
pub(super) fn metered(
    context: &RequestContext,
    api_key: i16,
    request_len: usize,
    handle: impl FnOnce() -> Result<HandlerAction, Refusal>,
) -> Result<(HandlerAction, i32), Refusal> {
    if context.quotas.is_empty() || EXEMPT.contains(&api_key) {
        return Ok((handle()?, 0));
    }
    let bytes_ms = if WRITES.contains(&api_key) { context.charge(QuotaKind::Produce, request_len as f64) } else { 0 };
    let action = context.timed(handle)?;
    let throttle_ms = bytes_ms.max(context.throttle_ms(QuotaKind::RequestTime));
    let field = field_position(api_key, context.version);
    let is_pipelined = matches!(action, HandlerAction::Pipelined(_));
    Ok(match action {
        HandlerAction::Ready(mut reply) => {
            let throttle_ms = raise_field(&mut reply, field, throttle_ms);
            (HandlerAction::Ready(reply), throttle_ms)
        }
        HandlerAction::Pipelined(mut waiting) | HandlerAction::Exclusive(mut waiting) => {
            let context = context.clone();
            let waiting = Box::pin(async move {
                let mut reply = poll_fn(|task| context.timed(|| waiting.as_mut().poll(task))).await?;
                let reported_ms = raise_field(&mut reply, field, throttle_ms);
                if reported_ms > throttle_ms {
                    reply.throttle_ms = reported_ms;
                }
                Ok(reply)
            });
            (
                if is_pipelined { HandlerAction::Pipelined(waiting) } else { HandlerAction::Exclusive(waiting) },
                throttle_ms,
            )
        }
        other => (other, throttle_ms),
    })
}

/// The position of `throttle_time_ms` in an encoded response. In a Produce response it varies, so that handler sets
/// the field itself.
fn field_position(api_key: i16, version: i16) -> Option<usize> {
    use ApiKey as Key;
    if matches!(
        api_key,
        ConditionalAppendRequest::KEY
            | IdempotentAppendRequest::KEY
            | ReceiveRecordsRequest::KEY
            | SettleRecordsRequest::KEY
            | StreamsGroupHeartbeatRequest::KEY
            | StreamsGroupDescribeRequest::KEY
    ) {
        return Some(0);
    }
    let since = match Key::try_from(api_key).ok()? {
        Key::Produce | Key::WriteTxnMarkers | Key::DescribeQuorum => return None,
        Key::OffsetDelete => return Some(2),
        Key::FindCoordinator | Key::Heartbeat | Key::LeaveGroup | Key::SyncGroup => 1,
        Key::DescribeGroups | Key::ListGroups => 1,
        Key::ListOffsets | Key::JoinGroup => 2,
        Key::Metadata | Key::OffsetCommit | Key::OffsetFetch => 3,
        _ => 0,
    };
    (version >= since).then_some(0)
}

/// Raises the response's throttle time to at least `throttle_ms`, and returns the result. The field is changed in the
/// encoded bytes, so this also works for a response from the controller.
pub(super) fn raise_field(reply: &mut Reply, position: Option<usize>, throttle_ms: i32) -> i32 {
    let (Some(position), Some(Part::Bytes(bytes))) = (position, reply.parts.first_mut()) else { return throttle_ms };
    let Some(field) = bytes.get(position..).and_then(<[u8]>::first_chunk) else { return throttle_ms };
    let current_ms = i32::from_be_bytes(*field);
    if throttle_ms > current_ms {
        let mut changed = BytesMut::from(std::mem::take(bytes));
        changed[position..position + size_of::<i32>()].copy_from_slice(&throttle_ms.to_be_bytes());
        *bytes = changed.freeze();
    }
    current_ms.max(throttle_ms)
}

/// The use of `controller_mutation_rate` by one request (KIP-599).
///
/// Partitions are charged before the controller decides, so that parallel requests cannot all pass. Those of topics
/// that the controller rejects are refunded.
pub(super) struct MutationCharge<'a> {
    context: &'a RequestContext,
    /// Whether the client understands THROTTLING_QUOTA_EXCEEDED. An older client is served and then throttled.
    may_reject: bool,
    has_rejected: bool,
    /// The charge for each topic that was admitted.
    charges: Vec<(String, f64)>,
}

impl<'a> MutationCharge<'a> {
    pub(super) fn new(context: &'a RequestContext, may_reject: bool) -> Self {
        Self { context, may_reject, has_rejected: false, charges: Vec::new() }
    }

    /// Charges the partitions of one topic, or rejects the topic because the quota is used up.
    pub(super) fn admit(&mut self, topic: &str, partitions: usize) -> Result<(), ResponseError> {
        let Some(quota) = self.context.quotas.get(QuotaKind::Mutations).filter(|_| partitions > 0) else {
            return Ok(());
        };
        let (usage, amount) = (&self.context.broker.config.quota_usage, partitions as f64);
        if !self.may_reject {
            usage.charge(quota, amount);
        } else if usage.try_charge(quota, amount).is_err() {
            self.has_rejected = true;
            return Err(ResponseError::ThrottlingQuotaExceeded);
        }
        self.charges.push((topic.to_owned(), amount));
        Ok(())
    }

    /// Refunds the topics that are not among the `changed` ones, and returns the throttle time for the response.
    pub(super) fn settle(self, changed: &[&str]) -> i32 {
        let changed: HashSet<&str> = changed.iter().copied().collect();
        let unchanged = self.charges.iter().filter(|(topic, _)| !changed.contains(topic.as_str()));
        let throttle_ms = self.context.charge(QuotaKind::Mutations, -unchanged.map(|(_, amount)| amount).sum::<f64>());
        if self.has_rejected || (!self.may_reject && !self.charges.is_empty()) { throttle_ms } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::OffsetDeleteResponse;

    use super::*;

    #[test]
    fn the_larger_throttle_time_is_kept() {
        let encoded = |ms| Reply::encode(&OffsetDeleteResponse::default().with_throttle_time_ms(ms), 0).unwrap();
        let (mut reply, position) = (encoded(5), field_position(ApiKey::OffsetDelete as i16, 0));
        assert_eq!((raise_field(&mut reply, position, 9), raise_field(&mut reply, position, 7)), (9, 9));
        assert_eq!(format!("{reply:?}"), format!("{:?}", encoded(9)));
    }
}
