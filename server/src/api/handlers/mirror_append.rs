//! MirrorAppend, an API of Tidemark's own: appends a source's batches to its copy, unchanged and at the same offsets.
//!
//! Only the mirror process with the topic's newest epoch may append, and `alter_mirrors` assigns the epochs. Each
//! partition's result has its log end offset, from which the mirror can resume. `partition` validates the batches.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    mirror::{MirrorAppendPartition, MirrorAppendRequest, MirrorAppendResponse, MirrorAppendedPartition},
    shape::Shape,
};
use tokio::time::{Instant, timeout};

use crate::{
    api::{
        confinement::is_being_taken,
        context::RequestContext,
        error_code::{ErrorCode, NONE, denial_message},
        partition_lookup::partition_of,
        reply::{HandlerAction, Reply},
    },
    metadata::{Image, MirrorState, Operation},
    partition::{Append, AppendError, Partition},
};

pub(in crate::api) static REQUEST: Shape = MirrorAppendRequest::SHAPE;

/// Kafka's `request.timeout.ms` between brokers.
const COMMIT_WAIT: Duration = Duration::from_secs(30);
/// A Raft group without a majority never frees capacity, so the wait is limited and the append reports the error.
const CAPACITY_WAIT: Duration = Duration::from_secs(1);

/// Appends as soon as the partitions have capacity, and responds after the commit. Further requests are read during the
/// commit.
pub(in crate::api) fn handle(context: &RequestContext, request: MirrorAppendRequest) -> HandlerAction {
    let image = context.broker.controller.image();
    let bytes = request.partitions.iter().map(|requested| requested.records.len()).sum();
    let partitions: Vec<_> =
        request.partitions.into_iter().map(|requested| Target::find(context, &image, requested)).collect();
    let known = partitions.iter().filter_map(|target| target.partition.as_ref().ok());
    let full_partitions: Vec<_> = known.filter(|partition| !partition.has_capacity_for(bytes)).cloned().collect();
    if full_partitions.is_empty() {
        return append(context.version, partitions);
    }
    let version = context.version;
    // The connection is not read during this wait, which slows down a mirror that outpaces replication.
    HandlerAction::Exclusive(Box::pin(async move {
        let _ = timeout(
            CAPACITY_WAIT,
            join_all(full_partitions.iter().map(|partition| partition.wait_for_capacity_for(bytes))),
        )
        .await;
        append(version, partitions).reply().await
    }))
}

fn append(version: i16, targets: Vec<Target>) -> HandlerAction {
    let deadline = Instant::now() + COMMIT_WAIT;
    let pending: Vec<_> = targets.into_iter().map(Target::append).collect();
    HandlerAction::Pipelined(Box::pin(async move {
        let mut partitions = Vec::with_capacity(pending.len());
        for one in pending {
            partitions.push(one.response(deadline).await);
        }
        Reply::encode(&MirrorAppendResponse { partitions }, version)
    }))
}

/// An error and its message.
type Refusal = (ResponseError, String);

/// One entry of the request, with its partition or its error.
struct Target {
    requested: MirrorAppendPartition,
    partition: Result<Arc<Partition>, Refusal>,
}

/// The uncommitted appends to one partition.
struct PendingAppends {
    response: MirrorAppendedPartition,
    partition: Option<Arc<Partition>>,
    appended: Result<Vec<Append>, Refusal>,
}

impl Target {
    fn find(context: &RequestContext, image: &Image, requested: MirrorAppendPartition) -> Self {
        let partition = check_epoch(context, image, &requested).and_then(|()| {
            let found = partition_of(&context.broker, image.topic_by_id(requested.topic_id), requested.partition);
            found.map_err(|error| (error, "this broker does not lead the partition".to_owned()))
        });
        Self { requested, partition }
    }

    fn append(self) -> PendingAppends {
        let MirrorAppendPartition { topic_id, partition: index, expected_end, records, .. } = self.requested;
        let appended = self.partition.map(|partition| {
            let appended = match records.is_empty() {
                true => Ok(Vec::new()),
                false => partition.append_mirrored(expected_end, &records).map_err(|error| refusal(&error)),
            };
            (partition, appended)
        });
        let (partition, appended) = match appended {
            Ok((partition, appended)) => (Some(partition), appended),
            Err(refusal) => (None, Err(refusal)),
        };
        let response = MirrorAppendedPartition { topic_id, partition: index, ..MirrorAppendedPartition::default() };
        PendingAppends { response, partition, appended }
    }
}

impl PendingAppends {
    async fn response(self, deadline: Instant) -> MirrorAppendedPartition {
        let mut committed_end = None;
        let done = async {
            let appends = self.appended?;
            // The mirror treats this offset as copied and lets the source delete up to it, so it must be committed.
            if let Some(partition) = self.partition.as_ref().filter(|_| appends.is_empty()) {
                committed_end = Some(partition.committed_log_end().await.map_err(|error| refusal(&error))?);
            }
            for append in appends {
                append.done().await.map_err(|error| refusal(&error))?;
            }
            Ok(())
        };
        let done = tokio::time::timeout_at(deadline, done).await;
        let late = || Err((ResponseError::RequestTimedOut, "the batches were not committed in time".to_owned()));
        let (error_code, error_message) = match done.unwrap_or_else(|_| late()) {
            Ok(()) => (NONE, None),
            Err((error, message)) => (error.code(), Some(message)),
        };
        let log_end_offset = committed_end.or_else(|| Some(self.partition?.log_end_offset())).unwrap_or(-1);
        MirrorAppendedPartition { error_code, error_message, log_end_offset, ..self.response }
    }
}

/// Checks that the sender may write to the topic and has its current mirror epoch.
fn check_epoch(context: &RequestContext, image: &Image, requested: &MirrorAppendPartition) -> Result<(), Refusal> {
    let Some(topic) = image.topic_by_id(requested.topic_id) else {
        return Err((ResponseError::UnknownTopicId, "this cluster has no topic of this id".to_owned()));
    };
    let name = &topic.name;
    context.authorize_topic(Operation::Write, name).map_err(|denial| (denial, denial_message(denial).to_owned()))?;
    let Some(mirror) = &topic.mirror else {
        return Err((ResponseError::PolicyViolation, format!("topic {name} is not a mirrored copy")));
    };
    if requested.mirror_epoch > mirror.epoch {
        // The controller has assigned the epoch, but this broker has not applied the record yet.
        return Err((
            ResponseError::UnknownLeaderEpoch,
            format!("this broker does not know the epoch of topic {name} yet"),
        ));
    }
    // A promotion appends the markers that end the source's open transactions.
    let is_writable = matches!(mirror.state, MirrorState::Mirroring | MirrorState::Promoting | MirrorState::Reversing);
    let only_asks = requested.records.is_empty();
    let is_open_to_edge = mirror.state == MirrorState::Mirroring || (only_asks && is_being_taken(mirror));
    if requested.mirror_epoch < mirror.epoch || !is_writable || (context.is_of_edge() && !is_open_to_edge) {
        return Err((ResponseError::ProducerFenced, format!("topic {name} was taken over, stopped or promoted")));
    }
    if !only_asks {
        context.check_disk_quota(image, topic).map_err(|why| (ResponseError::KafkaStorageError, why))?;
    }
    Ok(())
}

fn refusal(error: &AppendError) -> Refusal {
    let code = match error {
        AppendError::UnexpectedEnd { .. } => ResponseError::OffsetOutOfRange,
        error => error.response_error(),
    };
    (code, error.to_string())
}
