//! Adapts the broker's connector to the client library, for the HTTP bridge and the mirror in this process.

use std::net::IpAddr;

use tidemark_client::Connector;
use tidemark_server::{auth::Principal, node::LocalConnector};

/// Returns a connector that reaches every broker of the cluster as `principal` at the address `client`.
pub(super) fn connector(brokers: &LocalConnector, principal: Principal, client: IpAddr) -> Connector {
    let brokers = brokers.clone();
    Connector::new(move |address| {
        let (brokers, principal) = (brokers.clone(), principal.clone());
        async move { brokers.connect(&address, principal, client).await }
    })
}
