//! The directory of a local cluster and its `cluster.json`, which lists the brokers. `process` starts and stops them.

use std::{
    net::{Ipv4Addr, SocketAddr, TcpListener},
    path::{Path, PathBuf},
};

use serde_json::{Value, json};
use tidemark_server::os::{
    disk::{Disk, RealDisk},
    network::port_to_try,
};

use crate::failure::Failure;

const FILE: &str = "cluster.json";

/// One broker of a local cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct LocalNode {
    pub id: i32,
    pub kafka: u16,
    pub http: u16,
    pub raft: u16,
    /// The port for logins with a password. Only a secure cluster has one; its `kafka` port takes certificates.
    pub sasl: Option<u16>,
    /// The port for edges, if the cluster has any.
    pub edges: Option<u16>,
    /// Whether the broker is an edge of another local cluster.
    pub is_edge: bool,
    /// The data directory, if it is outside the cluster's directory.
    pub data: Option<PathBuf>,
    /// Whether the broker is a voter of the metadata quorum.
    pub voter: bool,
    /// The process that was started last.
    pub pid: i32,
}

/// A cluster whose brokers all run on this machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LocalCluster {
    pub dir: PathBuf,
    pub nodes: Vec<LocalNode>,
}

impl LocalCluster {
    /// Plans a new cluster on free ports.
    pub fn plan(dir: &Path, count: i32, secure: bool) -> Result<Self, Failure> {
        Ok(Self { dir: dir.to_path_buf(), nodes: on_free_ports(1..=count, secure)? })
    }

    /// Plans a cluster of `count` brokers around a single broker's data. The new brokers start as observers.
    pub fn plan_from(dir: &Path, data: &Path, count: i32) -> Result<Self, Failure> {
        let first = broker_of(data)?;
        // Taking the lock briefly proves that the broker is stopped.
        let free = RealDisk.lock(&data.join(".lock")).map(drop);
        free.map_err(|cause| {
            Failure::new(format!("{} cannot be used: {cause}", data.display())).next("stop its broker first")
        })?;
        let others = (1..).filter(|id| *id != first);
        let ids = std::iter::once(first).chain(others).take(usize::try_from(count).unwrap_or(1));
        let mut nodes = on_free_ports(ids, false)?;
        for (place, node) in nodes.iter_mut().enumerate() {
            (node.voter, node.data) = (place == 0, (place == 0).then(|| data.to_path_buf()));
        }
        Ok(Self { dir: dir.to_path_buf(), nodes })
    }

    /// Plans another broker, which is not a voter.
    pub fn plan_observer(&self) -> Result<LocalNode, Failure> {
        let id = self.nodes.iter().map(|node| node.id).max().unwrap_or(0) + 1;
        let planned = on_free_ports(id..=id, self.is_secure())?.into_iter().next();
        planned
            .map(|node| LocalNode { voter: false, ..node })
            .ok_or_else(|| Failure::new("the cluster would have no brokers"))
    }

    pub fn exists(dir: &Path) -> bool {
        dir.join(FILE).exists()
    }

    pub fn load(dir: &Path) -> Result<Self, Failure> {
        let path = dir.join(FILE);
        #[allow(clippy::disallowed_methods, reason = "this is the command's file, not a broker's data")]
        let bytes = std::fs::read(&path).map_err(|cause| {
            Failure::new(format!("{}: {cause}", path.display()))
                .next("`tidemark cluster up` creates a cluster, and `--from tidemark-data` converts a single broker; --dir DIR selects another directory")
        })?;
        let damaged = || {
            Failure::new(format!("{} has no valid list of brokers", path.display()))
                .next("stop the brokers by hand and remove the directory")
        };
        let value: Value = serde_json::from_slice(&bytes).map_err(|_| damaged())?;
        let nodes = value["nodes"].as_array().ok_or_else(damaged)?;
        let nodes = nodes.iter().map(node).collect::<Option<Vec<_>>>().ok_or_else(damaged)?;
        Ok(Self { dir: dir.to_path_buf(), nodes })
    }

