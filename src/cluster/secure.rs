//! The certificates and client settings of a cluster that `cluster up --secure` created.

use std::path::PathBuf;

use tidemark_client::ClientConfig;

use super::local::{LocalCluster, LocalNode};
use crate::{
    cert::{ADMIN, CLIENT_FILE, CurrentSettings, DEFAULT_DAYS, Manifest, Node, Ports, SERVER_FILE, Store},
    client_file::ClientFile,
    failure::Failure,
};

impl LocalCluster {
    pub fn is_secure(&self) -> bool {
        self.nodes.iter().any(|node| node.sasl.is_some())
    }

    /// Creates the certificate directory of a new secure cluster.
    pub fn create_certificates(&self) -> Result<(), Failure> {
        let nodes = self.nodes.iter().filter_map(manifest_node).collect();
        let manifest = Manifest { nodes, voters: self.voters(), ..Manifest::new_cluster()? };
        Store::create(&self.certificates(), &manifest, DEFAULT_DAYS).map(drop)
    }

    /// Creates the certificates of another broker, if the cluster is secure.
    pub fn add_certificates(&self, node: &LocalNode) -> Result<(), Failure> {
        manifest_node(node).map_or(Ok(()), |node| Store::open(&self.certificates(), DEFAULT_DAYS)?.add_node(&node))
    }

    pub fn certificates(&self) -> PathBuf {
        self.dir.join("certs")
    }

    /// Returns a broker's `server.properties`, if the cluster is secure.
    pub fn server_file(&self, node: &LocalNode) -> Option<PathBuf> {
        manifest_node(node).map(|node| self.certificates().join(node.folder).join(SERVER_FILE))
    }

    pub fn admin_file(&self) -> PathBuf {
        self.certificates().join(ADMIN).join(CLIENT_FILE)
    }

    /// Returns the settings for a client of all brokers. In a secure cluster, the client is the super user.
    pub fn client_config(&self) -> Result<ClientConfig, Failure> {
        let config = ClientConfig::new(self.bootstrap().split(','));
        if !self.is_secure() {
            return Ok(config);
        }
        let path = self.admin_file().display().to_string();
        let file = ClientFile::read(&path).map_err(|cause| Failure::new(format!("{path}: {cause}")))?;
        Ok(ClientConfig { bootstrap: config.bootstrap, ..file.config() })
    }
}

fn manifest_node(node: &LocalNode) -> Option<Node> {
    Some(Node {
        id: node.id,
        folder: format!("node-{}", node.id),
        hosts: vec!["127.0.0.1".to_owned(), "localhost".to_owned()],
        ports: Ports { raft: node.raft, ssl: node.kafka, sasl: node.sasl?, https: node.http },
        current_settings: CurrentSettings::default(),
    })
}
