//! Drives a group with raw requests, for cases that client libraries cannot send or do not expose.

use harness::{
    Broker, Connection,
    requests::{name, text},
    until,
};
use kafka_protocol::{
    messages::{
        DeleteGroupsRequest, DescribeGroupsRequest, FindCoordinatorRequest, GroupId, HeartbeatRequest,
        JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, OffsetCommitRequest, OffsetDeleteRequest,
        OffsetFetchRequest, SyncGroupRequest, SyncGroupResponse, TransactionalId, TxnOffsetCommitRequest,
        describe_groups_response::DescribedGroup,
        join_group_request::JoinGroupRequestProtocol,
        leave_group_request::MemberIdentity,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic},
        offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics},
        offset_fetch_response::OffsetFetchResponseGroup,
        sync_group_request::SyncGroupRequestAssignment,
        txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    },
    protocol::StrBytes,
};

pub const NO_OFFSET: i64 = -1;

/// A member, as requests name it.
#[derive(Debug, Clone, Default)]
pub struct MemberRef {
    pub member_id: String,
    pub generation: i32,
    pub instance: Option<&'static str>,
}

impl MemberRef {
    /// A client outside the group.
    pub fn outside() -> Self {
        Self { generation: -1, ..Self::default() }
    }

    pub fn instance(instance: &'static str) -> Self {
        Self { instance: Some(instance), ..Self::outside() }
    }

    fn instance_id(&self) -> Option<StrBytes> {
        self.instance.map(text)
    }
}

/// A group over one connection to its coordinator.
pub struct Group {
    pub connection: Connection,
    name: String,
}

impl Group {
    /// Waits until this broker coordinates the group.
    pub fn of(broker: &Broker, name: &str) -> Self {
        let mut group = Self { connection: broker.connect(), name: name.to_owned() };
        until("the group has a coordinator that knows it", || {
            let request = FindCoordinatorRequest::default().with_key(text(name));
            let found = group.connection.ask(&request, 3);
            found.error_code == 0 && group.fetch(Some(&[])).error_code == 0
        });
        group
    }

    /// Another connection for another member.
    pub fn again(&self, broker: &Broker) -> Self {
        Self { connection: broker.connect(), name: self.name.clone() }
    }

    fn id(&self) -> GroupId {
        GroupId(text(&self.name))
    }

