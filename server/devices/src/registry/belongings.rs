//! Keeps what a tenant has outside of the registry in line with its rows: its entry in the metadata, its quotas at its edges,
//! and the removal of its records there.

use serde_json::{Value, json};
use tidemark_client::{
    Admin, CompactedTable, KafkaError,
    admin::{QuotaEntity, QuotaName},
    error::Subject,
    wire::{devices::REGISTRY_TOPIC, edge::DOWN_PREFIX, tenancy::Tenancy},
};
use tidemark_messages::access::{AlterAccessRequest, REMOVE_TENANT};

use super::{
    Registry, Remains, TENANT, Tenant, View,
    ownership::{PURGED, QUOTA, REMAINS},
};
use crate::{config::TopicTemplate, error::Result, schema::parse};

pub(crate) const BYTE_RATES: [&str; 2] = ["producer_byte_rate", "consumer_byte_rate"];

pub(crate) fn quota_entity(user: &str) -> QuotaEntity {
    QuotaEntity { user: Some(QuotaName::Named(user.to_owned())), ..QuotaEntity::default() }
}

impl Registry {
    /// Stores a tenant in the metadata while it has administrators, or removes it there together with its users.
    pub async fn declare(&self, id: &str, tenancy: Option<Tenancy>) -> Result {
        let broker = &self.cluster.broker;
        let wanted = tenancy.filter(|tenancy| !tenancy.administrators.is_empty());
        if !broker.has_ownership() || broker.tenancy(id) == wanted {
            return Ok(());
        }
        let removal = || AlterAccessRequest { action: REMOVE_TENANT, name: id.to_owned(), ..Default::default() };
        let request = wanted.map_or_else(removal, AlterAccessRequest::setting);
        let response = self.cluster.client.admin().send_to_controller(&request).await?;
        Ok(Admin::check(Subject::Named(format!("tenant {id}")), response.error_code, response.error_message)?)
    }

    /// Declares the tenants from before level 3, and those whose change was interrupted. It never removes one, because only
    /// an operator deletes users.
    pub(super) async fn declare_all(&self, topics: &TopicTemplate) -> Result {
        for tenant in self.tenants().iter().filter(|tenant| !tenant.administrators().is_empty()) {
            // An earlier step may have taken long.
            let Some(current) = self.tenant(&tenant.id) else { continue };
            let tenancy = current.tenancy(topics);
            if self.cluster.broker.has_ownership() && self.cluster.broker.tenancy(&tenant.id).is_none() {
                self.add_new_rights(&tenancy).await?;
            }
            self.declare(&tenant.id, Some(tenancy)).await?;
        }
        Ok(())
    }

    /// Deletes a topic, and what would let somebody restore it.
    pub async fn purge_topic(&self, name: &str) -> Result {
        let admin = self.cluster.client.admin();
        if let Some(topic) = self.cluster.broker.topic(name) {
            admin.delete_topic_by_id(name, topic.id).await?;
        }
        match admin.purge_topic(name, true).await {
            Err(error) if error.kafka_error().is_none_or(|own| own.code != KafkaError::UNKNOWN_TOPIC_OR_PARTITION) => {
                Err(error.into())
            }
            _ => Ok(()),
        }
    }

    /// At an edge, whether a topic has belonged to a tenant that the core has purged, and that has no successor.
    pub fn is_purged(&self, topic: &str, topics: &TopicTemplate) -> bool {
        self.read(|view| {
            let paths = view.of_core.under(REMAINS).chain(view.own.under(PURGED));
            let mut tenants = paths.filter_map(|(path, _)| Some(path.split_once('/')?.0.to_owned()));
            let had_topic = |id: &str| topics.of_deleted(id).topics_at_site().iter().any(|name| name == topic);
            tenants.any(|id| topic.contains(&id) && had_topic(&id) && view.tenant(&id).is_none())
        })
    }