    /// Replaces `cluster.json`.
    pub fn save(&self) -> Result<(), Failure> {
        let nodes = self.nodes.iter().map(|node| {
            let LocalNode { id, kafka, http, raft, sasl, edges, is_edge, data, voter, pid } = node;
            json!({
                "id": id, "kafka": kafka, "http": http, "raft": raft, "sasl": sasl,
                "edges": edges, "is_edge": is_edge, "data": data, "voter": voter, "pid": pid,
            })
        });
        let text = json!({ "nodes": nodes.collect::<Vec<_>>() }).to_string();
        let http = format!("127.0.0.1:{}\n", self.nodes.first().map_or(0, |node| node.http));
        let (path, temporary) = (self.dir.join(FILE), self.dir.join("cluster.json.tmp"));
        #[allow(clippy::disallowed_methods, reason = "this is the command's file, not a broker's data")]
        let saved = std::fs::create_dir_all(&self.dir)
            .and_then(|()| std::fs::write(self.dir.join("bootstrap"), self.bootstrap() + "\n"))
            .and_then(|()| std::fs::write(self.dir.join("http"), http))
            .and_then(|()| std::fs::write(&temporary, text))
            .and_then(|()| std::fs::rename(&temporary, &path));
        saved.map_err(|cause| {
            Failure::new(format!("{}: {cause}", path.display())).next("choose another directory with --dir")
        })
    }

    pub fn node_mut(&mut self, id: i32) -> Result<&mut LocalNode, Failure> {
        let known = self.nodes.iter().map(|node| node.id.to_string()).collect::<Vec<_>>().join(", ");
        let found = self.nodes.iter_mut().find(|node| node.id == id);
        found.ok_or_else(|| Failure::new(format!("there is no broker {id}")).next(format!("the brokers are {known}")))
    }

    /// Returns the value for `--voters`: `1@127.0.0.1:PORT,…`.
    pub fn voters(&self) -> String {
        let voters = self.nodes.iter().filter(|node| node.voter);
        let voters = voters.map(|node| format!("{}@127.0.0.1:{}", node.id, node.raft));
        voters.collect::<Vec<_>>().join(",")
    }

    /// Returns the Kafka addresses of all brokers, separated by commas.
    pub fn bootstrap(&self) -> String {
        let addresses = self.nodes.iter().map(|node| format!("127.0.0.1:{}", node.kafka));
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Returns a broker's data directory.
    pub fn data(&self, id: i32) -> PathBuf {
        let elsewhere = self.nodes.iter().find(|node| node.id == id).and_then(|node| node.data.clone());
        elsewhere.unwrap_or_else(|| self.dir.join(format!("node-{id}")))
    }

    /// Returns the file that receives a broker's output.
    pub fn log(&self, id: i32) -> PathBuf {
        self.dir.join(format!("node-{id}.log"))
    }
}

impl LocalNode {
    /// Describes the broker's addresses and process as text.
    pub fn place(&self) -> String {
        let Self { id, kafka, http, raft, pid, .. } = self;
        let clients = match self.sasl {
            Some(sasl) => format!("ssl 127.0.0.1:{kafka}, sasl_ssl 127.0.0.1:{sasl}, https 127.0.0.1:{http}"),
            None => format!("kafka 127.0.0.1:{kafka}, http 127.0.0.1:{http}"),
        };
        format!("broker {id}: {clients}, raft 127.0.0.1:{raft}, process {pid}")
    }

