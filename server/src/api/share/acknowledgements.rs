//! The session and the acknowledgements of a ShareFetch or ShareAcknowledge request.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use tidemark_wire::share::{AcknowledgedRange, AcknowledgedTopic, CLOSES, GAP, REJECT, RENEW};

use super::{PartitionResults, ShareError, authorize, open};
use crate::{api::RequestContext, metadata::Operation, queue::Session};

/// The length of the longest member id, which is that of a UUID.
pub(in crate::api) const MEMBER_ID_LEN_MAX: usize = 36;

/// Checks a request in Kafka's order, and returns its session. `checked` is the result of the API's own checks.
pub(in crate::api) fn session(
    context: &RequestContext,
    (group_id, member_id): (Option<String>, Option<String>),
    epoch: i32,
    checked: Result<(), ShareError>,
) -> Result<Arc<Session>, ShareError> {
    let group_id =
        group_id.filter(|id| !id.is_empty()).ok_or_else(|| ShareError::invalid("the request has no group id"))?;
    authorize(context, Operation::Read, &group_id)?;
    let member_id = member_id.filter(|id| (1..=MEMBER_ID_LEN_MAX).contains(&id.len()));
    let member_id = member_id.ok_or_else(|| ShareError::invalid("a member id must have 1 to 36 characters"))?;
    checked?;
    Ok(context.broker.queues.session((group_id, member_id), epoch, &context.connection.share_sessions)?)
}

/// Applies acknowledgements, closes the session if the epoch says so, and waits for the commits.
pub(in crate::api) async fn acknowledge(
    context: &RequestContext,
    session: &Session,
    topics: &[AcknowledgedTopic],
    epoch: i32,
    is_renewal: bool,
) -> PartitionResults {
    let (mut ids, mut ranges) = (Vec::new(), Vec::new());
    for topic in topics {
        for one in topic.partitions.iter().filter(|one| !one.ranges.is_empty()) {
            ids.push((topic.topic_id, one.partition));
            ranges.push(one.ranges.as_slice());
        }
    }
    let queues = open(context, Operation::Read, session.group_id(), &ids, None).await;
    let mut applied = Vec::with_capacity(ids.len());
    for (queue, ranges) in queues.into_iter().zip(ranges) {
        applied.push(check(ranges, is_renewal).and_then(|()| Ok(queue?.acknowledge(&session.holder, ranges)?)));
    }
    if epoch == CLOSES {
        context.broker.queues.close(session);
    }
    let mut results = PartitionResults::default();
    for (id, applied) in ids.into_iter().zip(applied) {
        let result = match applied {
            Ok(pending) => pending.committed().await.map_err(ShareError::from),
            Err(error) if error.is(ResponseError::GroupIdNotFound) => {
                Err(ResponseError::UnknownTopicOrPartition.into())
            }
            Err(error) => Err(error),
        };
        // A partition that the request names twice keeps an error.
        let entry = results.entry(id);
        if let Err(error) = result {
            entry.acknowledge_error = error;
        }
    }
    results
}

fn check(ranges: &[AcknowledgedRange], is_renewal: bool) -> Result<(), ShareError> {
    let (mut previous, types) = (-1, GAP..=if is_renewal { RENEW } else { REJECT });
    for range in ranges {
        if range.first_offset <= previous || range.last_offset < range.first_offset {
            return Err(ShareError::invalid("the acknowledged ranges must ascend and must not overlap"));
        } else if range.types.len() != 1 && range.types.len() as i64 - 1 != range.last_offset - range.first_offset {
            return Err(ShareError::invalid("an acknowledged range must have one type, or one for each offset"));
        } else if !range.types.iter().all(|one| types.contains(one)) {
            return Err(ShareError::invalid("an acknowledgement has an unknown type, or renews without IsRenewAck"));
        }
        previous = range.last_offset;
    }
    Ok(())
}
