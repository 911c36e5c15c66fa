//! Tests a new leader that does not know its high watermark yet. The Raft group has two members, and the test can block
//! the leader's requests.

use std::{collections::HashMap, sync::OnceLock};

use tidemark_system::Mutex;
use tokio::sync::watch;

use super::{
    super::{
        partition::{Partition, Shared},
        settings::PartitionSettings,
    },
    *,
};
use crate::{
    fixtures::{partitions_config, until},
    metadata::TopicSettings,
};

struct Member {
    disk: SimDisk,
    groups: RaftGroups,
    partition: Arc<Partition>,
}

/// The transport between the members.
struct Net {
    members: Mutex<HashMap<i32, (RaftGroups, Arc<Partition>)>>,
    /// Whether the leader's requests are blocked.
    mute: watch::Sender<bool>,
}

struct Wire(i32, Arc<Net>);

impl RaftTransport for Wire {
    fn call(&self, to: NodeId, _: Lane, body: Vec<Bytes>) -> BoxFuture<'static, Result<Bytes, RaftTransportError>> {
        let (own, net) = (self.0, self.1.clone());
        async move {
            let gone = || RaftTransportError::Unreachable("gone".to_owned());
            let member = |id| net.members.lock().get(&id).cloned().ok_or_else(gone);
            if member(own)?.1.role().leads() {
                let _ = net.mute.subscribe().wait_for(|mute| !mute).await;
            }
            let serving = member(to.broker())?.0.serve(NodeId::new(own, 0), body.concat().into());
            let response = serving.await.map_err(|error| RaftTransportError::Lost(error.to_string()))?;
            Ok(response.concat().into())
        }
        .boxed()
    }
}

/// Starts broker `id` over a disk.
async fn start(net: &Arc<Net>, id: i32, disk: SimDisk) -> Member {
    let config = StorageConfig { reserve_bytes: 0, ..StorageConfig::new(DIR.into(), id) };
    let storage = Storage::open(Arc::new(disk.clone()), &config, &Random::os()).unwrap();
    let settings =
        PartitionSettings::of(&TopicSettings::resolve(&Default::default(), None, &BrokerDefaults::default()), 1000);
    let voters = [1, 2].map(|id| NodeId::new(id, 0));
    let replica = storage.replicas().pop().map(|(_, replica)| replica).unwrap_or_else(|| {
        let kind = ReplicaKind::Voter { node: NodeId::new(id, 0), voters: &voters };
        storage.create_replica((ID, 0), "t-0", settings.log, kind).unwrap()
    });
    let config = partitions_config(id, 1);
    let timing = RaftGroupTiming { heartbeat_ms: 100, election_ms_min: 300, election_ms_max: 500 };
    let groups = RaftGroups::new(Arc::new(Wire(id, net.clone())), timing).unwrap();
    let known = Arc::new(OnceLock::new());
    let shared = Shared {
        intake: Default::default(),
        expiry: Arc::new(expiry_clock::ExpiryClock::new(Clock::manual(NOW))),
        clock: Clock::manual(NOW),
        roles: Arc::default(),
        groups: known,
        expired: Arc::default(),
        cache: Arc::default(),
        config: &config,
    };
    let partition = Arc::new(Partition::new((ID, 0), replica.clone(), Arc::new(settings), shared));
    net.members.lock().insert(id, (groups.clone(), partition.clone()));
    groups.start(&replica).await.unwrap();
    Member { disk, groups, partition }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_end_is_not_reported_before_a_new_leader_knows_what_is_committed() {
    let net = Arc::new(Net { members: Mutex::default(), mute: watch::Sender::new(false) });
    let mut members = Vec::new();
    for id in [1, 2] {
        let disk = SimDisk::new();
        disk.create_dir_all(Path::new("/data")).unwrap();
        members.push(start(&net, id, disk).await);
    }
    let partitions: Vec<_> = members.iter().map(|member| member.partition.clone()).collect();
    until("a leader", || partitions.iter().any(|partition| partition.role().leads())).await;
    let at = partitions.iter().position(|partition| partition.role().leads()).unwrap();
    let leader = &partitions[at];
    leader.append(&batch(NOW, 10), &AppendOptions::client(AckLevel::All)).unwrap().done().await.unwrap();
    assert_eq!(leader.offset_for(OffsetSpec::Latest, false, -1).unwrap().offset, 1);
    // Only this member gets the second batch.
    net.mute.send_replace(true);
    leader.append(&batch(NOW + 5, 10), &AppendOptions::client(AckLevel::Leader)).unwrap().done().await.unwrap();
    // A consumer that fetches from the lagging member must not be made to reset its offset.
    let beyond = FetchParams { follower_may_serve: true, ..params(2) };
    let refused = partitions[1 - at].fetch(&beyond);
    assert!(matches!(refused, Err(FetchError::OffsetNotAvailable { log_end_offset: 1 })), "{refused:?}");
    let id = at as i32 + 1;
    let old = members.swap_remove(at);
    let before = old.partition.leader_epoch();
    net.members.lock().remove(&id);
    let disk = old.disk.process_killed();
    old.groups.stop(&old.partition.replica).await.unwrap();

    // The other member lacks the second batch, so this one is elected. It gets no acknowledgements.
    let Member { partition, .. } = start(&net, id, disk).await;
    until("it leads again", || matches!(partition.role(), Role::Leader { epoch } if epoch > before)).await;
    let ask = |spec| partition.offset_for(spec, false, -1);
    for spec in [OffsetSpec::Latest, OffsetSpec::MaxTimestamp, OffsetSpec::Timestamp(NOW + 5)] {
        assert!(matches!(ask(spec), Err(OffsetError::OffsetNotAvailable)), "{spec:?}: {:?}", ask(spec));
    }
    assert_eq!(ask(OffsetSpec::Earliest).unwrap().offset, 0);
    let read = partition.fetch(&params(1)).unwrap();
    assert_eq!(read.records.bytes, 0, "no majority is known to have it");
    net.mute.send_replace(false);
    until("it is known", || ask(OffsetSpec::Latest).is_ok_and(|found| found.offset == 2)).await;
    assert_eq!(ask(OffsetSpec::MaxTimestamp).unwrap().offset, 1);
}
