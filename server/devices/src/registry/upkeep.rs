//! The work of the registry's leader: it removes the rows of deleted tenants, and keeps a copy for each edge that has
//! only that edge's tenants. The link carries the copy down.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::FutureExt;
use tidemark_client::{
    CompactedTable, RowChanges,
    admin::{ConfigChange, ConfigOp, ConfigResource},
    wire::{broker::kind, devices::CORE_REGISTRY_TOPIC, edge::DOWN_PREFIX, own_topics::LASTING_TOMBSTONES},
};
use tidemark_jobs::{Audience, Job, Next};
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    AUTH_ID, CREDENTIALS, DEVICE, PackedRows, Registry, Remains, Tenant, View,
    copies::{difference, has_sealed_key},
};
use crate::{
    config::TopicTemplate,
    error::{Cause, Result},
};

const PAUSE: Duration = Duration::from_millis(200);
/// A former leader may write an old copy once more, so the copies are also compared without a change.
const INTERVAL: Duration = Duration::from_secs(60);
const PURGE_INTERVAL: Duration = Duration::from_secs(3);
/// The rows in one batch.
const ROWS_MAX: usize = 200;
/// The row in which an edge keeps the secret that opens the core's sealed keys.
const CORE_SECRET: &str = "k/core";

/// When a copy was last found to be current, the id of its topic, and the quotas of each of its tenants.
type Checked = (Instant, Uuid, Vec<[Option<f64>; 2]>);

/// The part of the registry that one edge gets.
struct EdgeCopy {
    table: CompactedTable<PackedRows>,
    compared: Option<Checked>,
}

impl Registry {
    pub async fn keep_up(self: Arc<Self>, topics: TopicTemplate) {
        let copies = self.job("devices-registry", "the registry of devices is not kept up for the edges");
        let of_core = self.job("devices-of-core", "the tenants from the core are not prepared");
        let hidden = self.job("devices-hidden", "hidden ids are not found");
        let tenants = self.job("devices-tenants", "the users of a tenant or its purge are not kept up");
        let clashes = self.job("devices-clashes", "the users of a tenant cannot reach one of its edges");
        tokio::join!(
            clashes.owned_by(self.own.leader()).run(|| async { self.check_clashes() }),
            tenants.owned_by(self.own.leader()).run(|| self.look_after_tenants(&topics)),
            copies.owned_by(self.own.leader()).run_with(BTreeMap::new, |copies, _| self.lead(copies).boxed()),
            of_core.owned_by(self.of_core.leader()).run(|| self.follow_core(&topics)),
            hidden.run_with(
                || 0,
                |reported, _| {
                    self.forget_changes_unless_leading();
                    self.report_hidden(reported);
                    async {}.boxed()
                }
            ),
        );
    }

    async fn look_after_tenants(&self, topics: &TopicTemplate) -> Result<Next> {
        let broker = &self.cluster.broker;
        // The tenants of a backup are complete only after its restore.
        if !broker.has_ownership() || broker.is_restoring() {
            return Ok(Next::Woken);
        }
        self.refresh().await?;
        self.declare_all(topics).await.and(self.finish_purges(topics).await)?;
        // Nothing here follows the copy in which an edge reports its purge.
        let is_purging = self.read(|view| Remains::all(view.own, "").iter().any(|one| one.purges));
        Ok(if is_purging { Next::Within(PURGE_INTERVAL) } else { Next::Woken })
    }

    async fn follow_core(&self, topics: &TopicTemplate) -> Result {
        let prepared = self.create_topics(topics).await.and(self.keep_core_secret().await);
        prepared.and(self.follow_quotas().await).and(self.purge_for_core(topics).await)
    }

