//! Keeps the records of an edge's own tenant from the users of a tenant that got the same id in the core.
//!
//! The core refuses such a tenant if it has copies of the edge's topics. It has none if the edge was offline, so the edge names its
//! own tenants whenever it connects. The core takes that edge's topics from the users before it lets the edge send anything.

use serde_json::Value;
use tidemark_client::wire::tenancy::{TELEMETRY, Tenancy};
use tidemark_server_gateway::LocalBroker;

use super::{CLASHES, Registry, TENANT, Tenant, View, encode};
use crate::{
    config::TopicTemplate,
    error::{Cause, Result},
};

/// An edge names this instead of ids that would take more bytes than these.
const ANY: &str = "*";
const IDS_BYTES_MAX: usize = 2048;
const NAMED_MAX: usize = 10;

/// At an edge, returns the ids whose topics have not come about through the core. Without a view, that may be any of them.
pub(crate) fn own_ids(broker: &dyn LocalBroker, topics: &TopicTemplate, view: Option<View<'_>>) -> Vec<String> {
    let prefix = topics.name(TELEMETRY, "");
    let is_of_core = |key: &str| view.is_some_and(|view| view.of_core.contains_key(key) && !view.own.contains_key(key));
    let ids = broker.topics_under(&prefix).into_iter().map(|(name, _)| name[prefix.len()..].to_owned());
    let ids = Vec::from_iter(ids.filter(|id| !topics.is_shared && !is_of_core(&[TENANT, id].concat())));
    if ids.iter().map(|id| id.len() + 3).sum::<usize>() > IDS_BYTES_MAX { vec![ANY.to_owned()] } else { ids }
}

/// Whether the core has yet to get any topic of a tenant from an edge. Otherwise an operator has decided about them.
pub(crate) fn lacks_copies(broker: &dyn LocalBroker, topics: &TopicTemplate, edge: &str, id: &str) -> bool {
    topics.of_deleted(id).topics_at_site().iter().all(|name| broker.topic(&format!("{edge}.{name}")).is_none())
}

/// Returns the row of a tenant whose id an edge has used for another.
fn with_clash(tenant: &Tenant, edge: &str) -> Value {
    let mut row = tenant.row.clone();
    if !tenant.clashes().contains(&edge) {
        row[CLASHES] = [tenant.clashes(), vec![edge]].concat().into();
    }
    row
}

impl Registry {
    /// In the core, takes an edge's topics from the users of each tenant whose id is among that edge's own.
    pub async fn separate_clashes(&self, topics: &TopicTemplate, edge: &str, ids: &[String]) -> Result {
        self.refresh().await?;
        let clashes = |tenant: &Tenant| {
            (tenant.tenancy(topics).sites.iter().any(|site| site == edge) || tenant.clashes().contains(&edge))
                && ids.iter().any(|id| *id == tenant.id || id == ANY)
                && lacks_copies(&*self.cluster.broker, topics, edge, &tenant.id)
        };
        for id in self.tenants().iter().filter(|tenant| clashes(tenant)).map(|tenant| &tenant.id) {
            let change = |tenant: &Tenant| ([TENANT, id].concat(), encode(with_clash(tenant, edge)));
            self.update(&mut |view| Ok(Vec::from_iter(view.tenant(id).as_deref().map(change)))).await?;
            let Some(tenancy) = self.tenant(id).map(|tenant| tenant.tenancy(topics)) else { continue };
            self.declare(id, Some(tenancy.clone())).await?;
            let (kept, mut lost) =
                (tenancy.parts(), Tenancy { sites: vec![edge.to_owned()], ..tenancy.clone() }.parts());
            lost.retain(|part| !kept.contains(part));
            self.revoke_parts(&lost, &[tenancy.administrators, self.cluster.broker.members_of(id)].concat()).await?;
        }
        Ok(())
    }

    /// Fails until an operator has decided about each clash that keeps users from an edge.
    pub(super) fn check_clashes(&self) -> Result {
        let describe = |tenant: &Tenant| format!("{} at {}", tenant.id, tenant.clashes().join(" and "));
        let mut tenants = self.tenants();
        tenants.retain(|tenant| !tenant.clashes().is_empty() && !tenant.administrators().is_empty());
        let Some(id) = tenants.first().map(|tenant| &tenant.id) else { return Ok(()) };
        let named = Vec::from_iter(tenants.iter().take(NAMED_MAX).map(|tenant| describe(tenant))).join(", ");
        Err(Cause::Conflict.because(format!(
            "edges have records of their own under the ids of {} of the tenants ({named}); `tidemark tenant set {id} --adopt` gives \
             them to the users, but the edge's own devices can only log in if you delete the tenant here and choose another id",
            tenants.len()
        )))
    }
}
