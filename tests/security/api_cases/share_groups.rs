//! The cases of the APIs for share groups. No allowed request changes a group.

use harness::share::{Sharer, reset_request};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, ShareGroupDescribeRequest,
    ShareGroupHeartbeatRequest,
};
use tidemark_client::wire::share::{
    DescribeShareGroupOffsetsRequest, RequestedTopic, ShareAcknowledgeRequest, ShareFetchRequest,
};
use uuid::Uuid;

use super::case::*;

/// A share group without members.
const QUEUE: Resource = (3, "workers");

pub fn create() -> Case {
    case(|request, _| *request = reset_request(QUEUE.1, TOPIC.1, 0, 0))
}

pub fn cases(topic_id: Uuid) -> Vec<Case> {
    let member = move |name| Sharer::new(QUEUE.1, name, topic_id);
    vec![
        case::<AlterShareGroupOffsetsRequest>(|request, _| *request = reset_request(QUEUE.1, MISSING_TOPIC.1, 0, 0))
            .needs(READ, QUEUE)
            .needs(READ, MISSING_TOPIC),
        case::<ShareGroupHeartbeatRequest>(move |request, _| *request = member("unknown").heartbeat(5, &[TOPIC.1]))
            .needs(READ, QUEUE)
            .needs(DESCRIBE, TOPIC),
        case::<ShareGroupDescribeRequest>(|request, _| request.group_ids = vec![text(GROUP.1)]).needs(DESCRIBE, GROUP),
        case::<ShareFetchRequest>(move |request, _| {
            *request = member("reader").fetch(1, &[]);
            request.topics[0].partitions[0].partition = 9;
        })
        .needs(READ, QUEUE)
        .needs(READ, TOPIC),
        case::<ShareAcknowledgeRequest>(move |request, _| *request = member("unknown").acknowledge(&[]))
            .needs(READ, QUEUE),
        case::<DescribeShareGroupOffsetsRequest>(|request, _| {
            let group = add(&mut request.groups);
            (group.group_id, group.topics) =
                (QUEUE.1.into(), Some(vec![RequestedTopic { name: MISSING_TOPIC.1.into(), partitions: vec![0] }]));
        })
        .needs(DESCRIBE, QUEUE)
        .needs(DESCRIBE, MISSING_TOPIC),
        case::<DeleteShareGroupOffsetsRequest>(|request, _| {
            (request.group_id, add(&mut request.topics).topic_name) = (text(QUEUE.1), text(MISSING_TOPIC.1))
        })
        .needs(DELETE, QUEUE)
        .needs(READ, MISSING_TOPIC),
    ]
}
