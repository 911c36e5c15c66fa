//! Durable and shared subscriptions. Each is a share group, and a row leads from its name to that group.
//!
//! The row is written before the group is created, and deleted after it. The group's name follows from the row, so two
//! brokers that create the same subscription agree.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use bytes::Bytes;
use futures_util::FutureExt;
use serde::{Deserialize, Serialize};
use tidemark_client::wire::{health::Loss, own_topics::SUBSCRIPTIONS};
use tidemark_jobs::Next;
use tidemark_server_gateway::{Actor, Permission, StateTable, digest, rows_under};
use tokio::{sync::Mutex, time::Instant};

use super::{Client, Services, Wish};
use crate::{
    address::{Naming, Stored, is_in_name},
    fault::{INVALID, LIMIT, LOCKED, NOT_FOUND, Result},
    router::Registration,
};

/// The keys of durable subscriptions and of the others begin with these.
const PREFIXES: (&str, &str) = ("d/", "v/");
const TABLE_BYTES_MAX: usize = 32 << 20;
/// A subscription that is not durable outlasts the crash of its last broker by once or twice this time.
const SWEEP_EVERY: Duration = Duration::from_secs(60);

#[derive(Debug, Clone)]
pub(crate) struct SubscriptionName {
    pub name: String,
    pub is_durable: bool,
    pub is_shared: bool,
    /// Whether it belongs to all containers of its user.
    pub is_global: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Row {
    /// The topic, or an address that does not stand for one whole topic.
    pub topic: String,
    pub selector: String,
    pub no_local: bool,
    pub is_shared: bool,
    pub(super) group: String,
    /// For an address with wildcards: from where its creator has connected. ACLs can depend on that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    host: Option<IpAddr>,
}

/// A subscription whose address has wildcards.
pub(super) struct WithWildcards {
    pub key: String,
    pub row: Row,
    pub creator: Actor,
}

pub(super) struct Subscriptions {
    table: StateTable,
    /// This broker creates and deletes one at a time.
    changing: Mutex<()>,
}

/// A subscription that a link uses.
pub(super) struct Subscription {
    key: String,
    pub row: Row,
    pub is_new: bool,
    held: Registration,
}

impl SubscriptionName {
    fn key(&self, client: &Client) -> String {
        let parts = serde_json::json!([
            *client.access.actor.principal,
            (!self.is_global).then_some(&client.access.client_id),
            self.name
        ]);
        format!("{}{parts}", if self.is_durable { PREFIXES.0 } else { PREFIXES.1 })
    }

    pub async fn find(&self, client: &Client) -> Result<Row> {
        let missing = || NOT_FOUND.because(format!("this client has no subscription named {}", self.name));
        client.services.stored_subscription(&self.key(client)).await?.ok_or_else(missing)
    }

    /// Deletes a subscription that no link uses.
    pub async fn delete(&self, client: &Client) -> Result {
        client.services.unsubscribe(&self.key(client), &self.find(client).await?.group).await
    }

    /// Continues the subscription, or stores a new one. Another topic or filter replaces it.
    pub(super) async fn open(&self, client: &Client, address: &Stored, wish: &Wish) -> Result<Subscription> {
        INVALID.unless(self.name.len() <= 1024, "the subscription's name has more than 1,024 bytes")?;
        let (services, key, selector) = (&client.services, self.key(client), wish.selector.trim().to_owned());
        let no_local = wish.no_local;
        // The group's name begins as those of its topics do, so that one ACL covers both.
        let (topic, prefix, scope) = match address.naming {
            Naming::Pattern | Naming::Mqtt { .. } => {
                let fixed = address.name.split(|c| !is_in_name(c)).next().unwrap_or_default().trim_end_matches('.');
                (&address.name, fixed, &*address.name)
            }
            _ => (&address.topic, &*address.topic, ""),
        };
        let flags = [no_local.into(), self.is_shared.into()];
        let mark = digest(&[key.as_bytes(), selector.as_bytes(), &flags, scope.as_bytes()]) as u64;
        let group = format!("{prefix}.{:.64}.{mark:016x}", self.name.replace(|c| !is_in_name(c), "_"));
        client.authorize(Permission::ReadGroup(&group))?;
        let host = address.has_wildcards().then_some(client.access.actor.address);
        let row = Row { topic: topic.to_owned(), selector, no_local, is_shared: self.is_shared, group, host };
        let stored = services.stored_subscription(&key).await?;
        let replaced = stored.filter(|stored| Row { host, ..stored.clone() } != row);
        let held = if self.is_shared && replaced.is_none() {
            services.router.hold(&key)
        } else {
            services.hold_alone(&key).await?
        };
        let Subscriptions { table, changing } = services.subscriptions();
        let _changing = changing.lock().await;
        if let Some(old) = replaced {
            services.delete_subscription(&key, &old.group).await?;
        }
        let is_new = services.stored_subscription(&key).await?.is_none();
        if is_new {
            LIMIT.unless(
                table.bytes() < TABLE_BYTES_MAX,
                "the names of all subscriptions have reached 32 MiB; delete unused ones",
            )?;
            table.create().await?;
            table.put(key.clone(), Some(serde_json::to_vec(&row).unwrap_or_default().into())).await?.await?;
        }
        Ok(Subscription { key, row, is_new, held })
    }
}

impl Subscription {
    /// Ends the use. A durable subscription stays unless `deletes` is set, and any other ends with its last link.
    pub async fn close(self, services: &Services, deletes: bool) -> Result {
        let Self { key, row, held, .. } = self;
        drop(held);
        match key.starts_with(PREFIXES.0) {
            true if deletes => services.unsubscribe(&key, &row.group).await,
            true => Ok(()),
            false => services.delete_if_unused(&key, &row.group).await,
        }
    }
}

impl Services {
    fn subscriptions(&self) -> &Subscriptions {
        self.subscriptions.get_or_init(|| Subscriptions {
            table: StateTable::start(self.cluster.clone(), SUBSCRIPTIONS.name, Box::new(drop), Box::new(|_, _, _| ())),
            changing: Mutex::new(()),
        })
    }

