//! Lists, describes and deletes groups through their coordinators. `group_offsets` handles committed offsets.

use futures_util::future::BoxFuture;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, GroupId, HeartbeatRequest,
    ListGroupsRequest, ListGroupsResponse, consumer_group_describe_response as consumers,
    describe_groups_response::{DescribedGroup, DescribedGroupMember},
};

use super::{
    Admin, Outcomes,
    admin::{left_out, outcome, text},
    share_groups,
};
use crate::{
    ClientError, KafkaError,
    coordinator::{Coordinator, RetryPolicy},
    error::Subject,
    wire::{
        Call,
        consumer_protocol::{PROTOCOL_TYPE, assigned},
        streams,
    },
};

/// The state of a group that does not exist.
const DEAD: &str = "Dead";

/// A group in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupListing {
    /// The name.
    pub group: String,
    /// `consumer`, `connect`, …; empty where there were never members.
    pub protocol_type: String,
    /// The state, if the broker reports it.
    pub state: Option<String>,
    /// The type, such as `classic` or `consumer`, if the broker reports it.
    pub group_type: Option<String>,
    /// The node id of the group coordinator.
    pub coordinator: i32,
}

/// A group and its members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    /// The name.
    pub group: String,
    /// The state, such as `Empty` or `Stable`.
    pub state: String,
    /// `consumer`, `connect`, …; empty where there were never members.
    pub protocol_type: String,
    /// The assignor, such as `range`, or empty without an assignment. With the consumer protocol it is the broker's
    /// assignor.
    pub protocol: String,
    /// The node id of the group coordinator.
    pub coordinator: i32,
    /// The members, sorted by id.
    pub members: Vec<GroupMember>,
}

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMember {
    /// The id.
    pub id: String,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// The member's `client.id`.
    pub client_id: String,
    /// The member's host.
    pub host: String,
    /// The sorted topics and partitions that are assigned to a consumer.
    pub partitions: Vec<(String, i32)>,
}

impl Admin {
    /// Returns the node id of a group's coordinator, once that broker has confirmed that this client may read the
    /// group. The group need not exist, and the call does not create it.
    ///
    /// # Errors
    /// GROUP_AUTHORIZATION_FAILED (30), or an error that any request can have.
    pub async fn group_coordinator(&self, group: &str) -> Result<i32, ClientError> {
        // A heartbeat without a member id needs the same permission as a join, and changes nothing.
        let build = |_| HeartbeatRequest::default().with_group_id(group_id(group)).with_generation_id(-1);
        self.of_group(group, RetryPolicy::Always, build, |node_id, response| match response.error_code {
            KafkaError::UNKNOWN_MEMBER_ID | KafkaError::GROUP_ID_NOT_FOUND => Ok(node_id),
            code => outcome(code, None, node_id),
        })
        .await
    }

    /// Lists all groups, sorted by name.
    ///
    /// # Errors
    /// The request to any of the brokers failed.
    pub async fn list_groups(&self) -> Result<Vec<GroupListing>, ClientError> {
        let mut groups = self.list_of_all_brokers(|broker| self.groups_of(broker)).await?;
        groups.sort_by(|one: &GroupListing, other| one.group.cmp(&other.group));
        Ok(groups)
    }

    async fn groups_of(&self, broker: i32) -> Result<Vec<GroupListing>, ClientError> {
        let connection = self.cluster().broker(broker).await?;
        let response = connection.call(|_| ListGroupsRequest::default()).await?;
        listed(response, broker).map_err(|error| ClientError::kafka(Subject::Named(format!("broker {broker}")), error))
    }

    /// Describes groups of any type. An unknown group is GROUP_ID_NOT_FOUND (69), or has the state `Dead` on older
    /// brokers.
    pub async fn describe_groups(&self, groups: &[&str]) -> Outcomes<GroupDescription> {
        let mut outcomes = Vec::with_capacity(groups.len());
        for group in groups {
            let build = |_| DescribeGroupsRequest::default().with_groups(vec![group_id(group)]);
            let described = self.of_group(group, RetryPolicy::Always, build, |coordinator, response| {
                let described = response.groups.into_iter().next().ok_or_else(left_out)?;
                outcome(described.error_code, described.error_message.clone(), describe(described, coordinator))
            });
            let described = match described.await {
                // Older versions report every group that is not a classic group as dead.
                Ok(dead) if dead.state == DEAD => self.describe_newer(group).await.unwrap_or(Ok(dead)),
                Err(error) if is_not_found(&error) => self.describe_newer(group).await.unwrap_or(Err(error)),
                described => described,
            };
            outcomes.push(((*group).to_owned(), described));
        }
        outcomes
    }

