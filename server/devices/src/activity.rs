//! When each device was last heard, and how much of its limits each tenant has used. Each broker counts for itself, and
//! shares its numbers through a compacted topic.
//!
//! ```text
//! d/TENANT/UID/DEVICE   [MILLISECONDS, GATEWAY]
//! u/TENANT/UID/BROKER   [CONNECTIONS, PERIOD, BYTES, PERIOD, CONNECTED MILLISECONDS]
//! ```

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::FutureExt;
use serde_json::Value;
use tidemark_client::wire::{broker::kind, own_topics::DEVICE_ACTIVITY};
use tidemark_jobs::{Audience, Next};
use tidemark_server_gateway::{StateTable, rows_under};
use tidemark_system::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use crate::{
    error::{Cause, Result},
    registry::{DEVICE, Registry, Tenant},
    schema::{parse, text, time_ms},
};

const TOPIC: &str = DEVICE_ACTIVITY.name;
const USAGE: &str = "u/";
const TICK: Duration = Duration::from_secs(1);
/// A device that keeps sending causes one row in this time.
const CONTACT_EVERY_MS: i64 = 60_000;
const USAGE_EVERY: Duration = Duration::from_secs(10);
const CLEAN_EVERY: Duration = Duration::from_secs(600);
const DAY_MS: i64 = 86_400_000;
/// The limits that have a period: the section, the member, and how many of the counted units make one of its own.
const ALLOWANCES: [(&str, &str, u64); 2] =
    [("data-volume", "max-bytes", 1), ("connection-duration", "max-minutes", 60_000)];
const VOLUME: usize = 0;
const DURATION: usize = 1;

pub(crate) struct Activity {
    registry: Arc<Registry>,
    pub table: StateTable,
    /// The contacts that are newer than their rows, each with its gateway and the time at which it is stored.
    contacts: Mutex<BTreeMap<String, (i64, String, Instant)>>,
    /// By the tenant's scope.
    usages: Mutex<BTreeMap<String, Usage>>,
    has_news: Notify,
}

struct Usage {
    tenant: Arc<Tenant>,
    connections: u64,
    /// The start of the period, and the amount in it, for each of [`ALLOWANCES`].
    used: [(i64, u64); 2],
    /// A leaky bucket that holds the messages of one second.
    messages: f64,
    counted_at: Instant,
}

/// Counts against a tenant's limits until it is dropped.
pub struct OpenConnection(Arc<Activity>, String);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        if let Some(usage) = self.0.usages.lock().get_mut(&self.1) {
            usage.advance(self.0.registry.cluster.now_ms());
            usage.connections -= 1;
        }
    }
}

/// Returns the start of the current period, and the amount that it allows.
fn allowance(tenant: &Tenant, kind: usize, now_ms: i64) -> Option<(i64, u64)> {
    let (section, member, unit) = ALLOWANCES[kind];
    let limit = &tenant.spec()["resource-limits"][section];
    let (amount, since_ms) = (limit[member].as_u64()?, time_ms(&limit["effective-since"]).filter(|ms| *ms <= now_ms)?);
    let start_ms = match limit["period"]["no-of-days"].as_i64().filter(|_| limit["period"]["mode"] == "days") {
        Some(days) => now_ms - (now_ms - since_ms).checked_rem(days.saturating_mul(DAY_MS))?,
        None => {
            let day = jiff::tz::Offset::UTC.to_datetime(jiff::Timestamp::from_millisecond(now_ms).ok()?).day();
            (now_ms / DAY_MS - i64::from(day - 1)) * DAY_MS
        }
    };
    Some((start_ms.max(since_ms), amount.saturating_mul(unit)))
}

fn used_in(row: &Value, kind: usize) -> (i64, u64) {
    (row[1 + 2 * kind].as_i64().unwrap_or(0), row[2 + 2 * kind].as_u64().unwrap_or(0))
}

impl Usage {
    fn advance(&mut self, now_ms: i64) {
        let elapsed_ms = self.counted_at.elapsed().as_millis() as u64;
        self.counted_at += Duration::from_millis(elapsed_ms);
        let rate = self.tenant.limit("ext", "max-messages-per-second");
        self.messages = rate.map_or(0.0, |rate| (self.messages - rate as f64 * elapsed_ms as f64 / 1000.0).max(0.0));
        self.used[DURATION].1 += self.connections * elapsed_ms;
        for (kind, used) in self.used.iter_mut().enumerate() {
            match allowance(&self.tenant, kind, now_ms) {
                Some((start_ms, _)) if start_ms == used.0 => {}
                other => *used = (other.map_or(0, |(start_ms, _)| start_ms), 0),
            }
        }
    }
}

fn connections_elsewhere(others: &Others) -> u64 {
    others.iter().filter_map(|(is_up, row)| row[0].as_u64().filter(|_| *is_up)).sum()
}

