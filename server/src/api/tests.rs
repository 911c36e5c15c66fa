//! A broker for the tests of `api` and `net`, with real partitions on a simulated disk and an in-memory metadata log.

use std::{path::PathBuf, sync::Arc};

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use kafka_protocol::{
    messages::{RequestHeader, ResponseHeader},
    protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes},
};
use tidemark_system::Mutex;

use super::*;
use crate::{
    controller::{
        CommittedRange, Controller, ControllerConfig, ImageHandle, ImageListener, MetadataLog, ProposeError, Quorum,
        QuorumReplica, SESSION_TIMEOUT_MS, SNAPSHOT_BYTES, VoterChange, VoterChangeFuture, VoterError,
    },
    group::{GroupConfig, GroupCoordinator},
    metadata::{Image, MetadataRecord, topic_config::BrokerDefaults},
    metrics::Registry,
    os::{clock::Clock, disk::sim::SimDisk, random::Random},
    partition::{CleanerConfig, Partitions, PartitionsConfig},
    raft::{ReplicaKind, Storage, StorageConfig},
    txn::{TxnConfig, TxnCoordinator},
};

/// An in-memory metadata log whose offsets are indexes.
#[derive(Debug, Default, Clone)]
struct Memory(Arc<Mutex<Vec<MetadataRecord>>>);

impl MetadataLog for Memory {
    fn propose(&self, records: &[MetadataRecord]) -> BoxFuture<'_, Result<CommittedRange, ProposeError>> {
        let mut log = self.0.lock();
        let base_offset = log.len() as i64;
        log.extend_from_slice(records);
        let next_offset = log.len() as i64;
        Box::pin(async move { Ok(CommittedRange { base_offset, next_offset }) })
    }

    fn end_offset(&self) -> i64 {
        self.0.lock().len() as i64
    }

    fn change_voters(&self, change: VoterChange) -> VoterChangeFuture<'_> {
        Box::pin(std::future::ready(match change {
            VoterChange::Add { broker_id: 1 | 2, .. } => Err(VoterError::Votes),
            VoterChange::Remove { broker_id: 3 } => Err(VoterError::HasNoVote),
            VoterChange::Remove { broker_id: 1 } => Err(VoterError::OnlyVoter),
            VoterChange::Add { broker_id: 4, .. } => Err(VoterError::NotInTime("it has not caught up".into())),
            _ => Ok(()),
        }))
    }

    fn quorum(&self) -> Quorum {
        let end = self.end_offset();
        let voter =
            |broker_id| QuorumReplica { broker_id, log_end_offset: end, last_fetch_ms: 5, last_caught_up_ms: 4 };
        Quorum {
            leader_id: 1,
            leader_epoch: 3,
            high_watermark: end,
            voters: vec![voter(1), voter(2)],
            observers: vec![voter(3)],
        }
    }
}

struct Follow(Arc<Partitions>);

impl ImageListener for Follow {
    fn image_changed(&self, old: &Image, new: &Image) {
        self.0.apply(old, new);
    }
}

/// The standalone broker 1 of the cluster `test-cluster`, registered at registered.test:1.
pub(crate) async fn broker(config: ApiConfig) -> BrokerServices {
    let broker = broker_over(1, Memory::default(), config, |controller| controller);
    broker.controller.register_broker("test-cluster", "registered.test", 1, Some("r1")).await.unwrap();
    broker
}

