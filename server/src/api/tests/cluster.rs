//! Tests of forwarding and of cluster APIs, with several brokers that share one metadata log.

use std::collections::BTreeMap;

use kafka_protocol::{
    error::ResponseError::*,
    messages::{
        alter_configs_request, alter_partition_reassignments_request::*,
        alter_user_scram_credentials_request::ScramCredentialUpsertion, create_topics_request::*,
        describe_quorum_request, elect_leaders_request, list_partition_reassignments_request::*, metadata_request::*,
        *,
    },
};
use uuid::Uuid;

use super::{super::handle_forwarded, *};
use crate::{
    controller::{
        ControllerReply, Heartbeat, LeaderRequest, LeaderResponse, Leadership, MessageKind, PeerCallFuture, Peers,
        Registration, Request as ControllerRequest, Role,
    },
    metadata::{Endpoint, first_replicas},
};

/// Brokers that can be reached, by id.
#[derive(Debug, Clone, Default)]
struct Reach(Arc<Mutex<BTreeMap<i32, Arc<BrokerServices>>>>);

impl Forward for Reach {
    fn forward(&self, to: i32, frame: Bytes) -> ForwardFuture {
        let broker = self.0.lock().get(&to).cloned();
        Box::pin(async move {
            let broker = broker.ok_or(ForwardError::Unreachable("cut off".into()))?;
            handle_forwarded(&broker, 2, frame).await
        })
    }
}

/// Partition leaders that accept every leadership transfer.
struct AcceptingLeaders;

impl Peers for AcceptingLeaders {
    fn call(&self, _: i32, _: MessageKind, message: Vec<u8>) -> PeerCallFuture {
        let order = LeaderRequest::decode(&message).map_err(|error| error.to_string());
        Box::pin(async move { order.map(|_| LeaderResponse::Done.encode()) })
    }
}

/// Brokers 1 and 2 of three; 1 is the controller, 3 only registered and then fenced.
struct Pair {
    log: Memory,
    reach: Reach,
    brokers: [Arc<BrokerServices>; 2],
}

impl Pair {
    async fn new() -> Self {
        let (log, reach) = (Memory::default(), Reach::default());
        let brokers = [1, 2].map(|id| {
            let broker = broker_over(id, log.clone(), ApiConfig::default(), |created| {
                created.in_cluster(Box::new(AcceptingLeaders))
            });
            Arc::new(BrokerServices { forward: Some(Arc::new(reach.clone())), ..broker })
        });
        reach.0.lock().insert(1, brokers[0].clone());
        let pair = Self { log, reach, brokers };
        pair.elect(Some(1));
        for id in 1..=3 {
            let endpoint = |port| Endpoint { host: format!("host{id}"), port };
            let registration = Registration {
                broker_id: id,
                incarnation: incarnation(id),
                directory_id: incarnation(id),
                cluster_id: "test-cluster".into(),
                client: endpoint(9092),
                listeners: Vec::new(),
                raft: endpoint(9093),
                rack: Some(format!("r{id}")),
            };
            assert_eq!(
                pair.send_to_controller(&ControllerRequest::Register(registration)).await,
                ControllerReply::Done
            );
            pair.beat(id, false).await;
        }
        pair.beat(3, true).await;
        pair.follow();
        pair
    }

    fn elect(&self, leader: Option<i32>) {
        for broker in &self.brokers {
            broker.controller.set_role(match leader == Some(broker.node_id) {
                true => Role::Active { epoch: 1 },
                false => Role::Observer { leader },
            });
        }
    }

    async fn send_to_controller(&self, message: &ControllerRequest) -> ControllerReply {
        let response = self.brokers[0].controller.serve(message.broker_id(), &message.encode()).await;
        ControllerReply::decode(&response).unwrap()
    }

    async fn beat(&self, broker_id: i32, wants_fence: bool) {
        let (incarnation, metadata_offset) = (incarnation(broker_id), 1000);
        let beat = Heartbeat { broker_id, incarnation, metadata_offset, wants_fence, wants_shutdown: false };
        assert_eq!(
            self.send_to_controller(&ControllerRequest::Heartbeat(beat)).await,
            ControllerReply::Heartbeat { fenced: wants_fence, may_stop: false }
        );
    }

