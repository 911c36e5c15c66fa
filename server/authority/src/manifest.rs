//! The brokers and clients that a certificate directory serves. It is stored as `ca/cluster.json`.

use std::path::PathBuf;

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use ring::rand::{SystemRandom, generate};
use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};

use super::{
    CurrentSettings,
    store::{ADMIN, CA_DIR},
};
use crate::{
    address::{is_loopback, join},
    failure::Failure,
};

/// Kafka's usual port between brokers. The client ports follow it.
pub const FIRST_PORT: u16 = 9093;
/// Stands for a listener that a running broker does not have.
pub(super) const NO_PORT: u16 = 0;

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Manifest {
    pub cluster_id: String,
    /// The value of `controller.quorum.voters`. It is empty for a broker that runs without a cluster.
    pub voters: String,
    /// The place of a broker's folder on its own machine, if it is not used where it was created.
    pub install_dir: Option<PathBuf>,
    pub nodes: Vec<Node>,
    pub clients: Vec<String>,
    /// The ports that a running cluster used before it got certificates.
    pub reserved_ports: Vec<u16>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Node {
    pub id: i32,
    pub folder: String,
    /// The names in the server certificate. The first is advertised.
    pub hosts: Vec<String>,
    pub ports: Ports,
    /// The settings that the broker already runs with.
    #[serde(skip)]
    pub current_settings: CurrentSettings,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Ports {
    pub raft: u16,
    pub ssl: u16,
    pub sasl: u16,
    pub https: u16,
}

/// The names of one machine, as `--node` takes them: `HOST[,ALIAS…]`.
#[derive(Debug, Clone)]
pub struct Hosts(pub Vec<String>);

impl Hosts {
    pub fn parse(text: &str) -> Result<Self, String> {
        let host = |host: &str| {
            let host = host.trim().trim_matches(['[', ']']).to_ascii_lowercase();
            match ServerName::try_from(host.as_str()) {
                Ok(_) if host != "0.0.0.0" && host != "::" => Ok(host),
                _ => Err(format!(
                    "`{host}` is not a host name or IP address that clients can connect to; leave out any port"
                )),
            }
        };
        text.split(',').map(host).collect::<Result<_, _>>().map(Self)
    }

    pub fn add(&mut self, host: &str) {
        let host = host.to_ascii_lowercase();
        self.0.extend((!self.0.contains(&host)).then_some(host));
    }
}

impl Node {
    pub(super) fn host(&self) -> &str {
        self.hosts.first().map_or("", String::as_str)
    }

    pub(super) fn address(&self, port: u16) -> String {
        join(self.host(), port)
    }

    /// Returns the address of a listener that the broker may lack.
    pub fn listener(&self, port: u16) -> Option<String> {
        (port != NO_PORT).then(|| self.address(port))
    }

    pub(super) fn runs_on(&self, host: &str) -> bool {
        self.host() == host || (is_loopback(self.host()) && is_loopback(host))
    }
}

impl Manifest {
    /// Starts the manifest of a new cluster with a random id.
    pub fn new_cluster() -> Result<Self, Failure> {
        let random =
            generate(&SystemRandom::new()).map_err(|_| Failure::new("the system provides no random numbers"))?;
        let mut id: [u8; 16] = random.expose();
        // This keeps the id from beginning with `-`, which tools would take for an option.
        id[0] &= 0x7f;
        Ok(Self { cluster_id: BASE64_URL_SAFE_NO_PAD.encode(id), ..Self::default() })
    }

    /// Chooses a folder and four ports for another broker. Brokers on the same machine get different ports.
    pub fn plan_node(&self, id: i32, Hosts(hosts): Hosts, first_port: u16) -> Result<Node, Failure> {
        let host = hosts.first().cloned().unwrap_or_default();
        let neighbours = self.nodes.iter().filter(|node| node.runs_on(&host)).map(|node| node.ports);
        let used: Vec<u16> = neighbours.flat_map(|ports| [ports.raft, ports.ssl, ports.sasl, ports.https]).collect();
        let mut free =
            (first_port..=u16::MAX).filter(|port| !used.contains(port) && !self.reserved_ports.contains(port));
        let mut next = || free.next().ok_or_else(|| Failure::new("too few ports are left").next("lower --first-port"));
        let ports = Ports { raft: next()?, ssl: next()?, sasl: next()?, https: next()? };
        let mut folder = host;
        while self.has_folder(&folder) {
            folder = format!("{folder}-{id}");
        }
        Ok(Node { id, folder, hosts, ports, current_settings: CurrentSettings::default() })
    }

    /// Makes the first one, three or five brokers the voters.
    pub fn choose_voters(&mut self) {
        let count = [5, 3].into_iter().find(|count| *count <= self.nodes.len()).unwrap_or(1);
        let voters = self.nodes.iter().take(count).map(|node| format!("{}@{}", node.id, node.address(node.ports.raft)));
        self.voters = voters.collect::<Vec<_>>().join(",");
    }

    pub fn folders(&self) -> impl Iterator<Item = &String> {
        self.nodes.iter().map(|node| &node.folder).chain(&self.clients)
    }

    pub fn has_folder(&self, name: &str) -> bool {
        [CA_DIR, ADMIN].contains(&name) || self.folders().any(|folder| folder == name)
    }

    /// Returns the DNS name by which other brokers recognize a broker of this cluster.
    pub(super) fn peer_name(&self, node_id: i32) -> Result<String, Failure> {
        let id = BASE64_URL_SAFE_NO_PAD.decode(&self.cluster_id).ok().filter(|id| id.len() == 16);
        let id =
            id.ok_or_else(|| Failure::new(format!("`{}` is not the id of a Tidemark cluster", self.cluster_id)))?;
        let hex: String = id.iter().map(|byte| format!("{byte:02x}")).collect();
        Ok(format!("node-{node_id}.{hex}.tidemark.internal"))
    }
}
