//! Describes the groups of Kafka Streams applications that use `group.protocol=streams` (KIP-1071).

use super::{
    Admin, GroupDescription, GroupMember,
    admin::{left_out, outcome},
};
use crate::{
    ClientError,
    coordinator::RetryPolicy,
    wire::streams::{DescribedGroup, PROTOCOL_TYPE, StreamsGroupDescribeRequest},
};

impl Admin {
    /// A member has the input partitions of its active tasks.
    pub(super) async fn describe_streams_group(&self, group: &str) -> Result<GroupDescription, ClientError> {
        let build = |_| StreamsGroupDescribeRequest { group_ids: vec![group.to_owned()], ..Default::default() };
        let described = self.of_group(group, RetryPolicy::Always, build, |coordinator, response| {
            let described = response.groups.into_iter().next().ok_or_else(left_out)?;
            outcome(
                described.error_code,
                described.error_message.clone().map(Into::into),
                describe(described, coordinator),
            )
        });
        described.await
    }
}

fn describe(group: DescribedGroup, coordinator: i32) -> GroupDescription {
    let parts = group.topology.and_then(|topology| topology.subtopologies).unwrap_or_default();
    let members = group.members.into_iter().map(|member| {
        let mut partitions = Vec::new();
        for tasks in &member.assigned.active {
            for topic in parts.iter().filter(|part| part.id == tasks.subtopology).flat_map(|part| part.inputs()) {
                partitions.extend(tasks.partitions.iter().map(|partition| (topic.clone(), *partition)));
            }
        }
        partitions.sort_unstable();
        let host = member.client_host.trim_start_matches('/').to_owned();
        GroupMember {
            id: member.member_id,
            instance_id: member.instance_id,
            client_id: member.client_id,
            host,
            partitions,
        }
    });
    let mut members: Vec<_> = members.collect();
    members.sort_by(|one, other| one.id.cmp(&other.id));
    let (protocol_type, protocol) = (PROTOCOL_TYPE.to_owned(), group.assignor.unwrap_or_default());
    GroupDescription { group: group.group_id, state: group.state, protocol_type, protocol, coordinator, members }
}