    /// Applies the records of broker 1 on broker 2.
    fn follow(&self) {
        let log = self.log.0.lock();
        let controller = &self.brokers[1].controller;
        let applied = controller.image_handle().applied();
        assert!(controller.apply_committed(applied, &log[applied as usize..], log.len() as i64));
    }

    fn client(&self, id: usize) -> Client {
        Client::of(self.brokers[id - 1].clone())
    }

    /// Topic `t` over brokers 1, 2 and 3, led by 2 in epoch 4, with 1 and 2 in sync.
    async fn replicated(&self) -> Uuid {
        let created = self.client(1).ask(7, create(vec![assigned("t", &[1, 2, 3])])).await.topics.remove(0);
        assert_eq!(created.error_code, 0, "{:?}", created.error_message);
        let voters = first_replicas(&[1, 2, 3]);
        let led = Leadership {
            topic_id: created.topic_id,
            partition: 0,
            leader_epoch: 4,
            isr: vec![2, 1, 3],
            members: voters,
        };
        let report = ControllerRequest::Report { broker_id: 2, incarnation: incarnation(2), leaderships: vec![led] };
        assert_eq!(self.send_to_controller(&report).await, ControllerReply::Done);
        self.follow();
        created.topic_id
    }
}

fn incarnation(broker_id: i32) -> Uuid {
    Uuid::from_u128(broker_id as u128)
}

fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

fn assigned(name: &str, brokers: &[i32]) -> CreatableTopic {
    let assignment = CreatableReplicaAssignment::default().with_partition_index(0).with_broker_ids(ids(brokers));
    let topic = CreatableTopic::default().with_name(produce::name(name)).with_num_partitions(-1);
    topic.with_replication_factor(-1).with_assignments(vec![assignment])
}

fn create(topics: Vec<CreatableTopic>) -> CreateTopicsRequest {
    CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(1000)
}

fn metadata(name: &str) -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(Some(produce::name(name)));
    MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(true)
}

/// A broker of a release that knows only plain Kafka requests between brokers.
#[derive(Debug)]
struct OlderRelease(Reach);

impl Forward for OlderRelease {
    fn forward(&self, to: i32, frame: Bytes) -> ForwardFuture {
        match frame[0] {
            0xff => Box::pin(async { Err(ForwardError::Refused("unknown API key".into())) }),
            _ => self.0.forward(to, frame),
        }
    }
}

fn new_user() -> AlterUserScramCredentialsRequest {
    let user = ScramCredentialUpsertion::default().with_name("alice".into()).with_mechanism(1).with_iterations(4096);
    AlterUserScramCredentialsRequest::default().with_upsertions(vec![user.with_salt("salt".into())])
}

#[tokio::test(start_paused = true)]
async fn an_older_broker_gets_plain_requests_and_no_security_records() {
    let pair = Pair::new().await;
    let among_older = |index: usize, authorizer| {
        let other = broker_over(
            pair.brokers[index].node_id,
            Memory::default(),
            ApiConfig { authorizer, ..ApiConfig::default() },
            |created| created,
        );
        let controller = pair.brokers[index].controller.clone();
        Client::of(Arc::new(BrokerServices {
            forward: Some(Arc::new(OlderRelease(pair.reach.clone()))),
            controller,
            ..other
        }))
    };
    let request = || create(vec![assigned("t", &[1])]);
    assert_ne!(among_older(1, Some(Arc::default())).ask(7, request()).await.topics[0].error_code, 0);
    assert_eq!(among_older(1, None).ask(7, request()).await.topics[0].error_code, 0);
    let refused = among_older(0, None).ask(0, new_user()).await;
    assert_eq!(refused.results[0].error_code, UnsupportedVersion.code());
    assert!(!pair.log.0.lock().iter().any(|record| matches!(record, MetadataRecord::Security(_))));
}

#[tokio::test(start_paused = true)]
async fn a_password_from_another_machine_needs_tls() {
    let pair = Pair::new().await;
    pair.reach.0.lock().insert(2, pair.brokers[1].clone());
    for (is_encrypted, code) in [(false, PolicyViolation.code()), (true, 0)] {
        let connection = Arc::new(ConnectionInfo { peer: [10, 0, 0, 1].into(), is_encrypted, ..connection_info() });
        let client = Client { connection, ..pair.client(2) };
        assert_eq!(client.ask(0, new_user()).await.results[0].error_code, code);
        assert_eq!(pair.brokers[0].controller.image().users().contains_key("alice"), is_encrypted);
    }
}

