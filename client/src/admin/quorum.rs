//! Describes and changes the metadata quorum, and unregisters brokers.

use kafka_protocol::messages::{
    AddRaftVoterRequest, BrokerId, DescribeClusterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest,
    UnregisterBrokerRequest,
    describe_quorum_request::{PartitionData as RequestedPartition, TopicData as RequestedTopic},
    describe_quorum_response::{DescribeQuorumResponse, PartitionData, ReplicaState},
};

use uuid::Uuid;

use super::{
    Admin,
    admin::{left_out, of_broker, outcome, topic_name},
};
use crate::{
    ClientError, KafkaError, cluster::Broker, connection::Connection, error::Subject, wire::own_topics::METADATA,
};

/// The log that the quorum keeps.
const METADATA_TOPIC: &str = METADATA.name;
/// The first version of DescribeCluster that reports fenced brokers.
const FENCED_SINCE: i16 = 2;

/// The state of the metadata quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumDescription {
    /// The node id of the leader, which is the active controller, if one is known.
    pub leader_id: Option<i32>,
    /// The leader's epoch.
    pub leader_epoch: i32,
    /// The offset after the last committed record.
    pub high_watermark: i64,
    /// The replicas that vote.
    pub voters: Vec<QuorumReplica>,
    /// The replicas that do not vote.
    pub observers: Vec<QuorumReplica>,
}

/// One replica of the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuorumReplica {
    /// Node id.
    pub broker_id: i32,
    /// The id of its data directory, or nil if it is not reported.
    pub directory_id: Uuid,
    /// Its log end offset, if the leader knows it.
    pub log_end_offset: Option<i64>,
    /// The time of its last contact with the leader in milliseconds since 1970, if known.
    pub last_fetch_ms: Option<i64>,
    /// The time when it was last caught up in milliseconds since 1970, if known.
    pub last_caught_up_ms: Option<i64>,
}

impl Admin {
    /// Describes the metadata quorum as its leader sees it.
    ///
    /// # Errors
    /// The request failed or the broker rejected it.
    pub async fn describe_quorum(&self) -> Result<QuorumDescription, ClientError> {
        self.with_retries(|| self.quorum_of_leader()).await
    }

    async fn quorum_of_leader(&self) -> Result<QuorumDescription, ClientError> {
        let quorum = query_quorum(&self.cluster().any().await?).await?;
        let Some(leader) = quorum.leader_id else { return Ok(quorum) };
        // Only the leader knows the progress of the other replicas.
        match self.cluster().broker(leader).await {
            Ok(connection) => query_quorum(&connection).await,
            Err(_) => Ok(quorum),
        }
    }

    /// Lists the registered brokers that are fenced because they are down or not caught up. The list is empty before
    /// Kafka 4.0.
    ///
    /// # Errors
    /// The request failed or the broker rejected it.
    pub async fn fenced_brokers(&self) -> Result<Vec<Broker>, ClientError> {
        let build = |version| DescribeClusterRequest::default().with_include_fenced_brokers(version >= FENCED_SINCE);
        let result = self.with_retries(|| async { self.cluster().any().await?.call(build).await }).await;
        let response = match result {
            Err(ClientError::UnsupportedVersion { .. }) => return Ok(Vec::new()),
            result => result?,
        };
        outcome(response.error_code, response.error_message, ())
            .map_err(|error| ClientError::kafka(Subject::Cluster, error))?;
        let mut fenced: Vec<Broker> = response
            .brokers
            .into_iter()
            .filter(|broker| broker.is_fenced)
            .map(|broker| Broker {
                id: broker.broker_id.0,
                host: broker.host.to_string(),
                port: broker.port,
                rack: broker.rack.map(|rack| rack.to_string()),
            })
            .collect();
        fenced.sort_by_key(|broker| broker.id);
        Ok(fenced)
    }

    /// Makes an observer a voter once it has caught up. A nil `directory_id` means its current directory.
    ///
    /// # Errors
    /// The request failed or the broker rejected it.
    pub async fn add_raft_voter(&self, broker: i32, directory_id: Uuid) -> Result<(), ClientError> {
        let build = |_| {
            let request = AddRaftVoterRequest::default().with_cluster_id(None).with_timeout_ms(self.timeout_ms());
            request.with_voter_id(broker).with_voter_directory_id(directory_id)
        };
        let response = self.command(build).await?;
        of_broker(broker, response.error_code, response.error_message)
    }

    /// Makes a voter an observer. A nil `directory_id` means its current directory.
    ///
    /// # Errors
    /// The request failed or the broker rejected it.
    pub async fn remove_raft_voter(&self, broker: i32, directory_id: Uuid) -> Result<(), ClientError> {
        let build = |_| {
            let request = RemoveRaftVoterRequest::default().with_cluster_id(None);
            request.with_voter_id(broker).with_voter_directory_id(directory_id)
        };
        let response = self.command(build).await?;
        of_broker(broker, response.error_code, response.error_message)
    }

    /// Removes a broker's registration. Its replicas stay assigned, and a broker that still runs registers again.
    ///
    /// # Errors
    /// The request failed or the broker rejected it.
    pub async fn unregister_broker(&self, broker: i32) -> Result<(), ClientError> {
        let response = self.command(|_| UnregisterBrokerRequest::default().with_broker_id(BrokerId(broker))).await?;
        of_broker(broker, response.error_code, response.error_message)
    }
}

async fn query_quorum(connection: &Connection) -> Result<QuorumDescription, ClientError> {
    let build = |_| {
        let topic = RequestedTopic::default()
            .with_topic_name(topic_name(METADATA_TOPIC))
            .with_partitions(vec![RequestedPartition::default()]);
        DescribeQuorumRequest::default().with_topics(vec![topic])
    };
    read_quorum(connection.call(build).await?).map_err(|error| ClientError::kafka(Subject::Cluster, error))
}

fn read_quorum(response: DescribeQuorumResponse) -> Result<QuorumDescription, KafkaError> {
    outcome(response.error_code, response.error_message, ())?;
    let mut partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
    let partition = partitions.next().ok_or_else(left_out)?;
    let PartitionData { error_code, error_message, leader_id, leader_epoch, high_watermark, .. } = partition;
    outcome(error_code, error_message, ())?;
    let replicas = |states: &[ReplicaState]| states.iter().map(read_replica).collect();
    Ok(QuorumDescription {
        leader_id: Some(leader_id.0).filter(|id| *id >= 0),
        leader_epoch,
        high_watermark,
        voters: replicas(&partition.current_voters),
        observers: replicas(&partition.observers),
    })
}

fn read_replica(state: &ReplicaState) -> QuorumReplica {
    let known = |number: i64| Some(number).filter(|number| *number >= 0);
    QuorumReplica {
        broker_id: state.replica_id.0,
        directory_id: state.replica_directory_id,
        log_end_offset: known(state.log_end_offset),
        last_fetch_ms: known(state.last_fetch_timestamp),
        last_caught_up_ms: known(state.last_caught_up_timestamp),
    }
}
