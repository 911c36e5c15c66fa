//! AlterReplicaLogDirs (KIP-113): a broker has one log directory here, so a replica can only stay where it is.

use std::{collections::BTreeMap, path::Path};

use kafka_protocol::{
    error::ResponseError,
    messages::{
        AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
        alter_replica_log_dirs_response::{AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult},
    },
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{context::RequestContext, error_code::NONE, partition_lookup::partition_of, reply::HandlerAction},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 2,
    fields: &[field(
        "dirs",
        Kind::Array(&[
            field("path", Kind::String),
            field("topics", Kind::Array(&[field("name", Kind::String), field("partitions", Kind::List(&Kind::Int32))])),
        ]),
    )],
};

pub(in crate::api) fn handle(context: &RequestContext, request: AlterReplicaLogDirsRequest) -> HandlerAction {
    let denial = context.authorize_cluster(Operation::Alter).err().map(|denial| denial.code());
    let image = context.broker.controller.image();
    let log_dir = context.broker.partitions.log_dir();
    let mut results: BTreeMap<_, BTreeMap<i32, i16>> = BTreeMap::new();
    for dir in request.dirs {
        let is_here = Path::new(dir.path.as_str()) == log_dir.path;
        for topic in dir.topics {
            let known = image.topic(&topic.name);
            let code_of = |index| match partition_of(&context.broker, known, index) {
                _ if !is_here => ResponseError::LogDirNotFound.code(),
                Ok(_) => NONE,
                Err(ResponseError::NotLeaderOrFollower) => ResponseError::ReplicaNotAvailable.code(),
                Err(error) => error.code(),
            };
            let codes = topic.partitions.into_iter().map(|index| (index, denial.unwrap_or_else(|| code_of(index))));
            results.entry(topic.name).or_default().extend(codes);
        }
    }
    let results = results.into_iter().map(|(name, partitions)| {
        let partitions = partitions.into_iter().map(|(index, code)| {
            AlterReplicaLogDirPartitionResult::default().with_partition_index(index).with_error_code(code)
        });
        AlterReplicaLogDirTopicResult::default().with_topic_name(name).with_partitions(partitions.collect())
    });
    HandlerAction::ready(&AlterReplicaLogDirsResponse::default().with_results(results.collect()), context.version)
}
