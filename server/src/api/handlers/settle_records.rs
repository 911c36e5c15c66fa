//! SettleRecords, one of Tidemark's own requests: acknowledges records that ReceiveRecords has acquired.

use tidemark_wire::{
    queue::{DELAY_MS_MAX, ENTRIES_MAX, EXPIRE, RETURN, SettleRecordsRequest, SettleRecordsResponse},
    shape::Shape,
    share::{GAP, RENEW},
};

use super::receive_records::lock_ms;
use crate::api::{
    HandlerAction, Reply, RequestContext,
    share::{self, ShareError},
};

pub(in crate::api) static REQUEST: Shape = SettleRecordsRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: SettleRecordsRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let refused = |ShareError { error_code, error_message }| SettleRecordsResponse {
            error_code,
            error_message,
            ..Default::default()
        };
        Reply::encode(&settle(&context, request).await.unwrap_or_else(refused), context.version)
    })
}

async fn settle(context: &RequestContext, request: SettleRecordsRequest) -> Result<SettleRecordsResponse, ShareError> {
    let SettleRecordsRequest { group_id, topic_id, partition, action, duration_ms, locks } = request;
    let queue = share::open_one(context, &group_id, (topic_id, partition)).await?;
    if !matches!(action, GAP..=RENEW | RETURN | EXPIRE) || locks.len() > ENTRIES_MAX || duration_ms > DELAY_MS_MAX {
        return Err(ShareError::invalid(
            "the request has an unknown action, over 10,000 records, or a delay of over 7 days",
        ));
    }
    let lock_ms = if action == RENEW { lock_ms(context, &group_id, duration_ms)? } else { 0 };
    let (results, pending) = queue.settle(&locks, action, duration_ms.try_into().ok())?;
    pending.committed().await?;
    Ok(SettleRecordsResponse { lock_ms, results, ..Default::default() })
}
