//! DescribeCopyHistory, a Tidemark request: the gaps of a mirrored copy, and where its copied records end. It reads
//! them from the mirror's state, so that a reader needs no permission on that topic.

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    copy_history::{
        DescribeCopyHistoryRequest, DescribeCopyHistoryResponse, HistoryCollector, STATE_TOPIC, own_state_topics,
        state_partition,
    },
    shape::Shape,
};

use crate::{
    api::{
        context::RequestContext,
        error_code::ErrorCode,
        partition_lookup::{leader_of, partition_of},
        reply::{HandlerAction, Reply},
    },
    metadata::Operation,
    partition::{OffsetSpec, Partition},
};

pub(in crate::api) static REQUEST: Shape = DescribeCopyHistoryRequest::SHAPE;

/// The handler yields to other tasks after each read of this size.
const READ_BYTES: usize = 256 << 10;

/// Any broker responds for a topic that has never been a copy. Otherwise, only the leader of the state does.
pub(in crate::api) fn handle(context: &RequestContext, request: DescribeCopyHistoryRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::Exclusive(Box::pin(async move {
        let mut failure = DescribeCopyHistoryResponse { leader_id: -1, ..Default::default() };
        let history = describe(&context, &request.topic, &mut failure.leader_id).await;
        let failed = |error: ResponseError| DescribeCopyHistoryResponse { error_code: error.code(), ..failure };
        Reply::encode(&history.unwrap_or_else(failed), context.version)
    }))
}

async fn describe(
    context: &RequestContext,
    name: &str,
    leader_id: &mut i32,
) -> Result<DescribeCopyHistoryResponse, ResponseError> {
    context.authorize_topic(Operation::Read, name)?;
    let image = context.broker.controller.image();
    let topic = image.topic(name).ok_or(ResponseError::UnknownTopicOrPartition)?;
    let Some(mirror) = &topic.mirror else {
        return Ok(DescribeCopyHistoryResponse { topic_id: topic.id, ..Default::default() });
    };
    // A position in the source is one in the copy only while both have the same offsets.
    let source_topic_id = if topic.breaks.is_empty() { mirror.source_topic_id } else { Default::default() };
    let mut collector = HistoryCollector::new(topic.id, &mirror.source_cluster_id, source_topic_id);
    let (own, shared) = (own_state_topics(name).find_map(|own| image.topic(&own)), image.topic(STATE_TOPIC));
    let (state, index) = if own.is_some() { (own, 0) } else { (shared, state_partition(&mirror.source_cluster_id)) };
    if state.is_some_and(|state| state.partition(index).is_some()) {
        *leader_id = leader_of(&context.broker, state, index).id.0;
        let partition = partition_of(&context.broker, state, index)?;
        let was_empty = collect(&partition, &mut collector).await? == 0;
        if was_empty && own.and(shared).is_some() {
            // The state is about to move here from the shared topic.
            return Err(ResponseError::LeaderNotAvailable);
        }
    }
    Ok(collector.finish())
}

/// Returns the offset up to which it has read.
async fn collect(partition: &Partition, collector: &mut HistoryCollector) -> Result<i64, ResponseError> {
    let bound = |spec| partition.offset_for(spec, false, -1).map_err(|error| error.response_error());
    let (mut next, end) = (Some(bound(OffsetSpec::Earliest)?.offset), bound(OffsetSpec::Latest)?.offset);
    while let Some(offset) = next.filter(|offset| *offset < end) {
        let batches = partition.read_batches(offset, READ_BYTES, -1).await.map_err(|error| error.response_error())?;
        next = collector.update(&batches);
        tokio::task::yield_now().await;
    }
    Ok(end)
}