/// Builds a broker on a metadata log. The callback can adjust its controller.
fn broker_over(
    node_id: i32,
    log: Memory,
    config: ApiConfig,
    created: impl FnOnce(Controller) -> Controller,
) -> BrokerServices {
    let (disk, random, clock) = (Arc::new(SimDisk::new()), Random::seeded(7), Clock::manual(1_000_000));
    let config_of_storage = StorageConfig::new(PathBuf::from("/data"), node_id);
    // Opening the storage twice creates an epoch before the leader's current one.
    Storage::open(disk.clone(), &config_of_storage, &random).unwrap().close().unwrap();
    let storage = Storage::open(disk, &config_of_storage, &random).unwrap();
    let broker_defaults = BrokerDefaults::default();
    let partitions = PartitionsConfig {
        open_clock: |_| Ok(None),
        node_id,
        retention_check_interval_ms: 300_000,
        producer_id_expiration_ms: 86_400_000,
        metadata_segment_bytes: 1 << 20,
        replica_lag_ms_max: 30_000,
        cleaner: CleanerConfig::default(),
        broker_defaults: broker_defaults.clone(),
    };
    let partitions = Arc::new(Partitions::new(partitions, storage, clock.clone(), ReplicaKind::Solo).unwrap());
    partitions.start(&Image::default(), &|_| false).unwrap();
    let config_of_controller = ControllerConfig {
        check_setting: |_, _| Ok(()),
        open_clock: |_| Ok(None),
        ordered_topic: None,
        node_id,
        default_partitions: 2,
        default_replication_factor: 1,
        partitions_max: 1000,
        replicas_per_broker_max: 1000,
        broker_defaults,
        session_timeout_ms: SESSION_TIMEOUT_MS,
        balance_interval_ms: None,
        snapshot_bytes: SNAPSHOT_BYTES,
    };
    let image = ImageHandle::new(Image::default(), 0);
    let listener = Box::new(Follow(partitions.clone()));
    let controller = Controller::new(config_of_controller, image, random.clone(), Box::new(log), listener);
    let controller = Arc::new(created(controller));
    let groups = GroupCoordinator::new(GroupConfig::default(), partitions.clone(), clock.clone(), random.clone());
    let transactions = TxnCoordinator::new(TxnConfig::default(), partitions.clone(), clock.clone());
    let queues =
        crate::queue::Queues::new(partitions.clone(), groups.clone(), clock.clone(), random.clone(), &Registry::new());
    let fetch_sessions = FetchSessions::new(random);
    BrokerServices {
        jobs: Default::default(),
        health: Default::default(),
        tiering: None,
        node_id,
        partitions,
        controller,
        groups,
        queues,
        transactions,
        forward: None,
        routes: Default::default(),
        tables: Default::default(),
        link: Default::default(),
        devices: Default::default(),
        mqtt: Default::default(),
        fetch_sessions,
        metrics: HandlerMetrics::new(&Registry::new()),
        clock,
        config,
    }
}

/// A dispatcher with one connection to the listener listener.test:9.
pub(crate) struct Client {
    dispatcher: Dispatcher,
    connection: Arc<ConnectionInfo>,
}

pub(crate) fn connection_info() -> ConnectionInfo {
    ConnectionInfo::new("listener.test".into(), 9, [127, 0, 0, 1].into())
}

impl Client {
    pub(crate) async fn new(config: ApiConfig) -> Self {
        Self::of(Arc::new(broker(config).await))
    }

    pub(crate) fn of(broker: Arc<BrokerServices>) -> Self {
        Self { dispatcher: Dispatcher::new(broker, &Registry::new()), connection: Arc::new(connection_info()) }
    }

    /// Sends a request through the dispatcher and returns the decoded response.
    pub(crate) async fn ask<R: Request>(&self, version: i16, request: R) -> R::Response {
        let result = self.response(frame(version, 77, &request)).await.unwrap();
        let mut result = result.slice(4..);
        let header = ResponseHeader::decode(&mut result, R::Response::header_version(version)).unwrap();
        assert_eq!(header.correlation_id, 77);
        let response = R::Response::decode(&mut result, version).unwrap();
        assert!(result.is_empty(), "{} bytes after the answer", result.len());
        response
    }

    /// Dispatches a frame without waiting for the response.
    pub(crate) fn dispatch(&self, frame: Bytes) -> HandlerAction {
        self.dispatcher.dispatch(&self.connection, frame).unwrap().action
    }

    /// The bytes of the response, or why there is none.
    pub(crate) async fn response(&self, frame: Bytes) -> Result<Bytes, String> {
        let dispatched = self.dispatcher.dispatch(&self.connection, frame).map_err(|refusal| refusal.to_string())?;
        let reply = match dispatched.action {
            HandlerAction::Ready(reply) => reply,
            HandlerAction::Pipelined(waiting) | HandlerAction::Exclusive(waiting) => waiting.await?,
            HandlerAction::Silent | HandlerAction::Relay(..) => return Err("silent".into()),
            HandlerAction::Close(why) => return Err(why),
        };
        let mut out = BytesMut::from(&dispatched.header.frame(reply.len()).unwrap()[..]);
        for part in reply.parts {
            match part {
                Part::Bytes(bytes) => out.extend_from_slice(&bytes),
                Part::File { file, position, len } => {
                    let mut bytes = vec![0; len];
                    file.read_exact_at(&mut bytes, position).unwrap();
                    out.extend_from_slice(&bytes);
                }
            }
        }
        Ok(out.freeze())
    }
}

/// A frame without its length.
pub(crate) fn frame<R: Request>(version: i16, correlation_id: i32, request: &R) -> Bytes {
    let mut out = BytesMut::new();
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(StrBytes::from_static_str("tests")));
    header.encode(&mut out, R::header_version(version)).unwrap();
    request.encode(&mut out, version).unwrap();
    out.freeze()
}

mod admin;
mod cluster;
mod consumer_groups;
mod fetch;
mod hostile;
mod mirrors;
mod offsets;
mod produce;
mod transactions;