#[tokio::test]
async fn any_broker_takes_admin_requests() {
    let pair = Pair::new().await;
    let other = pair.client(2);
    let topic =
        CreatableTopic::default().with_name(produce::name("t")).with_num_partitions(4).with_replication_factor(2);
    for version in 2..=7 {
        let topic = topic.clone().with_name(produce::name(&format!("t{version}")));
        let created = other.ask(version, create(vec![topic])).await.topics.remove(0);
        assert_eq!(created.error_code, 0, "v{version}: {:?}", created.error_message);
    }
    assert_eq!(pair.brokers[0].controller.image().topics().len(), 6);
    assert_eq!(pair.brokers[1].controller.image().topics().len(), 0, "its image follows the log");
    let too_many = topic.clone().with_replication_factor(4);
    let refused = other.ask(7, create(vec![too_many])).await.topics.remove(0);
    assert_eq!(refused.error_code, InvalidReplicationFactor.code());
    pair.follow();
    let gone = DeleteTopicsRequest::default().with_topic_names(vec![produce::name("t2")]).with_timeout_ms(1000);
    assert_eq!(other.ask(5, gone).await.responses[0].error_code, 0);
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_for_a_controller_until_its_timeout() {
    let pair = Pair::new().await;
    pair.elect(None);
    let other = pair.client(2);
    let refused = other.ask(7, create(vec![assigned("t", &[1])])).await.topics.remove(0);
    assert_eq!(refused.error_code, NotController.code(), "the error uses the response type of its API");
    let waiting = other.response(frame(7, 77, &create(vec![assigned("t", &[1])])));
    let elected = async {
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        pair.elect(Some(2));
    };
    let (answered, ()) = tokio::join!(waiting, elected);
    answered.unwrap();
    assert!(pair.brokers[1].controller.image().topic("t").is_some(), "it became the controller itself");
}

#[tokio::test(start_paused = true)]
async fn a_request_is_retried_when_the_controller_changes() {
    let pair = Pair::new().await;
    pair.reach.0.lock().clear();
    let (other, request) = (pair.client(2), create(vec![assigned("t", &[1])]));
    let back = async {
        tokio::time::sleep(std::time::Duration::from_millis(300)).await;
        pair.reach.0.lock().insert(1, pair.brokers[0].clone());
    };
    let (created, ()) = tokio::join!(other.ask(7, request.clone()), back);
    assert_eq!(created.topics[0].error_code, 0, "{:?}", created.topics[0].error_message);
    pair.brokers[0].controller.set_role(Role::Observer { leader: Some(3) });
    pair.reach.0.lock().insert(3, pair.brokers[0].clone());
    let refused = other.ask(7, request).await.topics.remove(0);
    assert_eq!(refused.error_code, NotController.code(), "there is no controller any more");
}

#[tokio::test]
async fn only_controller_requests_can_be_forwarded() {
    let pair = Pair::new().await;
    let forwarded = |frame| handle_forwarded(&pair.brokers[0], 2, frame);
    let fetch = forwarded(frame(12, 1, &MetadataRequest::default())).await;
    assert!(matches!(fetch, Err(ForwardError::Refused(_))));
    let whole = frame(7, 1, &create(vec![assigned("t", &[1])]));
    for end in 0..whole.len() {
        assert!(matches!(forwarded(whole.slice(..end)).await, Err(ForwardError::Refused(_))), "cut at {end}");
    }
    let observer = handle_forwarded(&pair.brokers[1], 1, whole).await;
    assert_eq!(observer, Err(ForwardError::NotController { leader: Some(1) }));
}

#[tokio::test]
async fn the_controller_creates_topics_automatically() {
    let pair = Pair::new().await;
    assert_eq!(pair.client(2).ask(9, metadata("auto")).await.topics[0].error_code, UnknownTopicOrPartition.code());
    assert!(pair.brokers[0].controller.image().topic("auto").is_some());
    pair.follow();
    let topic = pair.client(2).ask(9, metadata("auto")).await.topics.remove(0);
    assert_eq!(topic.partitions.len(), 2);
}

#[tokio::test]
async fn metadata_reports_leaders_epochs_racks_and_offline_replicas() {
    let pair = Pair::new().await;
    pair.replicated().await;
    for version in 0..=13 {
        let response = pair.client(1).ask(version, metadata("t")).await;
        let brokers: Vec<_> = response.brokers.iter().map(|broker| (broker.node_id.0, &*broker.host)).collect();
        assert_eq!(brokers, [(1, "listener.test"), (2, "host2")], "v{version}: no fenced broker");
        assert!(version < 1 || response.brokers[1].rack.as_deref() == Some("r2"));
        let partition = &response.topics[0].partitions[0];
        assert_eq!((partition.leader_id.0, &partition.isr_nodes), (2, &ids(&[1, 2])), "v{version}");
        assert!(version < 7 || partition.leader_epoch == 4, "v{version}");
        let (replicas, error) =
            if version == 0 { (ids(&[1, 2]), ReplicaNotAvailable.code()) } else { (ids(&[1, 2, 3]), 0) };
        assert_eq!((&partition.replica_nodes, partition.error_code), (&replicas, error), "v{version}");
        assert!(version < 5 || partition.offline_replicas == ids(&[3]), "v{version}");
    }
    let request = DescribeTopicPartitionsRequest::default().with_response_partition_limit(9);
    let partition = pair.client(2).ask(0, request).await.topics.remove(0).partitions.remove(0);
    assert_eq!((partition.leader_id.0, partition.leader_epoch), (2, 4));
    assert_eq!((partition.isr_nodes, partition.offline_replicas), (ids(&[1, 2]), ids(&[3])));
    pair.beat(2, true).await;
    let partition = pair.client(1).ask(12, metadata("t")).await.topics.remove(0).partitions.remove(0);
    let found = (partition.error_code, partition.leader_id.0, partition.leader_epoch);
    assert_eq!(found, (LeaderNotAvailable.code(), -1, 4), "its leader is fenced");
}

#[tokio::test]
async fn describe_cluster_shows_fenced_brokers_where_asked() {
    let pair = Pair::new().await;
    for version in 0..=2 {
        let requested = DescribeClusterRequest::default().with_include_fenced_brokers(version == 2);
        let response = pair.client(2).ask(version, requested).await;
        let found: Vec<_> = response.brokers.iter().map(|broker| (broker.broker_id.0, broker.is_fenced)).collect();
        let expected = [(1, false), (2, false), (3, true)];
        assert_eq!(found, expected[..if version == 2 { 3 } else { 2 }], "v{version}");
    }
}

#[tokio::test]
async fn a_brokers_own_settings_are_changed_at_that_broker() {
    let pair = Pair::new().await;
    let config = alter_configs_request::AlterableConfig::default().with_name("log.retention.ms".into());
    let alter = |id: &'static str| {
        let resource = alter_configs_request::AlterConfigsResource::default()
            .with_resource_type(4)
            .with_resource_name(id.into())
            .with_configs(vec![config.clone().with_value(Some("5".into()))]);
        AlterConfigsRequest::default().with_resources(vec![resource])
    };
    assert_eq!(pair.client(2).ask(2, alter("2")).await.responses[0].error_code, 0);
    assert_eq!(pair.client(2).ask(2, alter("1")).await.responses[0].error_code, InvalidRequest.code());
    let image = pair.brokers[0].controller.image();
    assert_eq!(image.broker_configs(2).unwrap()["log.retention.ms"], "5");
}

