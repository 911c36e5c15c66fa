//! The work of the registry's leader: it removes the rows of deleted tenants, and keeps a copy for each edge that has
//! only that edge's tenants. The link carries the copy down.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::FutureExt;
use tidemark_client::{
    CompactedTable, RowChanges, Rows,
    admin::{ConfigChange, ConfigOp, ConfigResource},
    wire::{Secret, broker::kind, devices::CORE_REGISTRY_TOPIC, edge::DOWN_PREFIX, own_topics::LASTING_TOMBSTONES},
};
use tidemark_jobs::{Audience, Job};
use tidemark_server_gateway::rows_under;
use tokio::time::Instant;
use uuid::Uuid;

use super::{AUTH_ID, CREDENTIALS, DEVICE, Registry, SEALED_KEY, TENANT, Tenant, View, encode};
use crate::{
    config::TopicTemplate,
    error::{Cause, Result},
    schema::{items_mut, parse, remove, text},
};

const PAUSE: Duration = Duration::from_millis(200);
/// A former leader may write an old copy once more, so the copies are also compared without a change.
const INTERVAL: Duration = Duration::from_secs(60);
/// The rows in one batch.
const ROWS_MAX: usize = 200;
/// The row in which an edge keeps the secret that opens the core's sealed keys.
const CORE_SECRET: &str = "k/core";

/// The part of the registry that one edge gets.
struct EdgeCopy {
    table: CompactedTable,
    /// When it was last found to be current, the id of its topic, and the number of its tenants.
    compared: Option<(Instant, Uuid, usize)>,
}

