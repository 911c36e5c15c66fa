//! DescribeQueue, one of Tidemark's own requests: counts the records of a share group in each state. The leader first
//! checks with the coordinator that its state is the current one.

use tidemark_wire::{
    queue::{DescribeQueueRequest, DescribeQueueResponse, QueueStatus},
    shape::Shape,
};

use crate::{
    api::{
        HandlerAction, Reply, RequestContext,
        share::{self, ShareError},
    },
    group::PartitionId,
    metadata::Operation,
    metadata::topic_config::ShareStart,
    queue::QueueError,
};

pub(in crate::api) static REQUEST: Shape = DescribeQueueRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: DescribeQueueRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let ids = share::ids(&request.topics);
        let described = describe(&context, &request, &ids).await.unwrap_or_else(|error| vec![Err(error); ids.len()]);
        let refused =
            |ShareError { error_code, error_message }| QueueStatus { error_code, error_message, ..Default::default() };
        let partitions = ids.into_iter().zip(described).map(|((topic_id, partition), status)| QueueStatus {
            topic_id,
            partition,
            ..status.unwrap_or_else(refused)
        });
        Reply::encode(&DescribeQueueResponse { partitions: partitions.collect() }, context.version)
    })
}

async fn describe(
    context: &RequestContext,
    request: &DescribeQueueRequest,
    ids: &[PartitionId],
) -> Result<Vec<Result<QueueStatus, ShareError>>, ShareError> {
    let group_id = &request.group_id;
    share::authorize(context, Operation::Describe, group_id)?;
    if request.creates {
        context.authorize_cluster(Operation::ClusterAction)?;
    }
    let start = request.creates.then(|| share::start_of(context, group_id, ShareStart::Latest));
    let mut queues = share::open(context, Operation::Describe, group_id, ids, start).await;
    let checks: Vec<_> = queues.iter().flatten().filter_map(|queue| queue.verify().ok()).collect();
    let mut is_outdated = false;
    for check in checks {
        match check.committed().await {
            Err(error @ QueueError::CoordinatorNotAvailable) => return Err(error.into()),
            checked => is_outdated |= checked.is_err(),
        }
    }
    if is_outdated {
        queues = share::open(context, Operation::Describe, group_id, ids, start).await;
    }
    let mut described = Vec::with_capacity(ids.len());
    for queue in queues {
        described.push(match queue {
            Ok(queue) => queue.describe().await.map_err(ShareError::from),
            Err(error) => Err(error),
        });
    }
    Ok(described)
}