    fn job(&self, name: &'static str, consequence: &str) -> Job<'_> {
        let job = self.cluster.job(name, consequence).telling(Audience::Check(kind::DEVICES));
        let job = job.woken_by(self.own.table().subscribe_to_map()).woken_by(self.of_core.table().subscribe_to_map());
        job.woken_by(self.cluster.broker.changes()).pausing(PAUSE).every(INTERVAL).retrying(PAUSE, 25 * PAUSE)
    }

    /// A new leader compares all copies, so it does not need them.
    fn forget_changes_unless_leading(&self) {
        if !self.own.is_led_here() {
            self.touched.lock().clear();
        }
    }

    fn report_hidden(&self, reported: &mut usize) {
        self.read(|view| {
            let hidden =
                || view.of_core.keys().filter(|key| !key.starts_with(CREDENTIALS) && view.own.contains_key(key));
            let count = if view.own.is_empty() { 0 } else { hidden().count() };
            if std::mem::replace(reported, count) < count {
                tracing::warn!(
                    count,
                    example = hidden().last(),
                    "the core has registered ids that this edge also has, and the core's entries count"
                );
            }
        });
    }

    async fn lead(&self, copies: &mut BTreeMap<String, EdgeCopy>) -> Result {
        self.refresh().await?;
        let touched = std::mem::take(&mut *self.touched.lock());
        let (mut result, tenants, mut by_edge) = (Ok(()), self.tenants(), BTreeMap::<_, Vec<_>>::new());
        let purges = Vec::from_iter(self.read(|view| Remains::all(view.own, "")).into_iter().filter(|one| one.purges));
        let current = tenants.iter().flat_map(|tenant| tenant.edges().into_iter().map(|edge| (edge, &*tenant.id)));
        for (edge, id) in current.chain(purges.iter().map(|one| (&*one.edge, &*one.tenant))) {
            by_edge.entry(edge).or_default().push(id);
        }
        for (topic, view) in self.cluster.broker.topics_under(DOWN_PREFIX) {
            let Some((edge, CORE_REGISTRY_TOPIC)) = topic[DOWN_PREFIX.len()..].split_once('.') else { continue };
            if !copies.contains_key(&topic) {
                result = result.and(self.keep_tombstones(&topic).await);
            }
            let new = || EdgeCopy {
                table: CompactedTable::with_own_map(self.cluster.client.clone(), &topic, 0),
                compared: None,
            };
            let (copy, own) =
                (copies.entry(topic.clone()).or_insert_with(new), by_edge.get(edge).map_or(&[][..], Vec::as_slice));
            let rates = Vec::from_iter(own.iter().map(|id| self.cluster.broker.byte_rates(&Tenant::payer(id))));
            let is_current =
                |(at, id, known): &(Instant, _, _)| at.elapsed() < INTERVAL && *id == view.id && *known == rates;
            if !copy.compared.as_ref().is_some_and(is_current) || own.iter().any(|id| touched.contains(*id)) {
                let copied = self.copy(edge, own, &copy.table).await;
                copy.compared = copied.is_ok().then(|| (Instant::now(), view.id, rates));
                result = result.and(copied);
            }
        }
        for rows in self.read(orphans).chunks(ROWS_MAX) {
            self.own.table().update_map(&mut |_| rows.to_vec()).await?;
        }
        result
    }

    /// Release 0.1.1 has created the copies without this setting.
    async fn keep_tombstones(&self, topic: &str) -> Result {
        let (admin, (name, value)) = (self.cluster.client.admin(), LASTING_TOMBSTONES);
        if admin.describe_topic_configs(topic, &[name]).await?.iter().any(|entry| entry.value.as_deref() != Some(value))
        {
            let change = ConfigChange { name: name.to_owned(), op: ConfigOp::Set(value.to_owned()) };
            admin.alter_configs(&ConfigResource::Topic(topic.to_owned()), &[change], false).await?;
        }
        Ok(())
    }

    async fn copy(&self, edge: &str, tenants: &[&str], copy: &CompactedTable<PackedRows>) -> Result {
        let secret =
            self.cluster.broker.secret().ok_or_else(|| Cause::Unavailable.because("the cluster has no secret yet"))?;
        copy.catch_up().await?;
        let changes = self.read(|view| difference(view, edge, tenants, &copy.map(), &secret));
        for rows in changes.chunks(ROWS_MAX) {
            copy.update_map(&mut |_| rows.to_vec()).await?;
        }
        Ok(())
    }

    /// Creates the topics of the tenants that have come from the core.
    async fn create_topics(&self, topics: &TopicTemplate) -> Result {
        let mut result = Ok(());
        for tenant in self.tenants() {
            for (topic, settings) in topics.all_of(&tenant.id, tenant.has_plain_mqtt()) {
                result = result.and(
                    self.cluster
                        .create(&topic, crate::config::partitions_of(&tenant.id, &topic), settings)
                        .await
                        .map(drop),
                );
            }
        }
        Ok(result?)
    }

    /// Lets an edge open the core's sealed keys while its link is down.
    async fn keep_core_secret(&self) -> Result {
        let is_missing = |view: View<'_>| {
            !view.own.contains_key(CORE_SECRET) && view.of_core.under(CREDENTIALS).any(|(_, row)| has_sealed_key(&row))
        };
        if self.read(is_missing)
            && let Some((_, secret)) = self.cluster.broker.ask_core().await
        {
            let sealed = Bytes::from(self.cluster.seal(secret.expose().as_bytes()).await?);
            self.update(&mut |_| Ok(vec![(CORE_SECRET.to_owned(), Some(sealed.clone()))])).await?;
        }
        Ok(())
    }
}

/// Returns a deletion for each row whose tenant was deleted. An edge keeps what it has added to a tenant of its core,
/// because the copy of that tenant may only be missing for a while.
fn orphans(view: View<'_>) -> RowChanges {
    let mut deletions = Vec::new();
    for (scope, _) in view.own.under(Tenant::DELETED) {
        for kind in [AUTH_ID, CREDENTIALS, DEVICE, Tenant::DELETED] {
            let prefix = [kind, &scope].concat();
            deletions.extend(view.own.under(&prefix).map(|(rest, _)| ([&*prefix, &rest].concat(), None)));
        }
    }
    deletions
}
