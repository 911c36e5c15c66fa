//! Asks all running brokers for their releases and problems, for `cluster status` and `cluster upgrade`.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use tidemark_client::{
    Admin, ClientError,
    admin::{BrokerDescription, BrokerProblem},
    cluster::Broker,
    wire::broker::kind,
};
use tokio::time::timeout;

use crate::BROKER_TIMEOUT;

/// The response of each broker. A broker that did not respond in time has no entry.
pub struct Descriptions(pub BTreeMap<i32, Result<BrokerDescription, ClientError>>);

impl Descriptions {
    /// Asks these brokers.
    pub async fn query(admin: &Admin, brokers: &[Broker]) -> Self {
        let calls = brokers.iter().map(|broker| async move {
            Some((broker.id, timeout(BROKER_TIMEOUT, admin.describe_broker(broker.id)).await.ok()?))
        });
        Self(join_all(calls).await.into_iter().flatten().collect())
    }

    /// Returns the description with the highest level, which is the most recent one.
    pub fn newest(&self) -> Option<&BrokerDescription> {
        self.0.values().flatten().max_by_key(|description| description.level)
    }

    /// Returns the highest level that all registered brokers support.
    pub fn common_level(&self) -> Option<i16> {
        self.newest()?.releases.iter().map(|broker| broker.level_max).min()
    }

    /// Returns the kind and a line for each problem. One that concerns the whole cluster appears once.
    pub fn problem_lines(&self) -> impl Iterator<Item = (&str, String)> {
        let mut seen = BTreeSet::new();
        self.problems().filter_map(move |(broker, BrokerProblem { kind, message })| match kind::is_of_cluster(kind) {
            true => seen.insert(message).then(|| (kind.as_str(), message.clone())),
            false => Some((kind.as_str(), format!("broker {broker}: {message}"))),
        })
    }

    /// Returns the problems of all brokers, each with its broker's id.
    pub fn problems(&self) -> impl Iterator<Item = (i32, &BrokerProblem)> {
        let described = self.0.iter().filter_map(|(id, description)| Some((*id, description.as_ref().ok()?)));
        described.flat_map(|(id, description)| description.problems.iter().map(move |problem| (id, problem)))
    }
}
