//! The topics behind Hono's addresses for applications, and commands whose senders wait for their delivery.

use futures_util::future::BoxFuture;
use tidemark_client::{ProducerRecord, Record};
use tidemark_server_gateway::Access;

use crate::{
    commands::{Command, CommandEnd},
    config::{COMMAND, COMMAND_SETTINGS, EVENT, TELEMETRY},
    devices::Devices,
    error::{Cause, Result},
    names,
};

impl Devices {
    /// Returns the topic with one kind of a tenant's messages, and whether the tenant exists. Only a caller with a
    /// permission on that topic should learn this.
    ///
    /// # Errors
    /// The id is invalid, or the registry cannot be read.
    pub async fn topic_for_applications(&self, kind: &str, tenant: &str) -> Result<(String, bool)> {
        self.topic_at_site(kind, tenant, "").await
    }

    /// Like [`Self::topic_for_applications`]. The telemetry and the events of a tenant with several edges need a `site`.
    #[doc(hidden)]
    pub async fn topic_at_site(&self, kind: &str, tenant: &str, site: &str) -> Result<(String, bool)> {
        names::check_tenant_id(tenant)?;
        if self.registry.tenant(tenant).is_none() {
            self.registry.refresh().await?;
        }
        let (topic, tenant) = (self.config.topics.name(kind, tenant), self.registry.tenant(tenant));
        let edges = tenant.as_ref().filter(|_| [TELEMETRY, EVENT].contains(&kind)).map(|tenant| tenant.edges());
        let edge = match (edges.as_deref().unwrap_or_default(), site) {
            ([_, _, ..], "") => {
                let rule = format!("the tenant has several edges, so receive from {kind}/TENANT/EDGE for each of them");
                return Err(Cause::NotFound.because(rule));
            }
            (edges, "") => edges.first().copied(),
            (edges, site) if edges.contains(&site) => Some(site),
            _ => return Err(Cause::NotFound.because("there is no such tenant at such an edge")),
        };
        Ok((edge.map(|edge| self.cluster.broker.copy_from_edge(edge, &topic)).unwrap_or(topic), tenant.is_some()))
    }

    /// Queues a command whose bytes the caller has charged.
    ///
    /// # Errors
    /// The command is invalid, or the caller may not write it.
    pub async fn send_command(
        &self,
        access: &Access,
        tenant: &str,
        record: Record,
    ) -> Result<BoxFuture<'static, CommandEnd>> {
        let (topic, router) = (self.config.topics.name(COMMAND, tenant), self.router.clone());
        access.authorize_append(&topic)?;
        let tenant = self.registry.tenant(tenant).ok_or_else(|| Cause::NotFound.because("there is no such tenant"))?;
        let (Command { lifetime_ms, .. }, validity) = Command::read(&record, &tenant);
        validity?;
        let view = self.cluster.create(&topic, None, COMMAND_SETTINGS).await?;
        let record = ProducerRecord {
            key: record.key,
            value: record.value,
            headers: record.headers,
            ..ProducerRecord::default()
        };
        let write = self.cluster.append(access.permit_charged(topic).await?.admit(record)).await?;
        Ok(Box::pin(async move {
            match write.await {
                Ok(_) if lifetime_ms.is_some() => CommandEnd::Delivered,
                Ok(position) => router.end_of(view, position).await,
                Err(error) if error.maybe_written() => CommandEnd::Unknown,
                Err(_) => CommandEnd::NotDelivered,
            }
        }))
    }
}