#[tokio::test]
async fn leaders_are_elected() {
    let pair = Pair::new().await;
    pair.replicated().await;
    let other = pair.client(2);
    let ask = |kind, partitions: Option<&[(&str, i32)]>| {
        let topics = partitions.map(|partitions| {
            let topic = |(topic, partition): &(&str, i32)| {
                let topic = elect_leaders_request::TopicPartitions::default().with_topic(produce::name(topic));
                topic.with_partitions(vec![*partition])
            };
            partitions.iter().map(topic).collect()
        });
        ElectLeadersRequest::default().with_election_type(kind).with_topic_partitions(topics)
    };
    let codes = |response: ElectLeadersResponse| {
        let results = response.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
        (response.error_code, results.map(|result| result.error_code).collect::<Vec<_>>())
    };
    let named: &[(&str, i32)] = &[("t", 0), ("t", 1), ("u", 0)];
    for version in 0..=2 {
        let unknown = UnknownTopicOrPartition.code();
        assert_eq!(codes(other.ask(version, ask(0, Some(named))).await), (0, vec![0, unknown, unknown]), "v{version}");
        assert_eq!(codes(other.ask(version, ask(0, None)).await), (0, vec![0]));
    }
    assert_eq!(codes(other.ask(2, ask(1, Some(&named[..1]))).await), (0, vec![ElectionNotNeeded.code()]));
    let all = other.ask(2, ask(1, None)).await;
    assert_eq!(all.replica_election_results[0].topic, produce::name("t"), "named, though it has nothing to say");
    assert_eq!(codes(all), (0, vec![]));
    pair.beat(2, true).await;
    let lossy = other.ask(2, ask(1, Some(&named[..1]))).await;
    assert_eq!(codes(lossy), (0, vec![EligibleLeadersNotAvailable.code()]));
    let odd = other.ask(2, ask(7, Some(&named[..1]))).await;
    assert_eq!(codes(odd), (InvalidRequest.code(), vec![InvalidRequest.code()]));
}

