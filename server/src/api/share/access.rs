//! Checks a request of a share group, and finds its share partitions.

use std::sync::Arc;

use kafka_protocol::{ResponseError, protocol::StrBytes};
use tidemark_wire::share::TopicPartitions;

use crate::{
    api::{
        RequestContext,
        error_code::{ErrorCode, denial_message},
        partition_lookup::partition_of,
    },
    group::{GroupError, PartitionId},
    metadata::Operation,
    metadata::{Format, SHARE_VERSION, topic_config::ShareStart},
    partition::OffsetSpec,
    queue::{PendingStore, QueueError, SharePartition},
};

/// The longest group id that the key of a record can hold.
const GROUP_ID_LEN_MAX: usize = i16::MAX as usize;

/// The error fields of a response. The default is no error.
#[derive(Debug, Clone, Default)]
pub(in crate::api) struct ShareError {
    pub error_code: i16,
    pub error_message: Option<String>,
}

impl ShareError {
    pub fn new(error: ResponseError, message: &str) -> Self {
        Self { error_code: error.code(), error_message: Some(message.to_owned()) }
    }

    pub fn invalid(message: &str) -> Self {
        Self::new(ResponseError::InvalidRequest, message)
    }

    pub fn text(self) -> Option<StrBytes> {
        self.error_message.map(StrBytes::from)
    }

    pub fn is(&self, error: ResponseError) -> bool {
        self.error_code == error.code()
    }
}

impl From<ResponseError> for ShareError {
    fn from(error: ResponseError) -> Self {
        match error {
            ResponseError::GroupAuthorizationFailed | ResponseError::TopicAuthorizationFailed => {
                Self::new(error, denial_message(error))
            }
            _ => Self { error_code: error.code(), error_message: None },
        }
    }
}

impl From<QueueError> for ShareError {
    fn from(error: QueueError) -> Self {
        Self::new(error.response_error(), &error.to_string())
    }
}

impl From<GroupError> for ShareError {
    fn from(error: GroupError) -> Self {
        match error {
            GroupError::GroupIdNotFound => {
                Self::new(error.response_error(), "the group does not exist, or is not a share group")
            }
            _ => Self::new(error.response_error(), &error.to_string()),
        }
    }
}

/// Checks the permission on a group, and that share groups are enabled.
pub(in crate::api) fn authorize(
    context: &RequestContext,
    operation: Operation,
    group_id: &str,
) -> Result<(), ShareError> {
    context.authorize_group(operation, group_id)?;
    let image = context.broker.controller.image();
    let why = match (image.feature_level(SHARE_VERSION), image.level()) {
        (1.., _) if group_id.len() > GROUP_ID_LEN_MAX => return Err(GroupError::InvalidGroupId.into()),
        (1.., _) => return Ok(()),
        (_, 0) => "share groups need level 1 of the cluster; run `tidemark cluster upgrade`",
        _ => "share groups are disabled; run `kafka-features upgrade --feature share.version=1`",
    };
    Err(ShareError::new(ResponseError::UnsupportedVersion, why))
}

/// Checks Read on a group, and that the cluster serves the requests of [`tidemark_wire::queue_links`].
pub(in crate::api) fn authorize_for_links(context: &RequestContext, group_id: &str) -> Result<(), ShareError> {
    authorize(context, Operation::Read, group_id)?;
    let why = "the request needs level 2 of the cluster; run `tidemark cluster upgrade`";
    let is_served = context.broker.controller.image().allows(Format::Messaging, 0);
    if is_served { Ok(()) } else { Err(ShareError::new(ResponseError::UnsupportedVersion, why)) }
}

/// Returns where a group begins in a partition that it has not read. `default` applies if the group has not chosen.
pub(in crate::api) fn start_of(context: &RequestContext, group_id: &str, default: ShareStart) -> OffsetSpec {
    context.broker.groups.share_settings(group_id).start_or(default, context.broker.clock.wall_ms())
}

/// Lists the partitions of topics.
pub(in crate::api) fn ids(topics: &[TopicPartitions]) -> Vec<PartitionId> {
    topics.iter().flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, *partition))).collect()
}

/// Returns each share partition once it is loaded, if the client has the permission on its topic. All loads run at the
/// same time. A missing state is created if there is a `start`.
pub(in crate::api) async fn open(
    context: &RequestContext,
    operation: Operation,
    group_id: &str,
    ids: &[PartitionId],
    start: Option<OffsetSpec>,
) -> Vec<Result<Arc<SharePartition>, ShareError>> {
    let begin = |&(topic_id, index): &PartitionId| -> Result<(Arc<SharePartition>, PendingStore), ShareError> {
        let image = context.broker.controller.image();
        let topic = image.topic_by_id(topic_id).ok_or(ResponseError::UnknownTopicId)?;
        context.authorize_topic(operation, &topic.name)?;
        let partition = partition_of(&context.broker, Some(topic), index)?;
        Ok(context.broker.queues.open(group_id, &topic.name, partition, start)?)
    };
    let (begun, mut opened): (Vec<_>, _) = (ids.iter().map(begin).collect(), Vec::with_capacity(ids.len()));
    for (id, mut begun) in ids.iter().zip(begun) {
        // The load may have been that of a request which creates nothing.
        let mut may_repeat = start.is_some();
        opened.push(loop {
            match begun {
                Err(error) => break Err(error),
                Ok((queue, load)) => match load.committed().await {
                    Err(QueueError::NotFound) if may_repeat => (begun, may_repeat) = (begin(id), false),
                    loaded => break loaded.map(|()| queue).map_err(ShareError::from),
                },
            }
        });
    }
    opened
}

/// Returns a share partition that has a state, if the client may read the group and the topic.
pub(in crate::api) async fn open_one(
    context: &RequestContext,
    group_id: &str,
    id: PartitionId,
) -> Result<Arc<SharePartition>, ShareError> {
    authorize(context, Operation::Read, group_id)?;
    open(context, Operation::Read, group_id, &[id], None).await.remove(0)
}
