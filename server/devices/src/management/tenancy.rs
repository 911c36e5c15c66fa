//! Gives a tenant its topics, and its user a namespace, ACLs and quotas.
//!
//! A namespace has no dot, and the ACLs on all other topics are literal, so no tenant's name can reach into another's.

use tidemark_client::{
    admin::{
        Acl, AclFilter,
        AclOperation::{self, All, DescribeConfigs, Read, Write},
        AclPermission, PatternType, QuotaEntity, QuotaName, ResourceType,
    },
    wire::{
        devices::CORE_REGISTRY_TOPIC,
        edge::{ADOPT, AlterNamespaceRequest, CLAIM, DOWN_PREFIX, OF_TENANT, RELEASE},
    },
};

use super::call::Call;
use crate::{
    config::{COMMAND, COMMAND_SETTINGS, EVENT, REMOTE_COMMAND, RESPONSE, TELEMETRY},
    error::{Cause, Result},
    registry::Tenant,
};

/// The quotas of a tenant's user. Its devices get the first two. They do not replace quotas that the user already has.
const QUOTAS: [(&str, f64); 4] = [
    ("producer_byte_rate", 1e7),
    ("consumer_byte_rate", 1e7),
    ("request_percentage", 50.0),
    ("controller_mutation_rate", 10.0),
];

fn entity(user: &str) -> QuotaEntity {
    QuotaEntity { user: Some(QuotaName::Named(user.to_owned())), ..QuotaEntity::default() }
}

fn of_devices(tenant: &Tenant) -> QuotaEntity {
    entity(Tenant::principal(&tenant.id).trim_start_matches("User:"))
}