#[tokio::test]
async fn reassignments_are_started_listed_and_cancelled() {
    let pair = Pair::new().await;
    pair.client(1).ask(7, create(vec![assigned("t", &[1, 2])])).await;
    pair.follow();
    let other = pair.client(2);
    let alter = |partition, brokers: Option<&[i32]>| {
        let partition =
            ReassignablePartition::default().with_partition_index(partition).with_replicas(brokers.map(ids));
        let topic = ReassignableTopic::default().with_name(produce::name("t")).with_partitions(vec![partition]);
        AlterPartitionReassignmentsRequest::default().with_topics(vec![topic])
    };
    let reported = |response: &AlterPartitionReassignmentsResponse| {
        let partition = &response.responses[0].partitions[0];
        (partition.error_code, partition.error_message.as_deref().map(str::to_owned))
    };
    let list = |topics| ListPartitionReassignmentsRequest::default().with_topics(topics);
    let taken_back = other.ask(1, alter(0, None)).await;
    assert_eq!((taken_back.error_code, reported(&taken_back)), (0, (NoReassignmentInProgress.code(), None)));
    assert!(other.ask(0, list(None)).await.topics.is_empty());
    for version in 0..=1 {
        assert_eq!(reported(&other.ask(version, alter(0, Some(&[3, 1]))).await), (0, None), "v{version}");
    }
    let requested = |name: &str| {
        let topic = ListPartitionReassignmentsTopics::default().with_name(produce::name(name));
        Some(vec![topic.with_partition_indexes(vec![0, 5])])
    };
    for topics in [None, requested("t")] {
        let moving = other.ask(0, list(topics)).await.topics.remove(0).partitions.remove(0);
        let found = (moving.replicas, moving.adding_replicas, moving.removing_replicas);
        assert_eq!(found, (ids(&[3, 1, 2]), ids(&[3]), ids(&[2])));
    }
    assert!(other.ask(0, list(requested("u"))).await.topics.is_empty());
    let strict = alter(0, Some(&[3])).with_allow_replication_factor_change(false);
    assert_eq!(reported(&other.ask(1, strict).await).0, InvalidReplicationFactor.code());
    assert_eq!(reported(&other.ask(1, alter(0, Some(&[9]))).await).0, InvalidReplicaAssignment.code());
    assert_eq!(reported(&other.ask(1, alter(4, Some(&[1]))).await).0, UnknownTopicOrPartition.code());
    assert_eq!(reported(&other.ask(1, alter(0, None)).await), (0, None));
    assert!(other.ask(0, list(None)).await.topics.is_empty());
}