    /// Returns the durable ones.
    pub(super) async fn subscriptions_with_wildcards(&self) -> Result<Vec<WithWildcards>> {
        let table = &self.subscriptions().table;
        table.refresh().await?;
        let read = |(parts, row): (&str, &Bytes)| {
            let row: Row = serde_json::from_slice(row).ok()?;
            let address = row.host?;
            let (principal, ..): (String, Option<String>, String) = serde_json::from_str(parts).ok()?;
            let creator = Actor { principal: principal.into(), address };
            Some(WithWildcards { key: [PREFIXES.0, parts].concat(), row, creator })
        };
        Ok(rows_under(&table.rows(), PREFIXES.0).filter_map(read).collect())
    }

    async fn stored_subscription(&self, key: &str) -> Result<Option<Row>> {
        let table = &self.subscriptions().table;
        table.refresh().await?;
        Ok(table.rows().get(key).and_then(|row| serde_json::from_slice(row).ok()))
    }

    async fn hold_alone(&self, key: &str) -> Result<Registration> {
        self.router.hold_alone(key).await.ok_or_else(|| LOCKED.because("another receiver uses the subscription"))
    }

    async fn unsubscribe(&self, key: &str, group: &str) -> Result {
        let (_held, _changing) = (self.hold_alone(key).await?, self.subscriptions().changing.lock().await);
        self.delete_subscription(key, group).await
    }

    async fn delete_if_unused(&self, key: &str, group: &str) -> Result {
        let _changing = self.subscriptions().changing.lock().await;
        if self.router.may_be_held(key) { Ok(()) } else { self.delete_subscription(key, group).await }
    }

    async fn delete_subscription(&self, key: &str, group: &str) -> Result {
        let survey = self.cluster.client.admin().survey_queues(Some(group)).await;
        self.delete_queue(group).await?;
        // The subscriber gives up what waits for it, but the dead messages were waiting for an operator.
        if survey.is_ok_and(|(survey, _)| survey.dead.iter().any(|one| !one.is_expired)) {
            let message = format!(
                "subscriptions of AMQP or STOMP have ended or changed while they had dead messages, which can no longer be \
                 redriven; the last had the queue {group:?}"
            );
            self.cluster.broker.report_more_lost(Loss::counted("amqp/dead".to_owned(), 1, message));
        }
        Ok(self.subscriptions().table.put(key.to_owned(), None).await?.await.map(drop)?)
    }

    /// Deletes the subscriptions that should have ended with their last link. This never returns.
    pub(super) async fn delete_abandoned_subscriptions(&self) {
        self.cluster.until_exists(SUBSCRIPTIONS.name).await;
        let job = self.cluster.job("amqp-sweep", "abandoned subscriptions of AMQP and STOMP are not deleted");
        let job = job.woken_by(self.subscriptions().table.subscribe()).pausing(SWEEP_EVERY);
        job.run_with(BTreeMap::new, |unused, _| self.sweep(unused).boxed()).await;
    }

    /// `unused` has the rows that the last sweep has found unused, each with the time since when it is.
    async fn sweep(&self, unused: &mut BTreeMap<(String, Bytes), Instant>) -> Result<Next> {
        let rows = Vec::from_iter(
            rows_under(&self.subscriptions().table.rows(), PREFIXES.1)
                .map(|(rest, row)| ([PREFIXES.1, rest].concat(), row.clone())),
        );
        let earlier = std::mem::take(unused);
        let mut result = Ok(if rows.is_empty() { Next::Woken } else { Next::Now });
        for entry in rows {
            if self.router.may_be_held(&entry.0) {
                continue;
            }
            let since = earlier.get(&entry).copied().unwrap_or_else(Instant::now);
            if since.elapsed() >= SWEEP_EVERY
                && let Ok(Row { group, .. }) = serde_json::from_slice(&entry.1)
            {
                result = self.delete_if_unused(&entry.0, &group).await.and(result);
            }
            unused.insert(entry, since);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use tidemark_client::wire::health::HealthSource;
    use tidemark_server_gateway::{LocalBroker, fake::FakeBroker};
    use tokio::time::sleep;

    use super::*;
    use crate::links::model::services;

    #[tokio::test(start_paused = true)]
    async fn a_sweep_that_cannot_delete_a_group_is_a_problem() {
        let broker = FakeBroker::new();
        let services = services(&broker).await;
        let table = &services.subscriptions().table;
        table.create().await.unwrap();
        let row = r#"{"topic":"t","selector":"","no_local":false,"is_shared":true,"group":"g"}"#;
        table.put("v/abandoned".to_owned(), Some(row.into())).await.unwrap().await.unwrap();
        // The fake broker has no groups.
        tokio::select! {
            () = services.delete_abandoned_subscriptions() => {}
            () = sleep(5 * SWEEP_EVERY) => {}
            () = async { while broker.jobs().problems().is_empty() { sleep(SWEEP_EVERY / 60).await } } => return,
        }
        panic!("the check would pass");
    }
}
