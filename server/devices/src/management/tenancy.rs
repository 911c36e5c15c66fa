//! Gives a tenant its topics, and its administrators a namespace, ACLs and quotas.
//!
//! A namespace has no dot, and the ACLs on all other topics are literal, so no tenant's name can reach into another's.

use tidemark_client::wire::{
    devices::CORE_REGISTRY_TOPIC,
    edge::{ADOPT, AlterNamespaceRequest, CLAIM, DOWN_PREFIX, OF_TENANT, RELEASE},
};

use super::call::Call;
use crate::{
    config::{COMMAND, COMMAND_SETTINGS, REMOTE_COMMAND, RESPONSE},
    error::{Cause, Result},
    registry::{BYTE_RATES, Tenant, quota_entity},
};

/// The default quotas of an administrator, and those that the devices and the other users of a tenant share. They do not
/// replace quotas that exist.
const QUOTAS: [(&str, f64); 4] =
    [(BYTE_RATES[0], 1e7), (BYTE_RATES[1], 1e7), ("request_percentage", 50.0), ("controller_mutation_rate", 10.0)];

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

    /// Checks the administrators and the new edges, takes the namespace, and creates the topics.
    pub(super) async fn prepare(&self, tenant: &Tenant, before: Option<&Tenant>) -> Result {
        let (cluster, id) = (&self.devices.cluster, &tenant.id);
        self.number("quota", 1..=i64::MAX)?;
        let known = before.map(Tenant::edges).unwrap_or_default();
        if let Some(edge) = tenant.edges().iter().find(|edge| !known.contains(edge) && !cluster.broker.has_edge(edge)) {
            return Err(
                Cause::Invalid.because(format!("there is no edge {edge:?}; `tidemark edge list` shows the edges"))
            );
        }
        self.claim_namespace(tenant, before).await?;
        let mut topics = Vec::from_iter(
            tenant.edges().into_iter().map(|edge| (self.topic(id, Some(edge), COMMAND), COMMAND_SETTINGS)),
        );
        match tenant.edge() {
            // Hono's applications use these names, wherever the devices are.
            Some(_) => topics
                .extend([(self.topic(id, None, COMMAND), COMMAND_SETTINGS), (self.topic(id, None, RESPONSE), &[][..])]),
            None => topics = self.devices.config.topics.all_of(id, tenant.has_plain_mqtt()),
        }
        for (topic, settings) in topics {
            if let Err(error) = cluster.create(&topic, crate::config::partitions_of(id, &topic), settings).await {
                // A tenant that does not exist cannot be deleted, so nothing else would free the name.
                let _ = if before.is_none() { self.release_namespace(id).await } else { Ok(()) };
                return Err(error.into());
            }
        }
        for edge in tenant.edges() {
            cluster.create_table(&format!("{DOWN_PREFIX}{edge}.{CORE_REGISTRY_TOPIC}")).await?;
        }
        Ok(())
    }

    async fn claim_namespace(&self, tenant: &Tenant, before: Option<&Tenant>) -> Result {
        let partitions = self.number("partitions", 1..=i32::MAX.into())?;
        let disk = self.number("disk", 1..=i64::MAX)?;
        let adopts = self.flag("adopt")? == Some(true);
        let administrators = tenant.administrators();
        if administrators.is_empty() {
            let rule = "only a tenant with a user has a prefix with limits on partitions and disk";
            return Cause::Invalid.unless(partitions.or(disk).is_none() && !adopts, rule);
        }
        let is_name = |user: &&str| {
            !matches!(*user, "" | "*" | "ANONYMOUS") && user.len() <= 1000 && !user.contains(char::is_control)
        };
        Cause::Invalid
            .unless(administrators.iter().all(is_name), "a tenant's user must be the name of one user who logs in")?;
        Cause::Conflict.unless(
            !self.devices.config.topics.is_shared,
            "a tenant with a user needs topics of its own; see tidemark.devices.topic.template",
        )?;
        let has_new = before.is_none_or(|before| before.administrators() != administrators);
        let rule = "a tenant with a user needs ACLs, because every user can reach every topic without them; set authorizer.class.name";
        Cause::Conflict.unless(self.devices.cluster.broker.has_acls() || !has_new, rule)?;
        let request = AlterNamespaceRequest {
            action: OF_TENANT | if adopts { ADOPT } else { CLAIM },
            name: tenant.id.clone(),
            partitions_max: partitions.unwrap_or(0) as i32,
            bytes_max: disk.unwrap_or(0),
        };
        self.registry.alter_namespace(request).await
    }

    /// Brings the quotas, the metadata and the ACLs in line with a tenant that is stored.
    pub(super) async fn grant(&self, tenant: &Tenant, before: Option<&Tenant>) -> Result {
        let tenancy = tenant.tenancy(&self.devices.config.topics);
        let former = Vec::from_iter(before.into_iter().flat_map(Tenant::administrators).map(str::to_owned));
        let rate = self.number("quota", 1..=i64::MAX)?;
        if rate.is_some() || self.parameter("user").is_some() || former != tenancy.administrators {
            self.set_quotas(&tenant.id, &tenancy.administrators, rate).await?;
        }
        self.registry.declare(&tenant.id, Some(tenancy.clone())).await?;
        self.registry.grant_rights(&tenancy).await
    }

    async fn set_quotas(&self, id: &str, administrators: &[String], rate: Option<i64>) -> Result {
        let (broker, admin) = (&self.devices.cluster.broker, self.devices.cluster.client.admin());
        let (existing, members) = (admin.describe_quotas().await?, broker.members_of(id));
        let shared = Tenant::payer(id);
        let others = administrators.iter().filter(|user| !members.contains(user)).map(|user| (user, &QUOTAS[..]));
        let of_shared = if administrators.is_empty() { &QUOTAS[..2] } else { &QUOTAS[..] };
        for (user, quotas) in [(&shared, of_shared)].into_iter().chain(others) {
            let entity = quota_entity(user);
            let value = |&(key, default): &(&'static str, f64)| {
                let given = rate.filter(|_| BYTE_RATES.contains(&key)).map(|rate| rate as f64);
                (key, given.or(existing.get(&entity).and_then(|values| values.get(key).copied())).or(Some(default)))
            };
            admin.alter_quotas(&entity, &Vec::from_iter(quotas.iter().map(value))).await?;
        }
        Ok(())
    }

    /// Ends the access of a tenant's users. The quotas of an administrator stay, because it may have other tenants.
    pub(super) async fn revoke(&self, tenant: &Tenant) -> Result {
        let tenancy = tenant.tenancy(&self.devices.config.topics);
        self.registry.revoke_rights(&tenancy, &tenancy.administrators).await?;
        self.registry.declare(&tenant.id, None).await?;
        let none = QUOTAS.map(|(key, _)| (key, None));
        self.devices.cluster.client.admin().alter_quotas(&quota_entity(&Tenant::payer(&tenant.id)), &none).await?;
        self.release_namespace(&tenant.id).await
    }

    async fn release_namespace(&self, id: &str) -> Result {
        let request = AlterNamespaceRequest { action: OF_TENANT | RELEASE, name: id.to_owned(), ..Default::default() };
        self.registry.alter_namespace(request).await
    }
}
