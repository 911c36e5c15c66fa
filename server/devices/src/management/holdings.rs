//! Lists what a tenant has, with its limits, and removes it. `wire::tenancy` declares what that can be.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use serde_json::{Value, json};
use tidemark_client::{
    KafkaError,
    admin::{Acl, AclFilter, ConfigChange, ConfigOp, PatternType},
    wire::{
        devices::ManageDevicesResponse as Response,
        tenancy::{Kind, Part, Tenancy},
    },
};

use super::call::{self, Call};
use crate::{
    error::Result,
    registry::{Remains, TENANT, Tenant, possible_parts_of_devices, resource_type},
};

const SIZES_WITHIN: Duration = Duration::from_secs(5);

/// What exists under a tenant's name in this cluster.
#[derive(Default)]
pub(super) struct Holdings {
    pub topics: Vec<String>,
    /// Consumer groups and queues, also those that have only settings.
    pub groups: BTreeSet<String>,
    pub members: Vec<String>,
    /// The routes of its users.
    pub routes: Vec<String>,
    /// The routes of others that read or write its topics.
    pub other_routes: Vec<String>,
    /// The ACLs of anybody on its resources.
    pub acls: Vec<Acl>,
}

impl Call<'_> {
    /// Returns the parts that may exist under a name. Only a name without an owner, or a tenant's, has the prefixes.
    pub(super) fn parts_of(&self, tenancy: &Tenancy, has_prefixes: bool) -> Vec<Part> {
        let mut parts = possible_parts_of_devices(tenancy);
        if has_prefixes && !self.devices.cluster.broker.has_edge(&tenancy.name) {
            parts.extend(tenancy.prefixes());
        }
        parts
    }

    pub(super) fn topics_among(&self, parts: &[Part]) -> Vec<String> {
        let broker = &self.devices.cluster.broker;
        let mut topics = BTreeSet::new();
        for part in parts.iter().filter(|part| part.kind == Kind::Topic) {
            match part.is_prefix {
                true => topics.extend(broker.topics_under(&part.name).into_iter().map(|(name, _)| name)),
                false => topics.extend(broker.topic(&part.name).map(|_| part.name.clone())),
            }
        }
        topics.into_iter().collect()
    }

    pub(super) async fn holdings(&self, tenancy: &Tenancy, parts: &[Part]) -> Result<Holdings> {
        let (broker, admin) = (&self.devices.cluster.broker, self.devices.cluster.client.admin());
        let topics = &self.devices.config.topics;
        // The queues of a tenant `acme.x` begin like those of `acme`.
        let longer = format!("{}.", tenancy.name);
        let others = self.registry.tenants().into_iter().filter(|other| other.id.starts_with(&longer));
        let foreign = Vec::from_iter(others.flat_map(|other| other.tenancy(topics).of_devices()));
        let owns = |kind, name: &str| {
            let covers = |part: &Part| part.covers(kind, name);
            parts.iter().any(covers) && !foreign.iter().any(covers)
        };
        let listed = admin.list_groups().await?.into_iter().map(|group| group.group);
        let mut holdings = Holdings {
            topics: self.topics_among(parts),
            groups: listed.chain(broker.groups_with_settings()).filter(|name| owns(Kind::Group, name)).collect(),
            members: broker.members_of(&tenancy.name),
            ..Holdings::default()
        };
        for route in admin.describe_routes().await? {
            let is_among =
                |users: &[String]| users.iter().any(|user| route.principal.strip_prefix("User:") == Some(user));
            let touches = owns(Kind::Topic, &route.source) || owns(Kind::Topic, &route.target);
            if is_among(&holdings.members) || (touches && is_among(&tenancy.administrators)) {
                holdings.routes.push(route.name);
            } else if touches {
                holdings.other_routes.push(route.name);
            }
        }
        if broker.has_acls() {
            let is_within = |acl: &Acl| {
                let around =
                    |part: &Part| resource_type(part.kind) == acl.resource_type && part.covers(part.kind, &acl.name);
                parts.iter().any(|part| around(part) && (part.is_prefix || acl.pattern == PatternType::Literal))
                    && !foreign.iter().any(around)
            };
            holdings.acls = admin.describe_acls(&AclFilter::default()).await?.into_iter().filter(is_within).collect();
        }
        Ok(holdings)
    }

    /// Returns the tenant, or what a deleted one would have been, with the parts under its name.
    pub(super) fn subject(&self) -> (Tenancy, Vec<Part>) {
        let (id, topics) = (&self.request.tenant, &self.devices.config.topics);
        let mut tenancy =
            self.registry.tenant(id).map_or_else(|| topics.of_deleted(id), |tenant| tenant.tenancy(topics));
        let remains = self.registry.read(|view| Remains::all(view.own, id));
        let new_sites = Vec::from_iter(
            remains.iter().map(|one| &one.edge).filter(|edge| !edge.is_empty() && !tenancy.sites.contains(edge)),
        );
        tenancy.sites.extend(new_sites.into_iter().cloned());
        // Without administrators, the prefix is somebody else's unless a deleted tenant has left it.
        let has_prefixes = !tenancy.administrators.is_empty() || remains.iter().any(|one| one.edge.is_empty());
        let parts = self.parts_of(&tenancy, has_prefixes);
        (tenancy, parts)
    }

    /// Responds with all that a tenant has. For an operator, that includes what a deleted one has left.
    pub(super) async fn describe_holdings(&self, is_operator: bool) -> Result<Response> {
        let id = &self.request.tenant;
        let (tenant, (tenancy, parts)) = (self.registry.tenant(id), self.subject());
        let holdings = self.holdings(&tenancy, &parts).await?;
        let remains = self.registry.read(|view| Remains::all(view.own, id));
        if tenant.is_none() && holdings.topics.is_empty() && remains.is_empty() {
            return Err(self.missing(TENANT));
        }
        let sizes = self.sizes(&holdings.topics).await?;
        let broker = &self.devices.cluster.broker;
        let topic = |name: &String| {
            let bytes = sizes.values().filter_map(|own| own.get(name)).max();
            let partitions = broker.topic(name).map(|topic| topic.partitions);
            json!({"name": name, "partitions": partitions, "bytes": bytes, "retention-ms": broker.retention_ms(name)})
        };
        let edges = tenant.as_ref().map(|tenant| tenant.edges()).unwrap_or_default();
        let site = |edge: &String| {
            let state = match remains.iter().find(|one| one.edge == *edge) {
                _ if edges.contains(&&**edge) => "in use",
                Some(one) if one.purges => "purging",
                _ => "former",
            };
            json!({"edge": edge, "state": state, "topics": tenancy.topics_at_site()})
        };
        let object = json!({
            "tenant": id,
            "deleted": tenant.is_none(),
            "enabled": tenancy.is_enabled,
            "administrators": tenancy.administrators,
            "users": holdings.members,
            "topics": Vec::from_iter(holdings.topics.iter().map(topic)),
            "groups": holdings.groups,
            "routes": holdings.routes,
            "other-routes": if is_operator { holdings.other_routes.clone() } else { Vec::new() },
            "acls": holdings.acls.len(),
            "sites": Vec::from_iter(tenancy.sites.iter().map(site)),
            "limits": tenant.as_ref().map(|tenant| self.limits(tenant, &holdings, &sizes)),
        });
        Ok(call::json(200, object.to_string()))
    }

    /// Returns the bytes of these topics on each broker that responds.
    async fn sizes(&self, topics: &[String]) -> Result<BTreeMap<i32, BTreeMap<String, i64>>> {
        let mut sizes = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (broker, directories) in self.devices.cluster.client.admin().describe_all_log_dirs(SIZES_WITHIN).await? {
            let replicas = directories.into_iter().flatten().flat_map(|directory| directory.replicas);
            for replica in replicas.filter(|replica| topics.binary_search(&replica.topic).is_ok()) {
                *sizes.entry(broker).or_default().entry(replica.topic).or_default() += replica.size_bytes;
            }
        }
        Ok(sizes)
    }

    fn limits(
        &self,
        tenant: &std::sync::Arc<Tenant>,
        holdings: &Holdings,
        sizes: &BTreeMap<i32, BTreeMap<String, i64>>,
    ) -> Value {
        let broker = &self.devices.cluster.broker;
        let tenancy = tenant.tenancy(&self.devices.config.topics);
        let is_under_prefix = |name: &str| tenancy.prefixes().iter().any(|part| part.covers(Kind::Topic, name));
        let own = holdings.topics.iter().filter(|name| is_under_prefix(name));
        let partitions: i32 = own.filter_map(|name| broker.topic(name)).map(|topic| topic.partitions).sum();
        let counted = |own: &BTreeMap<String, i64>| -> i64 {
            own.iter().filter(|(name, _)| tenancy.sets_retention || is_under_prefix(name)).map(|(_, bytes)| bytes).sum()
        };
        let (partitions_max, bytes_max) = broker.limits_of_tenant(&tenant.id).unzip();
        let [produce, consume] = broker.byte_rates(&Tenant::payer(&tenant.id));
        json!({
            "devices": {"used": self.registry.read(|view| view.device_count(tenant)), "limit": tenant.limit("registration-limits", "max-devices")},
            "connections": {"used": self.devices.activity.connections(tenant), "limit": tenant.limit("resource-limits", "max-connections")},
            "partitions": {"used": partitions, "limit": partitions_max},
            "disk-bytes": {"used": sizes.values().map(counted).max().unwrap_or(0), "limit": bytes_max},
            "produce-bytes-per-second": {"limit": produce},
            "consume-bytes-per-second": {"limit": consume},
        })
    }

    /// Removes the routes of others, the topics, the groups, and the ACLs that would apply to the next tenant with this name.
    pub(super) async fn purge(&self, holdings: &Holdings) -> Result {
        let (broker, admin) = (&self.devices.cluster.broker, self.devices.cluster.client.admin());
        for route in &holdings.other_routes {
            admin.remove_route(route).await?;
        }
        if !holdings.acls.is_empty() {
            admin.delete_acls(&Vec::from_iter(holdings.acls.iter().map(AclFilter::from))).await?;
        }
        for topic in &holdings.topics {
            self.registry.purge_topic(topic).await?;
        }
        for group in &holdings.groups {
            let changes = Vec::from_iter(
                broker.group_setting_keys(group).into_iter().map(|name| ConfigChange { name, op: ConfigOp::Delete }),
            );
            if !changes.is_empty() {
                admin.alter_group_configs(group, &changes, false).await?;
            }
        }
        let groups = Vec::from_iter(holdings.groups.iter().map(String::as_str));
        // Members that have lost their connections expire. Their group then goes, because its offsets have gone with the topics.
        let harmless = [KafkaError::GROUP_ID_NOT_FOUND, KafkaError::NON_EMPTY_GROUP];
        for (_, deleted) in admin.delete_groups(&groups).await {
            deleted.or_else(|error| {
                if error.kafka_error().is_some_and(|own| harmless.contains(&own.code)) { Ok(()) } else { Err(error) }
            })?;
        }
        Ok(())
    }
}