impl Activity {
    pub fn new(registry: Arc<Registry>) -> Arc<Self> {
        let size = registry
            .cluster
            .broker
            .metric("tidemark_devices_activity_bytes", "the size of the last contacts and the usages");
        let table = StateTable::start(registry.cluster.clone(), TOPIC, size, Box::new(|_, _, _| {}));
        Arc::new(Self {
            registry,
            table,
            contacts: Mutex::default(),
            usages: Mutex::default(),
            has_news: Notify::new(),
        })
    }

    fn stored_contact(&self, key: &str) -> Option<(i64, String)> {
        let row = parse(self.table.rows().get(key)?)?;
        Some((row[0].as_i64()?, text(&row[1]).to_owned()))
    }

    /// Returns the time of the last contact, and the gateway if it came through one.
    pub fn last_contact(&self, tenant: &Tenant, device: &str) -> Option<(i64, String)> {
        let key = tenant.key(DEVICE, device);
        self.stored_contact(&key).max(self.contacts.lock().get(&key).map(|(ms, gateway, _)| (*ms, gateway.clone())))
    }

    pub fn note_contact(&self, tenant: &Tenant, device: &str, gateway: &str) {
        let (key, now_ms) = (tenant.key(DEVICE, device), self.registry.cluster.now_ms());
        if let Some(known) = self.contacts.lock().get_mut(&key).filter(|known| known.1 == gateway) {
            known.0 = now_ms;
            return;
        }
        let wait_ms = self
            .stored_contact(&key)
            .filter(|stored| stored.1 == gateway)
            .map_or(0, |(ms, _)| ms + CONTACT_EVERY_MS - now_ms);
        self.contacts.lock().insert(
            key,
            (
                now_ms,
                gateway.to_owned(),
                Instant::now() + Duration::from_millis(wait_ms.clamp(0, CONTACT_EVERY_MS) as u64),
            ),
        );
        self.has_news.notify_one();
    }

    /// `change` gets this broker's usage, and the rows of the others with whether each is running.
    fn with_usage(&self, tenant: &Arc<Tenant>, change: &dyn Fn(&mut Usage, &Others) -> Result) -> Result {
        let (cluster, mut others, mut own) = (&self.registry.cluster, Vec::new(), Value::Null);
        if !tenant.spec()["resource-limits"].is_null() {
            for (broker, row) in rows_under(&self.table.rows(), &tenant.key(USAGE, "")) {
                match (broker.parse().unwrap_or(-1), parse(row).unwrap_or_default()) {
                    (broker, row) if broker == cluster.broker.id() => own = row,
                    (broker, row) => others.push((cluster.broker.is_up(broker), row)),
                }
            }
        }
        let mut usages = self.usages.lock();
        let usage = usages.entry(tenant.scope.clone()).or_insert_with(|| {
            self.has_news.notify_one();
            Usage {
                tenant: tenant.clone(),
                connections: 0,
                used: [VOLUME, DURATION].map(|kind| used_in(&own, kind)),
                messages: 0.0,
                counted_at: Instant::now(),
            }
        });
        usage.tenant = tenant.clone();
        usage.advance(cluster.now_ms());
        change(usage, &others)
    }

    fn check_allowance(&self, usage: &Usage, others: &Others, kind: usize, more: u64) -> Result {
        let Some((start_ms, allowed)) = allowance(&usage.tenant, kind, self.registry.cluster.now_ms()) else {
            return Ok(());
        };
        let all = others.iter().map(|(_, row)| used_in(row, kind)).chain([usage.used[kind]]);
        match all.filter(|used| used.0 == start_ms).fold(more, |sum, used| sum.saturating_add(used.1)) <= allowed {
            true => Ok(()),
            false => {
                Err(Cause::Limited
                    .because(format!("the tenant has used up its {} for this period", ALLOWANCES[kind].0)))
            }
        }
    }

    pub fn count_message(&self, tenant: &Arc<Tenant>, bytes: usize) -> Result {
        let bytes = (bytes as u64).next_multiple_of(tenant.spec()["minimum-message-size"].as_u64().unwrap_or(0).max(1));
        self.with_usage(tenant, &|usage, others| {
            let is_slow_enough =
                tenant.limit("ext", "max-messages-per-second").is_none_or(|rate| usage.messages + 1.0 <= rate as f64);
            Cause::Limited.unless(is_slow_enough, "the tenant has exceeded its max-messages-per-second")?;
            self.check_allowance(usage, others, VOLUME, bytes)?;
            usage.messages += 1.0;
            usage.used[VOLUME].1 += bytes;
            Ok(())
        })
    }

