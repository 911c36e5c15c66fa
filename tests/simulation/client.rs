//! What all simulated clients share: the history, the leaders that they know, and connections that give up quickly.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
    time::Duration,
};

use bytes::Bytes;
use harness::{
    checker::{Function, Kind, MicroOp},
    encode_request, frame,
    requests::{metadata_request, text},
    rig::Recorder,
};
use kafka_protocol::{
    messages::{FindCoordinatorRequest, ResponseHeader},
    protocol::{Decodable, HeaderVersion, Request},
};
use tidemark_server::os::random::Random;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{sleep, timeout},
};
use turmoil::net::TcpStream;

use crate::{
    network::{KAFKA_PORT, address_of, connect},
    plan::{Key, Plan, one_of},
};

pub struct Apps {
    pub plan: Rc<Plan>,
    pub random: Random,
    pub recorder: Recorder,
    /// Set while nobody may write.
    pub rests: Cell<bool>,
    /// Set once the clients must end their last operations.
    pub ends: Cell<bool>,
    pub acknowledged_at_edge: Cell<u64>,
    /// The acknowledged values, by offset.
    pub acknowledged: RefCell<BTreeMap<(Key, i64), u64>>,
    leaders: RefCell<BTreeMap<Key, i32>>,
}

/// One process of the history, with its connections.
pub struct Client {
    pub apps: Rc<Apps>,
    pub process: u32,
    connections: BTreeMap<i32, TcpStream>,
}

impl Apps {
    pub fn new(plan: Rc<Plan>, random: Random, recorder: Recorder) -> Self {
        let (rests, ends, acknowledged_at_edge, acknowledged, leaders) = Default::default();
        Self { plan, random, recorder, rests, ends, acknowledged_at_edge, acknowledged, leaders }
    }

    /// Returns the leader that the clients have heard of last.
    pub fn leader_of(&self, key: Key) -> Option<i32> {
        self.leaders.borrow().get(&key).copied()
    }

    pub async fn pause(&self, ms_max: u64) {
        sleep(Duration::from_millis(self.random.between(1, ms_max))).await;
    }

    /// Pauses between two writes, and returns false once the clients end.
    pub async fn next_write(&self, ms_max: u64) -> bool {
        self.pause(ms_max).await;
        while self.rests.get() {
            self.pause(100).await;
        }
        !self.ends.get()
    }
}

impl Client {
    pub fn new(apps: &Rc<Apps>) -> Self {
        Self { apps: apps.clone(), process: apps.recorder.new_process(), connections: BTreeMap::new() }
    }

    /// Returns `None` if no response arrives. Some timeouts are so short that a retry meets the first attempt.
    pub async fn ask<R: Request>(&mut self, broker: i32, request: &R, version: i16) -> Option<R::Response> {
        let known = self.connections.remove(&broker);
        let exchange = async {
            let mut stream = match known {
                Some(stream) => stream,
                None => connect(address_of(broker, KAFKA_PORT)).await?,
            };
            stream.write_all(&frame(&encode_request(request, version, 1))).await?;
            let mut response = vec![0; stream.read_u32().await? as usize];
            stream.read_exact(&mut response).await?;
            std::io::Result::Ok((stream, Bytes::from(response)))
        };
        let within = Duration::from_millis(one_of(&self.apps.random, &[150, 1000, 1000, 3000]));
        let (stream, mut response) = timeout(within, exchange).await.ok()?.ok()?;
        self.connections.insert(broker, stream);
        ResponseHeader::decode(&mut response, R::Response::header_version(version)).unwrap();
        Some(R::Response::decode(&mut response, version).unwrap())
    }

    /// Sends a request to the leader that is known.
    pub async fn ask_leader<R: Request>(&mut self, key: Key, request: &R, version: i16) -> Option<R::Response> {
        self.ask(self.apps.leader_of(key)?, request, version).await
    }

    /// Pauses after an error, and asks any broker for the leader. Returns the replicas and how many are in sync.
    pub async fn look_up(&mut self, key: Key) -> Option<(Vec<i32>, usize)> {
        self.apps.pause(150).await;
        let response = self.ask(self.any_broker(key), &metadata_request(key.topic), 9).await?;
        let partition =
            response.topics.first()?.partitions.iter().find(|found| found.partition_index == key.partition)?;
        if partition.leader_id.0 > 0 {
            self.apps.leaders.borrow_mut().insert(key, partition.leader_id.0);
        }
        Some((partition.replica_nodes.iter().map(|id| id.0).collect(), partition.isr_nodes.len()))
    }

    /// Returns the coordinator of a group (0) or of a transactional id (1) in the cluster that has a partition.
    pub async fn coordinator(&mut self, key: Key, kind: i8, name: &str) -> i32 {
        let request = FindCoordinatorRequest::default().with_key(text(name)).with_key_type(kind);
        loop {
            self.apps.pause(150).await;
            if let Some(found) = self.ask(self.any_broker(key), &request, 2).await.filter(|found| found.error_code == 0)
            {
                return found.node_id.0;
            }
        }
    }

    pub fn any_broker(&self, key: Key) -> i32 {
        one_of(&self.apps.random, &self.apps.plan.cluster_of(key))
    }

    /// Records the beginning of an operation.
    pub fn invoke(&self, function: Function, ops: Vec<MicroOp>) -> (u32, Function, u64) {
        (self.process, function, self.apps.recorder.invoke(self.process, "simulation", function, ops))
    }

    /// Records the end of an operation.
    pub fn end(&self, invoked: (u32, Function, u64), kind: Kind, ops: Vec<MicroOp>) {
        self.apps.recorder.end(invoked, kind, ops, None);
    }
}
