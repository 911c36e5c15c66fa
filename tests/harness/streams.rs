//! The heartbeats of a member of a streams group.

use tidemark_client::wire::streams::{StreamsGroupHeartbeatRequest, Subtopology, Topology};

/// Returns a heartbeat that reports no change.
pub fn beat(group: &str, member: &str, member_epoch: i32) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: member.into(),
        member_epoch,
        rebalance_timeout_ms: -1,
        ..Default::default()
    }
}

/// Returns the first heartbeat of a process that reads one topic.
pub fn join(group: &str, member: &str, topic: &str) -> StreamsGroupHeartbeatRequest {
    let subtopologies = vec![Subtopology { id: "0".into(), source_topics: vec![topic.into()], ..Default::default() }];
    StreamsGroupHeartbeatRequest {
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { epoch: 0, subtopologies }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some(member.into()),
        ..beat(group, member, 0)
    }
}
