//! What the edge link needs from its broker. The program that assembles the process runs the link.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};

use super::{LocalConnector, Node};
use crate::{
    api::{LinkRequest, RouteReport},
    metadata::{Image, Route},
    os::network::Stream,
    raft::Storage,
};

/// The number of streams that may wait for the link.
const BACKLOG: usize = 1024;

/// The view that the link has of one broker.
#[derive(Debug)]
pub struct LocalLink {
    connector: LocalConnector,
    storage: Arc<Storage>,
}

impl Node {
    /// Returns what the edge link needs. It costs nothing until [`LocalLink::accept`] is called.
    pub fn local_link(&self) -> LocalLink {
        LocalLink { connector: self.local_connector(), storage: self.storage.clone() }
    }
}

impl LocalLink {
    /// Returns the current metadata.
    pub fn image(&self) -> Arc<Image> {
        self.connector.broker.controller.image()
    }

    /// Subscribes to the changes of the metadata.
    pub fn changes(&self) -> watch::Receiver<i64> {
        self.connector.broker.controller.image_handle().follow()
    }

    /// Returns the state of a route if it must run on this broker.
    pub fn report_of_route(&self, route: &Route) -> Option<RouteReport> {
        let broker = &self.connector.broker;
        let (broker_id, report) = broker.report_of_route(&self.image(), route);
        (broker_id == Some(broker.node_id)).then_some(report)
    }

    /// Returns the free bytes on the disk of the data directory.
    pub fn free_bytes(&self) -> Option<u64> {
        self.storage.space().map(|(_, free)| free)
    }

    /// Begins to accept the streams of clients and those of other brokers. Later calls return closed receivers.
    pub fn accept(&self) -> (mpsc::Receiver<LinkRequest>, mpsc::Receiver<Stream>) {
        let ((to_link, requests), (to_tunnels, tunnels)) = (mpsc::channel(BACKLOG), mpsc::channel(BACKLOG));
        self.connector.broker.link.get_or_init(|| to_link);
        self.connector.to_link.get_or_init(|| to_tunnels);
        (requests, tunnels)
    }
}
