//! DescribeContinuations, a Tidemark request: lists the breaks and offset maps of copies from this broker's metadata.

use std::collections::BTreeSet;

use tidemark_wire::{
    continuation::{DescribeContinuationsRequest, DescribeContinuationsResponse},
    shape::Shape,
};

use crate::api::{context::RequestContext, reply::HandlerAction};

pub(in crate::api) static REQUEST: Shape = DescribeContinuationsRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: DescribeContinuationsRequest) -> HandlerAction {
    let names: BTreeSet<String> = request.topics.into_iter().map(|topic| topic.name).collect();
    let image = context.broker.controller.image();
    let mut topics: Vec<_> = match names.is_empty() {
        true => context
            .visible_topics(&image)
            .into_iter()
            .filter(|topic| !topic.breaks.is_empty())
            .map(|topic| topic.continuation())
            .collect(),
        false => names.iter().filter_map(|name| Some(image.topic(name)?.continuation())).collect(),
    };
    topics.retain(|one| context.may_describe_topic(&one.topic));
    HandlerAction::ready(&DescribeContinuationsResponse { topics }, context.version)
}