    /// Removes the copies that an edge has sent before it purged a tenant, and then forgets that tenant.
    pub(super) async fn finish_purges(&self, topics: &TopicTemplate) -> Result {
        let broker = &self.cluster.broker;
        for remains in self.read(|view| Remains::all(view.own, "")) {
            let Remains { tenant, edge, uid, purges } = &remains;
            let report = broker.copy_from_edge(edge, REGISTRY_TOPIC);
            if edge.is_empty() {
                continue;
            } else if broker.has_edge(edge) {
                if !purges || broker.topic(&report).is_none() {
                    continue;
                }
                let table = CompactedTable::new(self.cluster.client.clone(), &report, 0);
                table.catch_up().await?;
                if table.rows().get(&format!("{PURGED}{tenant}/{edge}")).is_some_and(|done| done == uid.as_bytes()) {
                    for name in topics.of_deleted(tenant).topics_at_site() {
                        self.purge_topic(&format!("{edge}.{name}")).await?;
                        self.purge_topic(&format!("{DOWN_PREFIX}{edge}.{name}")).await?;
                    }
                    tracing::info!(tenant, edge, "the edge has removed the records of the deleted tenant");
                } else if table.rows().contains_key(&[TENANT, tenant].concat()) {
                    tracing::warn!(
                        tenant,
                        edge,
                        "the edge has a tenant of its own with this id, so it keeps its topics"
                    );
                } else {
                    continue;
                }
            }
            let (key, row) = remains.row();
            self.own
                .table()
                .update_map(&mut |rows| Vec::from_iter((rows.get(&key) == row).then(|| (key.clone(), None))))
                .await?;
        }
        Ok(())
    }

    /// At an edge, removes the topics of the tenants that the core has purged, and the routes on them. It spares a tenant of its own.
    pub(super) async fn purge_for_core(&self, topics: &TopicTemplate) -> Result {
        for Remains { tenant, edge, uid, .. } in self.read(|view| Remains::all(view.of_core, "")) {
            let key = format!("{PURGED}{tenant}/{edge}");
            let is_done = self.read(|view| view.own.get(&key).is_some_and(|done| done == uid.as_bytes()));
            if is_done || self.tenant(&tenant).is_some() || crate::names::check_tenant_id(&tenant).is_err() {
                continue;
            }
            let (admin, names) = (self.cluster.client.admin(), topics.of_deleted(&tenant).topics_at_site());
            for route in admin.describe_routes().await? {
                if names.contains(&route.source) || names.contains(&route.target) {
                    admin.remove_route(&route.name).await?;
                    tracing::warn!(
                        tenant,
                        route = route.name,
                        "the core has purged the tenant, so this route was removed"
                    );
                }
            }
            for name in &names {
                self.purge_topic(name).await?;
            }
            tracing::warn!(tenant, "the core has purged the tenant, so its topics were deleted here");
            self.update(&mut |_| Ok(vec![(key.clone(), Some(uid.clone().into()))])).await?;
        }
        Ok(())
    }

    /// At an edge, gives the core's tenants the quotas that they have there. A quota that was set here alone stays.
    pub(super) async fn follow_quotas(&self) -> Result {
        let wanted = |view: View<'_>| {
            let taken = view.own.under(QUOTA).map(|(id, _)| (id, Value::Null));
            let of_core = view.tenants().into_iter().filter(|one| one.is_from_core && one.row["quota"].is_array());
            std::collections::BTreeMap::from_iter(
                taken.chain(of_core.map(|one| (one.id.clone(), one.row["quota"].clone()))),
            )
        };
        for (id, rates) in self.read(wanted) {
            let (key, payer) = ([QUOTA, &id].concat(), Tenant::payer(&id));
            let values = [0, 1].map(|place| rates[place].as_f64());
            if self.cluster.broker.byte_rates(&payer) != values {
                let changes = Vec::from_iter(BYTE_RATES.into_iter().zip(values));
                self.cluster.client.admin().alter_quotas(&quota_entity(&payer), &changes).await?;
            }
            if self.read(|view| view.own.get(&key).and_then(|row| parse(&row))).unwrap_or_default() != rates {
                let row = rates.is_array().then(|| json!(values).to_string().into());
                self.update(&mut |_| Ok(vec![(key.clone(), row.clone())])).await?;
            }
        }
        Ok(())
    }
}