    /// Describes a group of a type that DescribeGroups does not cover, or returns `None` if there is none.
    fn describe_newer<'a>(&'a self, group: &'a str) -> BoxFuture<'a, Option<Result<GroupDescription, ClientError>>> {
        Box::pin(async move {
            if let Ok(described) = self.describe_consumers(group).await {
                return Some(Ok(described));
            }
            let build = |_| ListGroupsRequest::default();
            let find = |coordinator, response| {
                let found = listed(response, coordinator)?.into_iter().find(|listed| listed.group == group);
                found.ok_or_else(|| KafkaError::new(KafkaError::GROUP_ID_NOT_FOUND))
            };
            let listed = self.of_group(group, RetryPolicy::Always, build, find).await.ok()?;
            if listed.protocol_type == share_groups::PROTOCOL_TYPE {
                return Some(self.describe_share_group(group).await);
            }
            if listed.protocol_type == streams::PROTOCOL_TYPE {
                return Some(self.describe_streams_group(group).await);
            }
            Some(Ok(GroupDescription {
                group: listed.group,
                state: listed.state.unwrap_or_default(),
                protocol_type: listed.protocol_type,
                protocol: String::new(),
                coordinator: listed.coordinator,
                members: Vec::new(),
            }))
        })
    }

    /// Describes a group that uses the consumer protocol (KIP-848).
    async fn describe_consumers(&self, group: &str) -> Result<GroupDescription, ClientError> {
        let build = |_| ConsumerGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
        let described = self.of_group(group, RetryPolicy::Always, build, |coordinator, response| {
            let described = response.groups.into_iter().next().ok_or_else(left_out)?;
            outcome(described.error_code, described.error_message.clone(), describe_consumers(described, coordinator))
        });
        described.await
    }

    /// Deletes groups and their offsets. A group with members fails with NON_EMPTY_GROUP (68).
    pub async fn delete_groups(&self, groups: &[&str]) -> Outcomes<()> {
        let mut outcomes = Vec::with_capacity(groups.len());
        for group in groups {
            let build = |_| DeleteGroupsRequest::default().with_groups_names(vec![group_id(group)]);
            let deleted = self.of_group(group, RetryPolicy::IfRefused, build, |_, response| {
                let deleted = response.results.into_iter().next().ok_or_else(left_out)?;
                outcome(deleted.error_code, None, ())
            });
            outcomes.push(((*group).to_owned(), deleted.await));
        }
        outcomes
    }

    /// Sends a request to a group's coordinator, with retries.
    pub(super) async fn of_group<C: Call, T>(
        &self,
        group: &str,
        again: RetryPolicy,
        build: impl Fn(i16) -> C,
        read: impl Fn(i32, C::Response) -> Result<T, KafkaError>,
    ) -> Result<T, ClientError> {
        Coordinator::of_group(self.cluster(), group).ask(again, build, read).await
    }
}

pub(crate) fn group_id(group: &str) -> GroupId {
    GroupId(text(group))
}

fn is_not_found(error: &ClientError) -> bool {
    error.kafka_error().is_some_and(|error| error.code == KafkaError::GROUP_ID_NOT_FOUND)
}

/// The groups that a broker coordinates.
fn listed(response: ListGroupsResponse, coordinator: i32) -> Result<Vec<GroupListing>, KafkaError> {
    outcome(response.error_code, None, ())?;
    let non_empty = |text: String| Some(text).filter(|text| !text.is_empty());
    let listing = response.groups.into_iter().map(|group| GroupListing {
        group: group.group_id.to_string(),
        protocol_type: group.protocol_type.to_string(),
        state: non_empty(group.group_state.to_string()),
        group_type: non_empty(group.group_type.to_string()),
        coordinator,
    });
    Ok(listing.collect())
}

fn describe(group: DescribedGroup, coordinator: i32) -> GroupDescription {
    let is_consumer = group.protocol_type.as_str() == PROTOCOL_TYPE;
    let mut members: Vec<_> = group.members.into_iter().map(|member| describe_member(member, is_consumer)).collect();
    members.sort_by(|one, other| one.id.cmp(&other.id));
    GroupDescription {
        group: group.group_id.to_string(),
        state: group.group_state.to_string(),
        protocol_type: group.protocol_type.to_string(),
        protocol: group.protocol_data.to_string(),
        coordinator,
        members,
    }
}

fn describe_consumers(group: consumers::DescribedGroup, coordinator: i32) -> GroupDescription {
    let mut members: Vec<_> = group.members.into_iter().map(describe_consumer).collect();
    members.sort_by(|one, other| one.id.cmp(&other.id));
    GroupDescription {
        group: group.group_id.to_string(),
        state: group.group_state.to_string(),
        protocol_type: PROTOCOL_TYPE.to_owned(),
        protocol: group.assignor_name.to_string(),
        coordinator,
        members,
    }
}

fn describe_consumer(member: consumers::Member) -> GroupMember {
    let topics = member.assignment.topic_partitions.into_iter();
    let mut partitions: Vec<_> = topics
        .flat_map(|topic| topic.partitions.into_iter().map(move |partition| (topic.topic_name.to_string(), partition)))
        .collect();
    partitions.sort_unstable();
    GroupMember {
        id: member.member_id.to_string(),
        instance_id: member.instance_id.map(|id| id.to_string()),
        client_id: member.client_id.to_string(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        partitions,
    }
}

fn describe_member(member: DescribedGroupMember, is_consumer: bool) -> GroupMember {
    let partitions = if is_consumer { assigned(&member.member_assignment).unwrap_or_default() } else { Vec::new() };
    GroupMember {
        id: member.member_id.to_string(),
        instance_id: member.group_instance_id.map(|id| id.to_string()),
        client_id: member.client_id.to_string(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        partitions,
    }
}
