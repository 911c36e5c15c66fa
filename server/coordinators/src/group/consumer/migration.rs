//! Converts a live group between the two protocols. A classic group is upgraded when the first consumer-protocol member
//! joins, and downgraded when the last one leaves.

use std::sync::Arc;

use super::{
    effects::Step,
    embedded::{CONSUMER, Subscription, read_assignment, write_assignment},
    group::Group,
    topics::Topics,
};
use crate::group::{
    classic::{self, CurrentTime},
    config::GroupConfig,
    record::{
        ClassicMember, ConsumerGroupRecord, ConsumerMember, CurrentAssignment, GroupEpoch, MemberState, MemberValue,
        OwnedPartitions, TargetEpoch,
    },
};

impl Group {
    /// Converts a classic group. Members keep their assignments, and the generation becomes their epoch. Returns `None`
    /// if the policy forbids it, the group is too large, or its members' metadata cannot be parsed.
    pub fn of_classic(classic: &classic::Group, step: &mut Step<'_>) -> Option<Self> {
        let members = classic.as_members(CONSUMER)?;
        let config = &step.config.consumer;
        if !config.migration_policy.upgrades() || members.len() > usize::try_from(config.group_size_max).unwrap_or(0) {
            return None;
        }
        let (mut group, epoch) = (Self::new(classic.id()), classic.generation_id());
        for (member, protocols) in members {
            group.take_over(member, protocols, epoch, step)?;
        }
        let topics_hash = group.topics_hash(step.topics);
        group.put(ConsumerGroupRecord::Group(Some(GroupEpoch { epoch, topics_hash })), step);
        group.put(ConsumerGroupRecord::TargetEpoch(Some(TargetEpoch { epoch, assigned_ms: 0 })), step);
        let ids: Vec<Arc<str>> = group.members.keys().cloned().collect();
        ids.iter().for_each(|id| group.touch(id, step));
        tracing::info!(
            group = group.id,
            epoch,
            members = ids.len(),
            "upgrading a classic group to the consumer protocol"
        );
        Some(group)
    }

    fn take_over(
        &mut self,
        member: MemberValue,
        protocols: Vec<(String, bytes::Bytes)>,
        epoch: i32,
        step: &mut Step<'_>,
    ) -> Option<()> {
        let subscription = Subscription::read(&member.subscription, step.topics)?;
        let target = read_assignment(&member.assignment, step.topics)?;
        let assigned: OwnedPartitions = target
            .iter()
            .map(|(topic_id, partitions)| (*topic_id, partitions.iter().map(|partition| (*partition, epoch)).collect()))
            .collect();
        let id: Arc<str> = member.member_id.into();
        let metadata = ConsumerMember {
            instance_id: member.group_instance_id,
            rack_id: subscription.rack_id,
            client_id: member.client_id,
            client_host: member.client_host,
            topics: subscription.topics.into_iter().collect(),
            regex: Some(String::new()),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            assignor: None,
            classic: Some(ClassicMember { session_timeout_ms: member.session_timeout_ms, protocols }),
        };
        let current = CurrentAssignment {
            epoch,
            previous_epoch: epoch,
            state: MemberState::Stable,
            assigned,
            revoking: OwnedPartitions::new(),
        };
        self.put(ConsumerGroupRecord::Member(id.clone(), Some(Box::new(metadata))), step);
        self.put(ConsumerGroupRecord::Target(id.clone(), Some(Arc::new(target))), step);
        self.put(ConsumerGroupRecord::Current(id, Some(current)), step);
        Some(())
    }

    /// Whether the group can be downgraded after removing `ids` and adding `others` classic members.
    pub(super) fn is_classic_without(&self, ids: &[Arc<str>], others: usize, config: &GroupConfig) -> bool {
        let members = ids.iter().filter_map(|id| self.members.get(id));
        let classic = self.tally.classic - members.filter(|member| member.classic.is_some()).count();
        let (left, max) = (self.members.len() - ids.len(), usize::try_from(config.group_size_max).unwrap_or(0));
        classic == left && (1..=max).contains(&(left + others)) && config.consumer.migration_policy.downgrades()
    }

    /// Converts to a classic group in which each member has its target. Returns `None` if a subscription cannot be
    /// parsed.
    pub fn to_classic(&self, topics: &Topics, now: CurrentTime) -> Option<classic::Group> {
        let members = self.members.iter().map(|(id, member)| {
            let classic = member.classic.as_ref()?;
            let (_, metadata) = classic.protocols.first()?;
            let version = Subscription::read(metadata, topics)?.version;
            let nothing = crate::group::record::Partitions::new();
            let target = self.targets.get(id).map_or(&nothing, |target| target);
            let value = MemberValue {
                member_id: id.to_string(),
                group_instance_id: member.instance_id.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                session_timeout_ms: classic.session_timeout_ms,
                subscription: bytes::Bytes::new(),
                assignment: write_assignment(version, target, topics),
            };
            Some((value, classic.protocols.clone()))
        });
        let members = members.collect::<Option<Vec<_>>>()?;
        tracing::info!(
            group = self.id,
            epoch = self.epoch(),
            members = members.len(),
            "downgrading a consumer group to the classic protocol"
        );
        Some(classic::Group::of_members(&self.id, CONSUMER, self.epoch(), members, now))
    }
}
