//! Joins a generation of the group with JoinGroup and SyncGroup. The group leader assigns the partitions. `member`
//! keeps the membership alive.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kafka_protocol::messages::{
    JoinGroupRequest, JoinGroupResponse, SyncGroupRequest, SyncGroupResponse,
    join_group_request::JoinGroupRequestProtocol, sync_group_request::SyncGroupRequestAssignment,
};
use tokio::time::sleep;

use super::{
    assignor::{Assignor, Shares, Subscriber},
    member::Member,
};
use crate::{
    ClientError, KafkaError,
    admin::{Committer, group_id, outcome, text},
    cluster::TopicMetadata,
    error::Subject,
    wire::consumer_protocol::{self, PROTOCOL_TYPE},
};

/// The partition count of each topic at the time of the assignment.
pub(super) type Counts = BTreeMap<String, i32>;

/// A member's part of a generation.
pub(super) struct Generation {
    pub(super) committer: Committer,
    pub(super) partitions: Vec<(String, i32)>,
    /// The partition counts of the group's topics. Only the leader has and watches them.
    pub(super) counts: Option<Counts>,
}

/// What to do about an error of JoinGroup or SyncGroup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum JoinAction {
    /// Rejoin immediately with the member id from the response.
    AtOnce,
    /// The group is rebalancing, so rejoin.
    Again,
    /// Rejoin as a new member.
    AsNewMember,
    /// The coordinator is moving, so rejoin after a backoff.
    Later,
    GiveUp,
}

impl JoinAction {
    fn after(error: &ClientError) -> Self {
        match error.kafka_error().map(|error| error.code) {
            Some(KafkaError::MEMBER_ID_REQUIRED) => Self::AtOnce,
            Some(KafkaError::ILLEGAL_GENERATION | KafkaError::REBALANCE_IN_PROGRESS) => Self::Again,
            Some(KafkaError::UNKNOWN_MEMBER_ID) => Self::AsNewMember,
            _ if error.retryable() => Self::Later,
            _ => Self::GiveUp,
        }
    }
}

impl Member {
    /// Joins the group, retrying without a limit.
    ///
    /// # Errors
    /// The group rejects the member.
    pub(super) async fn join(&mut self) -> Result<Generation, ClientError> {
        let mut failures = 0;
        loop {
            let error = match self.join_once().await {
                Ok(generation) => return Ok(generation),
                Err(error) => error,
            };
            tracing::debug!(group = self.config.group, %error, "the member could not join the group; retrying");
            match JoinAction::after(&error) {
                JoinAction::AtOnce => continue,
                JoinAction::Again => failures = 0,
                JoinAction::AsNewMember => {
                    self.member_id.clear();
                    failures = 0;
                }
                JoinAction::Later => {}
                JoinAction::GiveUp => return Err(error),
            }
            failures += 1;
            sleep(self.client.cluster().pause(failures)).await;
        }
    }

    async fn join_once(&mut self) -> Result<Generation, ClientError> {
        let joined = self.join_group().await?;
        let leads = joined.leader == joined.member_id;
        let protocol = joined.protocol_name.as_deref().unwrap_or_default().to_owned();
        let members = joined.members.iter().map(|member| Subscriber {
            member_id: member.member_id.to_string(),
            instance_id: member.group_instance_id.as_ref().map(ToString::to_string),
            // An invalid subscription counts as empty.
            topics: consumer_protocol::subscribed(&member.metadata).unwrap_or_default().into_iter().collect(),
        });
        let members: Vec<_> = members.collect();
        let wanted: BTreeSet<&str> = members.iter().flat_map(|member| &member.topics).map(String::as_str).collect();
        let wanted: Vec<_> = wanted.into_iter().collect();
        let counts = if leads { Some(self.partitions_of(&wanted).await?) } else { None };
        let shares = match &counts {
            // The assignment is skipped when a static leader rejoins.
            Some(counts) if !joined.skip_assignment => named(&protocol)?.assign(members, counts),
            _ => Shares::new(),
        };
        let committer = Committer {
            generation: joined.generation_id,
            member_id: self.member_id.clone(),
            instance_id: self.config.instance_id.clone(),
        };
        let partitions = self.sync_group(&committer, &protocol, &shares).await?;
        Ok(Generation { committer, partitions, counts })
    }

