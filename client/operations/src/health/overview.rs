//! Checks a cluster without the list of its partitions, as long as all brokers find those healthy.

use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use serde_json::Value;
use tidemark_client::Admin;
use tidemark_messages::totals::SumUpPartitionsRequest;
use tokio::time::timeout;

use super::{BrokerState, ClusterState, Descriptions};

/// A cluster that takes longer may have a fault, which only the whole state explains.
const ATTEMPT_MAX: Duration = Duration::from_millis(500);

/// A cluster whose brokers all respond, and whose partitions need no attention.
#[doc(hidden)]
pub struct Overview {
    /// It lists no partitions.
    pub state: ClusterState,
    /// Whether a topic of a user has only one replica.
    pub has_single_replicas: bool,
    partitions: i32,
}

impl Overview {
    /// Returns `None` if the caller must use [`ClusterState::query`], which takes the same arguments.
    pub fn query<'a>(admin: &'a Admin, forwarding: &'a Admin) -> BoxFuture<'a, Option<Self>> {
        Box::pin(async move { timeout(ATTEMPT_MAX, Self::ask(admin, forwarding)).await.ok().flatten() })
    }

    async fn ask(admin: &Admin, forwarding: &Admin) -> Option<Self> {
        let (cluster, fenced) = (admin.describe_cluster().await.ok()?, admin.fenced_brokers().await.ok()?);
        let mut brokers = fenced.is_empty().then_some(cluster.brokers)?;
        brokers.sort_by_key(|broker| broker.id);
        let asked = brokers.iter().map(|broker| async {
            let request = SumUpPartitionsRequest { broker_id: broker.id };
            let totals = admin.send_to_broker(broker.id, &request, ATTEMPT_MAX).await;
            totals.ok().filter(|totals| totals.are_healthy).ok_or(())
        });
        let totals = try_join_all(Vec::from_iter(asked)).await.ok()?;
        let states = brokers.iter().zip(&totals).map(|(broker, own)| BrokerState {
            broker: broker.clone(),
            is_fenced: false,
            is_reached: true,
            role: "-",
            leads: own.leads as usize,
            holds: own.holds as usize,
            bytes: own.bytes,
            disk: (own.total_bytes >= 0).then_some((own.usable_bytes, own.total_bytes)),
        });
        let mut state = ClusterState {
            cluster_id: cluster.cluster_id,
            controller: cluster.controller_id,
            is_cut_off: false,
            is_denied: false,
            brokers: states.collect(),
            partitions: Vec::new(),
            hidden_replicas: 0,
            descriptions: Descriptions::query(admin, &brokers).await,
        };
        state.add_quorum(&forwarding.describe_quorum().await.ok()?);
        let has_single_replicas = totals.iter().any(|own| own.has_single_replicas);
        Some(Self { state, has_single_replicas, partitions: totals.iter().map(|own| own.partitions).max()? })
    }

    /// Like [`ClusterState::summary`].
    pub fn summary(&self) -> Value {
        let mut summary = self.state.summary();
        summary["partitions"] = self.partitions.into();
        summary
    }
}