impl Registry {
    pub async fn keep_up(self: Arc<Self>, topics: TopicTemplate) {
        let copies = self.job("devices-registry", "the registry of devices is not kept up for the edges");
        let of_core = self.job("devices-of-core", "the tenants from the core are not prepared");
        let hidden = self.job("devices-hidden", "hidden ids are not found");
        tokio::join!(
            copies.owned_by(self.own.leader()).run_with(BTreeMap::new, |copies, _| self.lead(copies).boxed()),
            of_core
                .owned_by(self.of_core.leader())
                .run(|| async { self.create_topics(&topics).await.and(self.keep_core_secret().await) }),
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

    fn job(&self, name: &'static str, consequence: &str) -> Job<'_> {
        let job = self.cluster.job(name, consequence).telling(Audience::Check(kind::DEVICES));
        let job = job.woken_by(self.own.subscribe()).woken_by(self.of_core.subscribe());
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
            let mut hidden =
                view.of_core.keys().filter(|key| !key.starts_with(CREDENTIALS) && view.own.contains_key(*key));
            let count = hidden.clone().count();
            if std::mem::replace(reported, count) < count {
                tracing::warn!(
                    count,
                    example = hidden.next_back(),
                    "the core has registered ids that this edge also has, and the core's entries count"
                );
            }
        });
    }

    async fn lead(&self, copies: &mut BTreeMap<String, EdgeCopy>) -> Result {
        self.refresh().await?;
        let touched = std::mem::take(&mut *self.touched.lock());
        let (mut result, tenants, mut by_edge) = (Ok(()), self.tenants(), BTreeMap::<_, Vec<_>>::new());
        tenants.iter().for_each(|tenant| by_edge.entry(tenant.edge()).or_default().push(&*tenant.id));
        for (topic, view) in self.cluster.broker.topics_under(DOWN_PREFIX) {
            let Some((edge, CORE_REGISTRY_TOPIC)) = topic[DOWN_PREFIX.len()..].split_once('.') else { continue };
            if !copies.contains_key(&topic) {
                result = result.and(self.keep_tombstones(&topic).await);
            }
            let new =
                || EdgeCopy { table: CompactedTable::new(self.cluster.client.clone(), &topic, 0), compared: None };
            let (copy, own) = (
                copies.entry(topic.clone()).or_insert_with(new),
                by_edge.get(&Some(edge)).map_or(&[][..], Vec::as_slice),
            );
            let is_current =
                |(at, id, count): (Instant, _, _)| at.elapsed() < INTERVAL && (id, count) == (view.id, own.len());
            if !copy.compared.is_some_and(is_current) || own.iter().any(|id| touched.contains(*id)) {
                let copied = self.copy(edge, own, &copy.table).await;
                copy.compared = copied.is_ok().then(|| (Instant::now(), view.id, own.len()));
                result = result.and(copied);
            }
        }
        for rows in self.read(orphans).chunks(ROWS_MAX) {
            self.own.update(&mut |_| rows.to_vec()).await?;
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

    async fn copy(&self, edge: &str, tenants: &[&str], copy: &CompactedTable) -> Result {
        let secret =
            self.cluster.broker.secret().ok_or_else(|| Cause::Unavailable.because("the cluster has no secret yet"))?;
        copy.catch_up().await?;
        let changes = self.read(|view| difference(view, edge, tenants, &copy.rows(), &secret));
        for rows in changes.chunks(ROWS_MAX) {
            copy.update(&mut |_| rows.to_vec()).await?;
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
            !view.own.contains_key(CORE_SECRET)
                && rows_under(view.of_core, CREDENTIALS).any(|(_, row)| has_sealed_key(row))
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
    for (scope, _) in rows_under(view.own, Tenant::DELETED) {
        for kind in [AUTH_ID, CREDENTIALS, DEVICE, Tenant::DELETED] {
            let prefix = [kind, scope].concat();
            deletions.extend(rows_under(view.own, &prefix).map(|(rest, _)| ([&prefix, rest].concat(), None)));
        }
    }
    deletions
}

fn has_sealed_key(row: &[u8]) -> bool {
    str::from_utf8(row).is_ok_and(|row| row.contains(SEALED_KEY))
}

/// Returns the changes that make a copy current. Deletions come first.
fn difference(view: View<'_>, edge: &str, tenants: &[&str], copy: &Rows, secret: &Secret) -> RowChanges {
    let is_wanted = |key: &str| {
        let (_, rest) = key.split_once('/').unwrap_or_default();
        let tenant =
            view.tenant(rest.split('/').next().unwrap_or_default()).filter(|tenant| tenant.edge() == Some(edge));
        view.own.contains_key(key) && tenant.is_some_and(|tenant| rest == tenant.id || rest.starts_with(&tenant.scope))
    };
    let mut changes: RowChanges =
        copy.keys().rev().filter(|key| !is_wanted(key)).map(|key| (key.clone(), None)).collect();
    for tenant in tenants.iter().filter_map(|id| view.tenant(id)).filter(|tenant| tenant.edge() == Some(edge)) {
        let (key, mut row) = ([TENANT, &tenant.id].concat(), tenant.row.clone());
        // A user of the edge is not the core's user with the same name.
        drop(["edge", "user"].map(|name| remove(&mut row, name)));
        changes.extend(Some((key, encode(row))).filter(|(key, row)| copy.get(key) != row.as_ref()));
        for prefix in [DEVICE, CREDENTIALS, AUTH_ID].map(|kind| tenant.key(kind, "")) {
            for (rest, row) in rows_under(view.own, &prefix) {
                let key = [&prefix, rest].concat();
                match copy.get(&key) {
                    Some(known) if known == row => {}
                    known if key.starts_with(CREDENTIALS) && has_sealed_key(row) => {
                        changes.extend(sealed_again(row, known, secret, edge).map(|row| (key, Some(row))))
                    }
                    _ => changes.push((key, Some(row.clone()))),
                }
            }
        }
    }
    changes
}

/// Returns `None` if the edge has this version.
fn sealed_again(row: &[u8], known: Option<&Bytes>, secret: &Secret, edge: &str) -> Option<Bytes> {
    let mut row = parse(row)
        .filter(|row| known.and_then(|known| parse(known)).is_none_or(|known| known["etag"] != row["etag"]))?;
    for credential in items_mut(row.get_mut("spec")).iter_mut().filter(|one| one["type"] == "psk") {
        for sealed in items_mut(credential.get_mut("secrets")).iter_mut().filter_map(|one| one.get_mut(SEALED_KEY)) {
            *sealed = secret.open(text(sealed)).and_then(|key| secret.for_edge(edge).seal(&key)).into();
        }
    }
    encode(row)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_own_edge_opens_a_copied_key() {
        let secret = Secret::from("core");
        let row =
            serde_json::json!({"etag": "1", "spec": [{"type": "psk", "secrets": [{SEALED_KEY: secret.seal(b"key")}]}]});
        let row = encode(row).unwrap();
        let copy = sealed_again(&row, None, &secret, "one").unwrap();
        let sealed = &parse(&copy).unwrap()["spec"][0]["secrets"][0][SEALED_KEY];
        let opened = [&secret.for_edge("one"), &secret.for_edge("two"), &secret].map(|own| own.open(text(sealed)));
        assert_eq!(opened, [Some(b"key".to_vec()), None, None]);
        assert_eq!(sealed_again(&row, Some(&copy), &secret, "one"), None);
    }
}
