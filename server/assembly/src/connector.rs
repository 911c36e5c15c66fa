//! Makes the clients of the HTTP bridge and of the mirror in this process.

use std::{net::IpAddr, time::Duration};

use tidemark_client::{ClientConfig, Connector, Environment, RetryConfig};
use tidemark_server::{
    auth::Principal,
    node::{LOCAL_BOOTSTRAP, LocalConnector},
};

/// A retry asks only this broker for the new leader, so it is cheap, and a long pause would add to every failover.
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(250);

/// The way to all brokers of the cluster that needs no login.
#[derive(Clone)]
pub(super) struct LocalClients {
    pub brokers: LocalConnector,
    pub environment: Environment,
}

impl LocalClients {
    /// Returns the settings of a client that acts as `principal` at the address `client`.
    pub fn config(&self, client_id: &str, principal: Principal, client: IpAddr) -> ClientConfig {
        let brokers = self.brokers.clone();
        let direct_writes = brokers.direct_writes(client_id, principal.clone(), client);
        let connector = Connector::new(move |address| {
            let (brokers, principal) = (brokers.clone(), principal.clone());
            async move { brokers.connect(&address, principal, client).await }
        })
        .with_direct_writes(direct_writes)
        .through_own_broker()
        .taking_turns();
        let retry = RetryConfig { pause_max: RETRY_PAUSE_MAX, ..RetryConfig::default() };
        ClientConfig { client_id: client_id.to_owned(), connector, retry, ..ClientConfig::new([LOCAL_BOOTSTRAP]) }
            .with_environment(self.environment.clone())
    }
}