#[tokio::test]
async fn the_quorum_is_described() {
    let pair = Pair::new().await;
    let ask = |topic: &str, partition| {
        let partition = describe_quorum_request::PartitionData::default().with_partition_index(partition);
        let topic = describe_quorum_request::TopicData::default().with_topic_name(produce::name(topic));
        DescribeQuorumRequest::default().with_topics(vec![topic.with_partitions(vec![partition])])
    };
    for version in 0..=2 {
        let response = pair.client(2).ask(version, ask("__cluster_metadata", 0)).await;
        let partition = &response.topics[0].partitions[0];
        let found = (response.error_code, partition.error_code, partition.leader_id.0, partition.leader_epoch);
        assert_eq!(found, (0, 0, 1, 3), "v{version}");
        let voters: Vec<_> = partition.current_voters.iter().map(|voter| voter.replica_id.0).collect();
        assert_eq!((voters, partition.observers[0].replica_id.0), (vec![1, 2], 3));
        assert!(version < 1 || partition.current_voters[0].last_caught_up_timestamp == 4);
        let nodes: Vec<_> =
            response.nodes.iter().map(|node| (&*node.listeners[0].host, node.listeners[0].port)).collect();
        assert_eq!(nodes, [("host1", 9093), ("host2", 9093)][..if version < 2 { 0 } else { 2 }], "v{version}");
    }
    for (topic, partition) in [("t", 0), ("__cluster_metadata", 1)] {
        let response = pair.client(2).ask(2, ask(topic, partition)).await;
        let refused = &response.topics[0].partitions[0];
        assert_eq!((response.error_code, refused.error_code), (0, UnknownTopicOrPartition.code()));
    }
    assert!(pair.client(2).ask(2, DescribeQuorumRequest::default()).await.topics.is_empty());
}

#[tokio::test]
async fn brokers_are_unregistered_and_producer_ids_wait_for_a_controller() {
    let pair = Pair::new().await;
    let gone = UnregisterBrokerRequest::default().with_broker_id(BrokerId(3));
    assert_eq!(pair.client(2).ask(0, gone.clone()).await.error_code, 0);
    let again = pair.client(2).ask(0, gone).await;
    let found = (again.error_code, again.error_message.as_deref());
    assert_eq!(found, (BrokerIdNotRegistered.code(), Some("Broker ID 3 is not currently registered")));
    let plain = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_producer_id((-1).into())
        .with_producer_epoch(-1);
    assert_eq!(pair.client(1).ask(4, plain.clone()).await.error_code, 0);
    pair.elect(None);
    assert_eq!(pair.client(2).ask(4, plain).await.error_code, CoordinatorLoadInProgress.code());
}

#[tokio::test]
async fn voters_are_added_and_removed_and_invalid_changes_fail() {
    let pair = Pair::new().await;
    let add = |id: i32, directory: Uuid| {
        AddRaftVoterRequest::default().with_cluster_id(None).with_voter_id(id).with_voter_directory_id(directory)
    };
    let (own, other) = (incarnation(3), incarnation(9));
    for (request, expected) in [
        (add(3, own), None),
        (add(3, Uuid::nil()), None),
        (add(3, own).with_cluster_id(Some("test-cluster".into())), None),
        (add(3, own).with_cluster_id(Some("other".into())), Some(InconsistentClusterId)),
        (add(3, other), Some(VoterNotFound)),
        (add(2, Uuid::nil()), Some(DuplicateVoter)),
        (add(4, Uuid::nil()), Some(RequestTimedOut)),
    ] {
        let response = pair.client(2).ask(0, request).await;
        assert_eq!(response.error_code, expected.map_or(0, |error| error.code()), "{:?}", response.error_message);
        assert_eq!(response.error_message.is_some(), response.error_code != 0);
    }
    let remove = |id: i32| RemoveRaftVoterRequest::default().with_cluster_id(None).with_voter_id(id);
    for (request, expected) in [
        (remove(2), None),
        (remove(2).with_voter_directory_id(other), Some(VoterNotFound)),
        (remove(3), Some(VoterNotFound)),
        (remove(1), Some(InvalidRequest)),
        (remove(2).with_cluster_id(Some("other".into())), Some(InconsistentClusterId)),
    ] {
        let response = pair.client(2).ask(0, request).await;
        assert_eq!(response.error_code, expected.map_or(0, |error| error.code()), "{:?}", response.error_message);
    }
}