    /// Describes the broker as JSON. `ready` is true if it responds to clients.
    pub fn object(&self, ready: bool) -> Value {
        let address = |port: u16| format!("127.0.0.1:{port}");
        let mut object = json!({
            "broker": self.id,
            "kafka": address(self.kafka),
            "http": address(self.http),
            "raft": address(self.raft),
            "pid": self.pid,
            "ready": ready,
        });
        if let Some(sasl) = self.sasl {
            object["sasl_ssl"] = address(sasl).into();
        }
        object
    }
}

/// Reads the broker id from a data directory.
fn broker_of(data: &Path) -> Result<i32, Failure> {
    let path = data.join("meta.properties");
    let no_data = |why: &str| {
        Failure::new(format!("{}: {why}", path.display()))
            .next("name the directory of a broker (`tidemark server --data`)")
    };
    #[allow(clippy::disallowed_methods, reason = "this only reads the id of a stopped broker")]
    let text = std::fs::read_to_string(&path).map_err(|cause| no_data(&cause.to_string()))?;
    let id = text.lines().find_map(|line| line.trim().strip_prefix("node.id=")?.trim().parse().ok());
    id.ok_or_else(|| no_data("it has no node.id"))
}

/// Chooses ports. Their listeners stay open until all are chosen, so that no port is chosen twice.
#[derive(Default)]
pub(super) struct FreePorts(Vec<TcpListener>);

impl FreePorts {
    /// Avoids the ports of brokers that may not be running.
    pub fn beside<'a>(nodes: impl Iterator<Item = &'a LocalNode>) -> Self {
        let ports =
            nodes.flat_map(|node| [node.kafka, node.http, node.raft].into_iter().chain(node.sasl).chain(node.edges));
        Self(ports.filter_map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok()).collect())
    }

    pub fn take(&mut self, place: u16) -> Result<u16, Failure> {
        let taken = TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, port_to_try(place))))
            .and_then(|listener| Ok((listener.local_addr()?.port(), listener)));
        let (port, listener) = taken.map_err(|cause| Failure::new(format!("no free port: {cause}")))?;
        self.0.push(listener);
        Ok(port)
    }
}

fn on_free_ports(ids: impl Iterator<Item = i32>, secure: bool) -> Result<Vec<LocalNode>, Failure> {
    let mut ports = FreePorts::default();
    let mut free = |id: i32, place| ports.take(id as u16 % 10 * 4 + place);
    ids.map(|id| {
        let sasl = secure.then(|| free(id, 3)).transpose()?;
        Ok(LocalNode {
            id,
            kafka: free(id, 0)?,
            http: free(id, 1)?,
            raft: free(id, 2)?,
            sasl,
            voter: true,
            ..LocalNode::default()
        })
    })
    .collect()
}

fn node(value: &Value) -> Option<LocalNode> {
    let port = |key: &str| value[key].as_u64().and_then(|port| u16::try_from(port).ok());
    let number = |key: &str| value[key].as_i64().and_then(|number| i32::try_from(number).ok());
    Some(LocalNode {
        id: number("id")?,
        kafka: port("kafka")?,
        http: port("http")?,
        raft: port("raft")?,
        sasl: port("sasl"),
        edges: port("edges"),
        is_edge: value["is_edge"] == true,
        data: value["data"].as_str().map(PathBuf::from),
        voter: value["voter"].as_bool()?,
        pid: number("pid")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_broker_keeps_its_directory_and_its_id() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("tidemark-data");
        assert!(LocalCluster::plan_from(dir.path(), &data, 3).is_err());
        std::fs::create_dir(&data).unwrap();
        #[allow(clippy::disallowed_methods, reason = "tests use the real clock, disk and network")]
        std::fs::write(data.join("meta.properties"), b"version=1\nnode.id=2\n").unwrap();
        let cluster = LocalCluster::plan_from(dir.path(), &data, 3).unwrap();
        assert_eq!(
            cluster.nodes.iter().map(|node| (node.id, node.voter)).collect::<Vec<_>>(),
            [(2, true), (1, false), (3, false)]
        );
        assert_eq!((cluster.data(2), cluster.data(1)), (data, dir.path().join("node-1")));
        cluster.save().unwrap();
        assert_eq!(LocalCluster::load(dir.path()).unwrap(), cluster);
    }

    #[test]
    fn a_cluster_is_found_as_it_was_written() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!LocalCluster::exists(dir.path()) && LocalCluster::load(dir.path()).is_err());
        let mut cluster = LocalCluster::plan(dir.path(), 3, true).unwrap();
        cluster.node_mut(2).unwrap().pid = 77;
        assert!(cluster.node_mut(4).is_err());
        let voters = cluster.voters();
        cluster.nodes.push(cluster.plan_observer().unwrap());
        assert_eq!((cluster.nodes[3].id, cluster.voters()), (4, voters), "the fourth has no vote");
        cluster.save().unwrap();
        assert_eq!(LocalCluster::load(dir.path()).unwrap(), cluster);
        let ports: std::collections::BTreeSet<u16> =
            cluster.nodes.iter().flat_map(|node| [node.kafka, node.http, node.raft]).collect();
        assert!(ports.len() >= 9, "the first three brokers have distinct ports");
    }
}
