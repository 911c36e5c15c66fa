//! DescribeMirrors, an API of Tidemark's own: lists mirrored topics and their states from this broker's metadata.

use std::collections::BTreeSet;

use tidemark_wire::{
    mirror::{
        DescribeMirrorsRequest, DescribeMirrorsResponse, MIRRORING, MirroredTopic, PROMOTING, REVERSING, STOPPED,
        WAITING, WRITABLE,
    },
    shape::Shape,
};
use uuid::Uuid;

use crate::{
    api::{context::RequestContext, error_code::NONE, reply::HandlerAction},
    metadata::{MirrorState, Topic, TopicMirror},
};

pub(in crate::api) static REQUEST: Shape = DescribeMirrorsRequest::SHAPE;

/// Topics that are not mirrored are omitted.
pub(in crate::api) fn handle(context: &RequestContext, request: DescribeMirrorsRequest) -> HandlerAction {
    let requested: BTreeSet<String> = request.topics.into_iter().map(|topic| topic.name).collect();
    let image = context.broker.controller.image();
    let topics = match requested.is_empty() {
        true => context.visible_topics(&image),
        false => requested
            .iter()
            .filter(|name| context.may_describe_topic(name))
            .filter_map(|name| image.topic(name))
            .collect(),
    };
    let one = |topic: &Topic| {
        let mirror = topic.mirror.as_ref()?;
        Some(described(&topic.name, (topic.id, topic.partitions.len() as i32), mirror))
    };
    let topics = topics.into_iter().filter_map(|topic| one(topic)).collect();
    HandlerAction::ready(&DescribeMirrorsResponse { topics }, context.version)
}

/// Builds the response entry of a mirrored topic.
pub(in crate::api) fn described(
    name: &str,
    (topic_id, partitions): (Uuid, i32),
    mirror: &TopicMirror,
) -> MirroredTopic {
    let (state, reason) = match &mirror.state {
        MirrorState::Mirroring => (MIRRORING, None),
        MirrorState::Stopped(why) => (STOPPED, Some(why.clone())),
        MirrorState::Promoting => (PROMOTING, None),
        MirrorState::Reversing => (REVERSING, None),
        MirrorState::Waiting => (WAITING, None),
        MirrorState::Promoted => (WRITABLE, None),
    };
    MirroredTopic {
        topic: name.to_owned(),
        error_code: NONE,
        error_message: None,
        topic_id,
        partitions,
        source_cluster_id: mirror.source_cluster_id.clone(),
        source_topic_id: mirror.source_topic_id,
        source_topic: mirror.source_topic.clone(),
        mirror_epoch: mirror.epoch,
        state,
        reason,
        configs_left_out: Vec::new(),
    }
}
