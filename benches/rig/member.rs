//! Consumer group members that send raw requests, so that a client library's waits and threads are not measured.

use std::net::SocketAddr;

use harness::{Connection, requests::text};
use kafka_protocol::messages::{
    DescribeGroupsRequest, FindCoordinatorRequest, GroupId, JoinGroupRequest, JoinGroupResponse, OffsetCommitRequest,
    SyncGroupRequest, TopicName,
    join_group_request::JoinGroupRequestProtocol,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    sync_group_request::SyncGroupRequestAssignment,
};

use super::{Failure, Server};

const MEMBER_ID_REQUIRED: i16 = 79;
/// A version in which the broker issues the member id first, as with all current clients.
const JOIN_VERSION: i16 = 5;

/// One member with a connection of its own.
pub struct Member {
    connection: Connection,
    group: GroupId,
    member_id: String,
    generation: i32,
}

impl Member {
    /// Connects to the first node, which must be the group's coordinator, without joining yet.
    pub fn connect(server: &Server, group: &str) -> Result<Self, Failure> {
        let connection = Connection::try_open(SocketAddr::from(([127, 0, 0, 1], server.port())))?;
        Ok(Self { connection, group: GroupId(text(group)), member_id: String::new(), generation: -1 })
    }

    /// Waits until the coordinator serves the group, which can be later than FindCoordinator names it.
    pub fn await_coordinator(&mut self) {
        let find = FindCoordinatorRequest::default().with_key(self.group.0.clone());
        let describe = DescribeGroupsRequest::default().with_groups(vec![self.group.clone()]);
        while self.connection.ask(&find, 3).error_code != 0
            || self.connection.ask(&describe, 5).groups.iter().any(|group| group.error_code != 0)
        {
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
    }

    fn join(&mut self, round: u32) -> Result<JoinGroupResponse, Failure> {
        // The user data changes in each round, so that the join triggers a rebalance.
        let subscription = [b"\0\0\0\0\0\x01\0\x05topic\0\0\0\x04".as_slice(), &round.to_be_bytes()].concat();
        loop {
            let metadata = subscription.clone().into();
            let protocol = JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(metadata);
            let request = JoinGroupRequest::default()
                .with_group_id(self.group.clone())
                .with_session_timeout_ms(60_000)
                .with_rebalance_timeout_ms(60_000)
                .with_member_id(text(&self.member_id))
                .with_protocol_type(text("consumer"))
                .with_protocols(vec![protocol]);
            let joined = self.connection.ask(&request, JOIN_VERSION);
            self.member_id = joined.member_id.to_string();
            match joined.error_code {
                0 => {
                    self.generation = joined.generation_id;
                    return Ok(joined);
                }
                MEMBER_ID_REQUIRED => {}
                code => return Err(format!("JoinGroup was answered with error {code}").into()),
            }
        }
    }

    /// Joins the next generation and syncs an assignment of `assignment_bytes`. Returns the number of members if this
    /// one is the leader.
    pub fn settle(&mut self, round: u32, assignment_bytes: usize) -> Result<Option<usize>, Failure> {
        loop {
            let joined = self.join(round)?;
            let leads = joined.leader == joined.member_id;
            let assigned = joined.members.iter().map(|member| {
                let assignment = vec![0; assignment_bytes].into();
                SyncGroupRequestAssignment::default()
                    .with_member_id(member.member_id.clone())
                    .with_assignment(assignment)
            });
            let request = SyncGroupRequest::default()
                .with_group_id(self.group.clone())
                .with_generation_id(self.generation)
                .with_member_id(text(&self.member_id))
                .with_assignments(assigned.collect());
            let synced = self.connection.ask(&request, 3);
            match synced.error_code {
                0 if synced.assignment.len() == assignment_bytes => return Ok(leads.then_some(joined.members.len())),
                0 => return Err("an assignment differs from the one that the leader sent".into()),
                // Other members have joined meanwhile.
                22 | 27 => {}
                code => return Err(format!("SyncGroup was answered with error {code}").into()),
            }
        }
    }

    /// Commits an offset for each of the first partitions of a topic. It sends the member id if it has joined.
    pub fn commit(&mut self, topic: &str, partitions: i32, offset: i64) -> Result<(), Failure> {
        let partition =
            |index| OffsetCommitRequestPartition::default().with_partition_index(index).with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(TopicName(text(topic)))
            .with_partitions((0..partitions).map(partition).collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id_or_member_epoch(self.generation)
            .with_member_id(text(&self.member_id))
            .with_topics(vec![topic]);
        let response = self.connection.ask(&request, 8);
        let failed =
            response.topics.iter().flat_map(|topic| &topic.partitions).find(|partition| partition.error_code != 0);
        match failed {
            None => Ok(()),
            Some(partition) => Err(format!("OffsetCommit was answered with error {}", partition.error_code).into()),
        }
    }
}