    async fn join_group(&mut self) -> Result<JoinGroupResponse, ClientError> {
        let metadata = consumer_protocol::subscription(&self.topics);
        let protocol = |assignor: Assignor| {
            JoinGroupRequestProtocol::default().with_name(text(assignor.name())).with_metadata(metadata.clone())
        };
        let build = |_| {
            JoinGroupRequest::default()
                .with_group_id(group_id(&self.config.group))
                .with_session_timeout_ms(millis(self.config.session_timeout))
                .with_rebalance_timeout_ms(millis(self.config.poll_interval_max))
                .with_member_id(text(&self.member_id))
                .with_group_instance_id(self.config.instance_id.as_deref().map(text))
                .with_protocol_type(text(PROTOCOL_TYPE))
                .with_protocols(Assignor::ALL.map(protocol).to_vec())
        };
        let mut given = None;
        let read = |response: JoinGroupResponse| {
            given = Some(response.member_id.to_string()).filter(|id| !id.is_empty());
            outcome(response.error_code, None, response)
        };
        let joined = self.coordinator.call_once(self.rebalance_max(), build, read).await;
        // MEMBER_ID_REQUIRED carries the id for the next attempt.
        if let Some(given) = given {
            self.member_id = given;
        }
        joined
    }

    async fn sync_group(
        &self,
        committer: &Committer,
        protocol: &str,
        shares: &Shares,
    ) -> Result<Vec<(String, i32)>, ClientError> {
        let build = |_| {
            let assignments = shares.iter().map(|(member_id, share)| {
                SyncGroupRequestAssignment::default()
                    .with_member_id(text(member_id))
                    .with_assignment(consumer_protocol::assignment(share))
            });
            SyncGroupRequest::default()
                .with_group_id(group_id(&self.config.group))
                .with_generation_id(committer.generation)
                .with_member_id(text(&committer.member_id))
                .with_group_instance_id(committer.instance_id.as_deref().map(text))
                .with_protocol_type(Some(text(PROTOCOL_TYPE)))
                .with_protocol_name(Some(text(protocol)))
                .with_assignments(assignments.collect())
        };
        let read = |response: SyncGroupResponse| outcome(response.error_code, None, response.assignment);
        let assignment = self.coordinator.call_once(self.rebalance_max(), build, read).await?;
        if assignment.is_empty() {
            return Ok(Vec::new());
        }
        consumer_protocol::assigned(&assignment).ok_or_else(|| {
            ClientError::Invalid(format!("group {}: the group leader sent an invalid assignment", self.config.group))
        })
    }

    /// Returns the partition counts of topics. A missing topic has no partitions.
    pub(super) async fn partitions_of(&self, topics: &[&str]) -> Result<Counts, ClientError> {
        if topics.is_empty() {
            return Ok(Counts::new());
        }
        let response = self.client.cluster().describe(Some(topics)).await?;
        let count = |(name, topic): (String, Result<TopicMetadata, KafkaError>)| match topic {
            Ok(topic) => Ok((name, i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX))),
            Err(error) if error.code == KafkaError::UNKNOWN_TOPIC_OR_PARTITION => Ok((name, 0)),
            Err(error) => Err(ClientError::kafka(Subject::Topic(name), error)),
        };
        response.topics.into_iter().map(count).collect()
    }

    /// How long the group may wait for its other members.
    fn rebalance_max(&self) -> Duration {
        self.config.poll_interval_max.saturating_add(self.client.cluster().config.request_timeout)
    }
}

fn named(protocol: &str) -> Result<Assignor, ClientError> {
    let known = Assignor::ALL.into_iter().find(|assignor| assignor.name() == protocol);
    known.ok_or_else(|| {
        ClientError::Invalid(format!("the group chose the assignor `{protocol}`, which was not offered"))
    })
}

/// Converts to milliseconds, saturating at `i32::MAX`.
fn millis(wait: Duration) -> i32 {
    i32::try_from(wait.as_millis()).unwrap_or(i32::MAX)
}
