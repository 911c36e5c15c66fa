//! CompareStamps, one of Tidemark's own requests: says which records a partition already has, without writing any.

use kafka_protocol::error::ResponseError;
use tidemark_record::dedup::Stamp;
use tidemark_wire::{
    append::{RECORDS_MAX, RecordVerdict},
    retries::{ABSENT, CompareStampsRequest, CompareStampsResponse},
    shape::Shape,
};

use crate::api::{
    context::RequestContext,
    reply::{HandlerAction, Reply},
    writable_partition::{self, Rejection},
};

pub(in crate::api) static REQUEST: Shape = CompareStampsRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: CompareStampsRequest) -> HandlerAction {
    let (partition, version) = (writable_partition::find(context, &request.topic, request.partition), context.version);
    let compared = async move {
        let partition = partition?;
        if request.stamps.len() > RECORDS_MAX {
            return Err(ResponseError::RecordListTooLarge.into());
        }
        let stamps: Option<Vec<_>> = request.stamps.iter().map(|stamp| Stamp::decode(stamp.text.as_bytes())).collect();
        let stamps = stamps.ok_or(ResponseError::InvalidRequest)?;
        Ok(writable_partition::deduplicator(partition, false).await?.compare(&stamps).await?)
    };
    HandlerAction::Exclusive(Box::pin(async move {
        let response = match compared.await {
            Ok(verdicts) => CompareStampsResponse {
                verdicts: verdicts.into_iter().map(|verdict| verdict.map_or(ABSENT, RecordVerdict::from)).collect(),
                ..Default::default()
            },
            Err(Rejection { error_code, error_message }) => {
                CompareStampsResponse { error_code, error_message, verdicts: Vec::new() }
            }
        };
        Reply::encode(&response, version)
    }))
}