impl Call<'_> {
    /// Returns the name under which the applications of this site find a topic.
    pub(super) fn topic(&self, id: &str, edge: Option<&str>, kind: &str) -> String {
        let topics = &self.devices.config.topics;
        match edge {
            Some(edge) if kind == COMMAND => format!("{DOWN_PREFIX}{edge}.{}", topics.name(REMOTE_COMMAND, id)),
            Some(edge) => format!("{edge}.{}", topics.name(kind, id)),
            None => topics.name(kind, id),
        }
    }

    fn acls(&self, tenant: &Tenant) -> Vec<Acl> {
        let (Some(user), mut acls) = (tenant.row["user"].as_str(), Vec::new()) else { return Vec::new() };
        let mut allow = |resource_type, pattern, name: String, operations: &[AclOperation]| {
            for &operation in operations {
                let (principal, host) = (format!("User:{user}"), "*".to_owned());
                acls.push(Acl {
                    resource_type,
                    name: name.clone(),
                    pattern,
                    principal,
                    host,
                    operation,
                    permission: AclPermission::Allow,
                });
            }
        };
        for resource in [ResourceType::Topic, ResourceType::Group, ResourceType::TransactionalId] {
            allow(resource, PatternType::Prefixed, format!("{}.", tenant.id), &[All]);
        }
        let operations = |writes| &[Read, DescribeConfigs, Write][..2 + usize::from(writes)];
        for kind in [TELEMETRY, EVENT, RESPONSE, COMMAND] {
            allow(
                ResourceType::Topic,
                PatternType::Literal,
                self.topic(&tenant.id, tenant.edge(), kind),
                operations(kind == COMMAND),
            );
            if tenant.edge().is_some() && [COMMAND, RESPONSE].contains(&kind) {
                allow(
                    ResourceType::Topic,
                    PatternType::Literal,
                    self.topic(&tenant.id, None, kind),
                    operations(kind == COMMAND),
                );
            }
        }
        if tenant.has_plain_mqtt() || self.request.method == "DELETE" {
            let prefix = tenant.edge().map(|edge| format!("{edge}.")).unwrap_or_default();
            allow(
                ResourceType::Topic,
                PatternType::Literal,
                prefix + &Tenant::mqtt_topic(&tenant.id),
                operations(tenant.edge().is_none()),
            );
        }
        acls
    }

    /// Checks the user and the edge, takes the namespace, and creates the topics.
    pub(super) async fn prepare(&self, tenant: &Tenant, is_new: bool) -> Result {
        let (cluster, id) = (&self.devices.cluster, &tenant.id);
        let (partitions, disk) = (self.number("partitions", 1..=i32::MAX.into())?, self.number("disk", 1..=i64::MAX)?);
        let adopts = self.number("quota", 1..=i64::MAX).and(self.flag("adopt"))? == Some(true);
        if let Some(edge) = tenant.edge().filter(|edge| is_new && !cluster.broker.has_edge(edge)) {
            return Err(
                Cause::Invalid.because(format!("there is no edge {edge:?}; `tidemark edge list` shows the edges"))
            );
        }
        let mut topics = Vec::new();
        match tenant.edge() {
            Some(edge) => topics.push((self.topic(id, Some(edge), COMMAND), COMMAND_SETTINGS)),
            None => topics = self.devices.config.topics.all_of(id, tenant.has_plain_mqtt()),
        }
        if let Some(user) = tenant.row["user"].as_str() {
            let is_name =
                !matches!(user, "" | "*" | "ANONYMOUS") && user.len() <= 1000 && !user.contains(char::is_control);
            Cause::Invalid.unless(is_name, "a tenant's user must be the name of one user who logs in")?;
            Cause::Conflict.unless(
                !self.devices.config.topics.is_shared,
                "a tenant with a user needs topics of its own; see tidemark.devices.topic.template",
            )?;
            let rule = "a tenant with a user needs ACLs, because every user can reach every topic without them; set authorizer.class.name";
            Cause::Conflict.unless(cluster.broker.has_acls() || self.parameter("user").is_none(), rule)?;
            let is_inherited = |kind: &&str| cluster.broker.topic(&self.topic(id, tenant.edge(), kind)).is_some();
            let has_old_topics = [TELEMETRY, EVENT, RESPONSE, COMMAND].iter().any(is_inherited)
                || cluster.broker.topic(&Tenant::mqtt_topic(id)).is_some();
            let rule = "the topics of an earlier tenant with this id still exist; delete them, or add --adopt to give them to the user";
            Cause::Conflict.unless(!is_new || adopts || !has_old_topics, rule)?;
            let (action, partitions_max) =
                (OF_TENANT | if adopts { ADOPT } else { CLAIM }, partitions.unwrap_or(0) as i32);
            self.registry
                .alter_namespace(AlterNamespaceRequest {
                    action,
                    name: id.clone(),
                    partitions_max,
                    bytes_max: disk.unwrap_or(0),
                })
                .await?;
        } else {
            Cause::Invalid.unless(
                partitions.or(disk).is_none() && !adopts,
                "only a tenant with a user has a prefix with limits on partitions and disk",
            )?;
        }
        for (topic, settings) in topics {
            if let Err(error) = cluster.create(&topic, crate::config::partitions_of(&tenant.id, &topic), settings).await
            {
                // A tenant that does not exist cannot be deleted, so nothing else would free the name.
                let _ = if is_new { self.release_namespace(tenant).await } else { Ok(()) };
                return Err(error.into());
            }
        }
        if let Some(edge) = tenant.edge() {
            cluster.create_table(&format!("{DOWN_PREFIX}{edge}.{CORE_REGISTRY_TOPIC}")).await?;
            // Hono's applications use these names, wherever the devices are.
            for (kind, settings) in [(COMMAND, COMMAND_SETTINGS), (RESPONSE, &[])] {
                cluster.create(&self.topic(&tenant.id, None, kind), None, settings).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn grant(&self, tenant: &Tenant) -> Result {
        let (admin, user, rate) =
            (self.devices.cluster.client.admin(), tenant.row["user"].as_str(), self.number("quota", 1..=i64::MAX)?);
        if self.parameter("user").is_some() || rate.is_some() {
            let existing = admin.describe_quotas().await?;
            for (entity, quotas) in
                [Some((of_devices(tenant), &QUOTAS[..2])), user.map(|user| (entity(user), &QUOTAS[..]))]
                    .into_iter()
                    .flatten()
                    .collect::<Vec<_>>()
            {
                let value = |&(key, default): &(&'static str, f64)| {
                    let given = rate.filter(|_| key.ends_with("byte_rate")).map(|rate| rate as f64);
                    (key, given.or(existing.get(&entity).and_then(|values| values.get(key).copied())).or(Some(default)))
                };
                let values: Vec<_> = quotas.iter().map(value).collect();
                admin.alter_quotas(&entity, &values).await?;
            }
        }
        if user.is_some() && self.devices.cluster.broker.has_acls() {
            admin.create_acls(&self.acls(tenant)).await?;
        }
        Ok(())
    }

    /// The topics stay, and so do the quotas of the user, who may have other tenants.
    pub(super) async fn revoke(&self, tenant: &Tenant) -> Result {
        let (admin, filters): (_, Vec<_>) =
            (self.devices.cluster.client.admin(), self.acls(tenant).iter().map(AclFilter::from).collect());
        if !filters.is_empty() && self.devices.cluster.broker.has_acls() {
            admin.delete_acls(&filters).await?;
        }
        admin.alter_quotas(&of_devices(tenant), &[(QUOTAS[0].0, None), (QUOTAS[1].0, None)]).await?;
        self.release_namespace(tenant).await
    }

    async fn release_namespace(&self, tenant: &Tenant) -> Result {
        self.registry
            .alter_namespace(AlterNamespaceRequest {
                action: OF_TENANT | RELEASE,
                name: tenant.id.clone(),
                ..Default::default()
            })
            .await
    }
}