    /// Returns the MQTT connections of a tenant's devices on all brokers.
    pub fn connections(&self, tenant: &Arc<Tenant>) -> u64 {
        let count = std::cell::Cell::new(0);
        let _ = self.with_usage(tenant, &|usage, others| {
            count.set(usage.connections + connections_elsewhere(others));
            Ok(())
        });
        count.get()
    }

    pub fn open_connection(self: &Arc<Self>, tenant: &Arc<Tenant>, replaces: bool) -> Result<OpenConnection> {
        self.with_usage(tenant, &|usage, others| {
            let elsewhere = connections_elsewhere(others);
            let has_room = tenant
                .limit("resource-limits", "max-connections")
                .is_none_or(|max| usage.connections + elsewhere < max);
            Cause::Limited.unless(has_room || replaces, "the tenant has reached its max-connections")?;
            [VOLUME, DURATION].into_iter().try_for_each(|kind| self.check_allowance(usage, others, kind, 1))?;
            usage.connections += 1;
            Ok(())
        })?;
        Ok(OpenConnection(self.clone(), tenant.scope.clone()))
    }

    pub async fn keep_storing(self: Arc<Self>) {
        // The rows of this broker's last run may still count connections.
        for tenant in self.registry.tenants().iter().filter(|tenant| !tenant.spec()["resource-limits"].is_null()) {
            let _ = self.with_usage(tenant, &|_, _| Ok(()));
        }
        let job = self.registry.cluster.job("devices-activity", "the last contacts of devices cannot be stored");
        let job = job.woken_by(&self.has_news).telling(Audience::Check(kind::DEVICES));
        job.run_with(|| [Instant::now(); 2], |last, _| self.store_news(last).boxed()).await;
    }

    async fn store_news(&self, [usages_at, cleaned_at]: &mut [Instant; 2]) -> Result<Next> {
        if self.contacts.lock().is_empty() && self.usages.lock().is_empty() {
            return Ok(Next::Woken);
        }
        sleep(TICK).await;
        let [with_usages, cleans] = [(usages_at, USAGE_EVERY), (cleaned_at, CLEAN_EVERY)]
            .map(|(at, interval)| (at.elapsed() >= interval).then(|| *at = Instant::now()).is_some());
        self.store(Some(Instant::now()), with_usages, cleans).await.map(|()| Next::Now)
    }

    /// Stores the contacts that are due by a time, or all. `cleans` removes the rows of deleted devices and tenants.
    pub async fn store(&self, due: Option<Instant>, with_usages: bool, cleans: bool) -> Result {
        let (cluster, mut rows) = (&self.registry.cluster, Vec::new());
        for (key, (ms, gateway, _)) in
            self.contacts.lock().iter().filter(|(_, (.., at))| due.is_none_or(|due| *at <= due))
        {
            rows.push((key.clone(), Some(Bytes::from(format!(r#"[{ms},"{gateway}"]"#))), *ms));
        }
        if with_usages {
            self.usages.lock().retain(|scope, usage| {
                usage.advance(cluster.now_ms());
                let [(volume_ms, bytes), (duration_ms, connected_ms)] = usage.used;
                let key = format!("{USAGE}{scope}{}", cluster.broker.id());
                let row =
                    Bytes::from(format!("[{},{volume_ms},{bytes},{duration_ms},{connected_ms}]", usage.connections));
                let is_news =
                    !usage.tenant.spec()["resource-limits"].is_null() && self.table.rows().get(&key) != Some(&row);
                rows.extend(is_news.then_some((key, Some(row), 0)));
                is_news || usage.connections > 0 || usage.messages > 0.0
            });
        }
        if cleans {
            self.registry.read(|view| {
                let is_gone = |key: &&String| {
                    !view.has_scope(key.get(2..).unwrap_or_default())
                        || (key.starts_with(DEVICE) && view.raw(key).is_none())
                };
                rows.extend(self.table.rows().keys().filter(is_gone).map(|key| (key.clone(), None, 0)));
            });
        }
        for rows in rows.chunks(1000) {
            self.table.create().await?;
            let mut writes = Vec::new();
            for (key, row, ms) in rows {
                // Another broker may have heard the device since.
                if *ms == 0
                    || self
                        .stored_contact(key)
                        .is_none_or(|stored| stored.0 <= *ms || stored.0 > cluster.now_ms() + CONTACT_EVERY_MS)
                {
                    writes.push(self.table.put(key.clone(), row.clone()).await?);
                }
            }
            for write in writes {
                write.await?;
            }
            self.table.refresh().await?;
            let mut contacts = self.contacts.lock();
            for (key, _, ms) in rows {
                match contacts.get_mut(key) {
                    Some(newer) if newer.0 != *ms => {
                        newer.2 = Instant::now() + Duration::from_millis(CONTACT_EVERY_MS as u64)
                    }
                    _ => drop(contacts.remove(key)),
                }
            }
        }
        Ok(())
    }
}

type Others = [(bool, Value)];