    /// A join's request, with one protocol `range` of type `consumer`.
    pub fn join_request(&self, member: &MemberRef, session_ms: i32) -> JoinGroupRequest {
        let protocol = JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(vec![0, 1].into());
        JoinGroupRequest::default()
            .with_group_id(self.id())
            .with_session_timeout_ms(session_ms)
            .with_rebalance_timeout_ms(60_000)
            .with_member_id(text(&member.member_id))
            .with_group_instance_id(member.instance_id())
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol])
    }

    pub fn join(&mut self, member: &MemberRef, version: i16) -> JoinGroupResponse {
        let request = self.join_request(member, 30_000);
        self.connection.ask(&request, version)
    }

    /// Joins an empty group as its only member and completes the rebalance.
    pub fn lead(&mut self, member: &MemberRef) -> MemberRef {
        let joined = self.join(member, 3 + 2 * i16::from(member.instance.is_some()));
        assert_eq!((joined.error_code, &joined.leader), (0, &joined.member_id), "{joined:?}");
        let member =
            MemberRef { member_id: joined.member_id.to_string(), generation: joined.generation_id, ..member.clone() };
        let synced = self.sync(&member, &[(&member.member_id, b"assigned")]);
        assert_eq!((synced.error_code, &synced.assignment[..]), (0, b"assigned".as_slice()), "{synced:?}");
        member
    }

    /// Like [`Self::lead`] for an existing member. Succeeds only if all others have rejoined too.
    pub fn lead_again(&mut self, member: &MemberRef) -> Option<MemberRef> {
        let joined = self.join(member, 3);
        let member = MemberRef { generation: joined.generation_id, ..member.clone() };
        (joined.error_code == 0 && self.sync(&member, &[(&member.member_id, b"assigned")]).error_code == 0)
            .then_some(member)
    }

    pub fn sync(&mut self, member_ref: &MemberRef, assignments: &[(&str, &'static [u8])]) -> SyncGroupResponse {
        let assignments = assignments.iter().map(|(member, assignment)| {
            SyncGroupRequestAssignment::default().with_member_id(text(member)).with_assignment((*assignment).into())
        });
        let request = SyncGroupRequest::default()
            .with_group_id(self.id())
            .with_generation_id(member_ref.generation)
            .with_member_id(text(&member_ref.member_id))
            .with_group_instance_id(member_ref.instance_id())
            .with_assignments(assignments.collect());
        self.connection.ask(&request, 3)
    }

    pub fn heartbeat(&mut self, member: &MemberRef) -> i16 {
        let request = HeartbeatRequest::default()
            .with_group_id(self.id())
            .with_generation_id(member.generation)
            .with_member_id(text(&member.member_id))
            .with_group_instance_id(member.instance_id());
        self.connection.ask(&request, 3).error_code
    }

    /// Sends LeaveGroup, and returns the top-level and per-member error codes.
    pub fn leave(&mut self, member_ref: &MemberRef) -> (i16, Vec<i16>) {
        let member = MemberIdentity::default().with_member_id(text(&member_ref.member_id));
        let member = member.with_group_instance_id(member_ref.instance_id());
        let request = LeaveGroupRequest::default().with_group_id(self.id()).with_members(vec![member]);
        let left = self.connection.ask(&request, 4);
        (left.error_code, left.members.iter().map(|member| member.error_code).collect())
    }

    pub fn commit_as(&mut self, member: &MemberRef, topic: &str, offsets: &[(i32, i64, Option<&str>)]) -> Vec<i16> {
        let partitions = offsets.iter().map(|(partition, offset, note)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(*partition)
                .with_committed_offset(*offset)
                .with_committed_metadata(note.map(text))
        });
        let topic = OffsetCommitRequestTopic::default().with_name(name(topic)).with_partitions(partitions.collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(self.id())
            .with_generation_id_or_member_epoch(member.generation)
            .with_member_id(text(&member.member_id))
            .with_group_instance_id(member.instance_id())
            .with_topics(vec![topic]);
        let response = self.connection.ask(&request, 8);
        response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).collect()
    }

    pub fn commit(&mut self, topic: &str, offsets: &[(i32, i64, Option<&str>)]) -> Vec<i16> {
        self.commit_as(&MemberRef::outside(), topic, offsets)
    }

    /// Commits one offset of partition 0 in the transaction of a producer, epoch 0.
    pub fn commit_in(&mut self, producer_id: i64, member: &MemberRef, topic: &str, offset: i64, version: i16) -> i16 {
        let request = self.transactional(producer_id, member, topic, &[(0, offset)]);
        let response = self.connection.ask(&request, version);
        response.topics[0].partitions[0].error_code
    }

    pub fn transactional(
        &self,
        producer_id: i64,
        member: &MemberRef,
        topic: &str,
        offsets: &[(i32, i64)],
    ) -> TxnOffsetCommitRequest {
        let partition = |(partition, offset): &(i32, i64)| {
            TxnOffsetCommitRequestPartition::default()
                .with_partition_index(*partition)
                .with_committed_offset(*offset)
                .with_committed_metadata(Some(text("note")))
        };
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(name(topic))
            .with_partitions(offsets.iter().map(partition).collect());
        TxnOffsetCommitRequest::default()
            .with_transactional_id(TransactionalId(text("id")))
            .with_group_id(self.id())
            .with_producer_id(producer_id.into())
            .with_generation_id(member.generation)
            .with_member_id(text(&member.member_id))
            .with_group_instance_id(member.instance_id())
            .with_topics(vec![topic])
    }

    /// The stable offset of partition 0, or the error code.
    pub fn stable(&mut self, topic: &str) -> Result<i64, i16> {
        let topic = OffsetFetchRequestTopics::default().with_name(name(topic)).with_partition_indexes(vec![0]);
        let group = OffsetFetchRequestGroup::default().with_group_id(self.id()).with_topics(Some(vec![topic]));
        let request = OffsetFetchRequest::default().with_groups(vec![group]).with_require_stable(true);
        let partition = self.connection.ask(&request, 8).groups[0].topics[0].partitions[0].clone();
        if partition.error_code == 0 { Ok(partition.committed_offset) } else { Err(partition.error_code) }
    }

    /// Fetches the offsets of these topics and partition counts, or of all with `None`.
    pub fn fetch(&mut self, topics: Option<&[(&str, i32)]>) -> OffsetFetchResponseGroup {
        let topic = |(topic, partitions): &(&str, i32)| {
            let indexes = (0..*partitions).collect();
            OffsetFetchRequestTopics::default().with_name(name(topic)).with_partition_indexes(indexes)
        };
        let topics = topics.map(|topics| topics.iter().map(topic).collect());
        let group = OffsetFetchRequestGroup::default().with_group_id(self.id()).with_topics(topics);
        self.connection.ask(&OffsetFetchRequest::default().with_groups(vec![group]), 8).groups.remove(0)
    }

    pub fn committed(&mut self, topic: &str, partitions: i32) -> Vec<i64> {
        let group = self.fetch(Some(&[(topic, partitions)]));
        assert_eq!(group.error_code, 0, "{group:?}");
        group.topics[0].partitions.iter().map(|partition| partition.committed_offset).collect()
    }

    pub fn notes(&mut self, topic: &str, partitions: i32) -> Vec<String> {
        let group = self.fetch(Some(&[(topic, partitions)]));
        let note = |note: &Option<StrBytes>| note.clone().expect("never null").to_string();
        group.topics[0].partitions.iter().map(|partition| note(&partition.metadata)).collect()
    }

    pub fn all_committed(&mut self) -> Vec<(String, i32, i64)> {
        let group = self.fetch(None);
        assert_eq!(group.error_code, 0, "{group:?}");
        let mut all = Vec::new();
        for topic in group.topics {
            let name = topic.name.to_string();
            all.extend(topic.partitions.iter().map(|one| (name.clone(), one.partition_index, one.committed_offset)));
        }
        all.sort();
        all
    }

    /// Sends OffsetDelete, and returns the top-level and per-partition error codes.
    pub fn delete_offsets(&mut self, topic: &str, partitions: &[i32]) -> (i16, Vec<i16>) {
        let partition = |index: &i32| OffsetDeleteRequestPartition::default().with_partition_index(*index);
        let topic = OffsetDeleteRequestTopic::default()
            .with_name(name(topic))
            .with_partitions(partitions.iter().map(partition).collect());
        let request = OffsetDeleteRequest::default().with_group_id(self.id()).with_topics(vec![topic]);
        let response = self.connection.ask(&request, 0);
        let codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code);
        (response.error_code, codes.collect())
    }

    pub fn delete(&mut self) -> i16 {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![self.id()]);
        self.connection.ask(&request, 2).results[0].error_code
    }

    pub fn describe(&mut self, version: i16) -> DescribedGroup {
        let request = DescribeGroupsRequest::default().with_groups(vec![self.id()]);
        self.connection.ask(&request, version).groups.remove(0)
    }

    pub fn state(&mut self) -> String {
        self.describe(5).group_state.to_string()
    }
}
