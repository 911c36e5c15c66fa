//! Finds the copies that have MQTT messages, and fetches the retained messages that are no longer in them.
//!
//! Each edge has a row with `topics`, the copies that the relay reads, and `starts`, where its copies ended when the setting
//! was first turned on. The row without a name says that those ends are stored. An edge's `replaced` names its last new
//! machine that has got the retained messages.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::{FutureExt, StreamExt, future::select, stream::FuturesUnordered};
use serde_json::{Value, json};
use tidemark_client::{
    Admin,
    admin::OffsetSpec,
    wire::{
        edge::DOWN_PREFIX,
        mqtt::{DEFAULT_TOPIC, ManageMqttRequest, RETAINED, SITE},
        own_topics::is_state,
    },
};
use tidemark_jobs::Wake;
use tidemark_server_gateway::{LocalBroker, Reached, rows_under};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};
use uuid::Uuid;

use super::{Sites, answers::read_page, inheritance::hand_over, relay::Relay};
use crate::{
    message::down_topic,
    name,
    refusal::{Reason, Result},
    session::SITE_ROWS,
};

/// Changes that follow each other share a look.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// An edge is asked when its topics change, and after this time, because its rules may have changed.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(3600);
pub(super) const OFFLINE_PAUSE: Duration = Duration::from_secs(3);
const PROBLEM_PAUSE: Duration = Duration::from_secs(60);
const VISITS_MAX: usize = 32;

pub(super) struct Survey<'a> {
    pub sites: &'a Sites,
    pub relay: &'a Relay<'a>,
    pub topics: watch::Sender<BTreeSet<String>>,
    /// Whether the copies may be older than the setting.
    pub has_history: bool,
}

fn copies_in(row: &Value) -> BTreeSet<String> {
    serde_json::from_value(row["topics"].clone()).unwrap_or_default()
}

pub(super) fn topics_by_site(local: &dyn LocalBroker) -> BTreeMap<String, Vec<Uuid>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for (topic, view) in local.topics_under("").into_iter().filter(|(topic, _)| !is_state(topic)) {
        let parts = topic.strip_prefix(DOWN_PREFIX).unwrap_or(&topic).split_once('.');
        if let Some((site, _)) = parts.filter(|(site, _)| local.has_edge(site)) {
            all.entry(site.to_owned()).or_default().push(view.id);
        }
    }
    // A new machine is a reason to ask, too.
    for (site, ids) in &mut all {
        ids.extend(local.replaced_ms(site).map(|at_ms| Uuid::from_u64_pair(0, at_ms as u64)));
    }
    all
}

impl Survey<'_> {
    /// Never returns.
    pub async fn run(&self) {
        let local = &*self.relay.identity.services.cluster.broker;
        let (mut metadata, mut visits) = (local.changes(), FuturesUnordered::new());
        // Each site has the topics with which it was asked, and its next time unless it is being asked.
        let (mut asked, mut current) = (BTreeMap::<String, (Vec<Uuid>, Option<Instant>)>::new(), topics_by_site(local));
        let mut look_at = None;
        loop {
            let now = Instant::now();
            for (site, ids) in &current {
                let is_due = asked.get(site).is_none_or(|(then, at)| at.is_some_and(|at| then != ids || at <= now));
                if is_due && visits.len() < VISITS_MAX {
                    asked.insert(site.clone(), (ids.clone(), None));
                    visits.push(self.visit(site.clone()).boxed());
                }
            }
            let later = asked.values().filter_map(|(_, at)| *at).filter(|at| *at > now).min();
            let changed = async {
                select(metadata.wait(), (&self.sites.has_incomplete).wait()).await;
            };
            tokio::select! {
                Some((site, pause)) = visits.next() => asked.entry(site).or_default().1 = Some(Instant::now() + pause),
                () = sleep_until(later.unwrap_or(now + ASK_AGAIN_AFTER).max(now + LOOK_INTERVAL)) => {}
                () = changed, if look_at.is_none() => look_at = Some(Instant::now() + LOOK_INTERVAL),
                () = sleep_until(look_at.unwrap_or(now)), if look_at.is_some() => {
                    look_at = None;
                    current = topics_by_site(local);
                    asked.keys().filter(|site| !current.contains_key(*site)).for_each(|site| self.sites.report(site, None));
                }
            }
            for copy in self.sites.incomplete.lock().iter() {
                copy.split_once('.')
                    .and_then(|(site, _)| asked.get_mut(site))
                    .into_iter()
                    .for_each(|(ids, _)| ids.clear());
            }
        }
    }

    fn row(&self, site: &str) -> Option<Value> {
        serde_json::from_slice(self.sites.broker.sessions.table.rows().get(&[SITE_ROWS, site].concat())?)
            .ok()
            .filter(Value::is_object)
    }

    /// Stores a row, and lets the relay read its topics.
    async fn store(&self, site: &str, row: &Value) -> Result {
        let (table, prefix) = (&self.sites.broker.sessions.table, format!("{site}."));
        if self.row(site).as_ref() != Some(row) {
            table.put([SITE_ROWS, site].concat(), Some(row.to_string().into())).await?.await?;
            table.refresh().await?;
        }
        self.topics.send_if_modified(|all| {
            let former: BTreeSet<_> = all.extract_if(prefix..format!("{site}/"), |_| true).collect();
            let copies = copies_in(row);
            let has_changed = former != copies;
            all.extend(copies);
            has_changed
        });
        Ok(())
    }

    /// The messages that the core had before the setting are history, which subscribers must not take for news.
    pub async fn begin(&self) -> Result {
        let (cluster, table) = (&self.relay.identity.services.cluster, &self.sites.broker.sessions.table);
        table.create().await?;
        table.refresh().await?;
        if self.row("").is_none() {
            for site in topics_by_site(&*cluster.broker)
                .into_keys()
                .filter(|site| self.has_history && self.row(site).is_none())
                .collect::<Vec<_>>()
            {
                let (copies, mut row) = (cluster.broker.topics_under(&format!("{site}.")), json!({}));
                let asked: Vec<_> = copies
                    .iter()
                    .flat_map(|(copy, view)| {
                        (0..view.partitions).map(|index| (copy.as_str(), index, OffsetSpec::Latest))
                    })
                    .collect();
                for (copy, index, end) in cluster.client.admin().list_offsets(&asked).await {
                    row["starts"][copy][index.to_string()] = end?.offset.into();
                }
                self.store(&site, &row).await?;
            }
            self.store("", &json!({})).await?;
        }
        let rows = table.rows();
        let all = rows_under(&rows, SITE_ROWS)
            .flat_map(|(_, row)| copies_in(&serde_json::from_slice(row).unwrap_or_default()));
        self.topics.send_replace(all.collect());
        Ok(())
    }

    /// Returns the site, and the pause before its next visit.
    async fn visit(&self, site: String) -> (String, Duration) {
        let pause = match self.ask(&site).await {
            // The link reports an edge that is offline.
            Ok(None) => OFFLINE_PAUSE,
            Ok(Some(accepts)) => {
                let topic = down_topic(&site);
                let waits = !accepts && self.relay.identity.services.cluster.broker.topic(&topic).is_some();
                self.sites.report(&site, waits.then(|| format!(
                    "the MQTT messages for the edge {site} wait in {topic}, because it has no port for MQTT, an older release, or \
                     tidemark.mqtt.from.core=false; change that, or delete the topic"
                )));
                if waits { PROBLEM_PAUSE } else { ASK_AGAIN_AFTER }
            }
            Err(refusal) => {
                let is_again = self.sites.has_problem(&site);
                self.sites.report(
                    &site,
                    Some(format!("the MQTT topics of the edge {site} may be incomplete: {}", refusal.text)),
                );
                if is_again { PROBLEM_PAUSE } else { OFFLINE_PAUSE }
            }
        };
        (site, pause)
    }

    /// Returns whether the edge accepts messages, or `None` if it is offline.
    async fn ask(&self, site: &str) -> Result<Option<bool>> {
        let (cluster, mut row) = (&self.relay.identity.services.cluster, self.row(site).unwrap_or(json!({})));
        let mut copies = copies_in(&row);
        // The relay must not pass a snapshot that is on its way.
        copies.retain(|copy| !self.sites.incomplete.lock().remove(copy) && cluster.broker.topic(copy).is_some());
        self.sites.incomplete.lock().retain(|copy| copy.split('.').next() != Some(site));
        row["topics"] = json!(copies);
        self.store(site, &row).await?;
        let edge = match cluster.broker.reach_edge(cluster.client.clone(), site.to_owned()).await {
            Reached::Brokers(client) => Some(client.admin()),
            Reached::TooOld => None,
            Reached::Offline => return Ok(None),
        };
        let answer = match &edge {
            Some(edge) => match edge.manage_mqtt(None, &ManageMqttRequest::new(SITE, "", "")).await {
                Ok(body) => serde_json::from_slice(&body).ok(),
                Err(error) if error.lacks_mqtt() => None,
                Err(error) => return Err(error.into()),
            },
            None => None,
        };
        let (edge, answer): (_, Value) =
            (edge.filter(|_| answer.is_some()), answer.unwrap_or(json!({"topics": {DEFAULT_TOPIC: true}})));
        let replaced_ms = cluster.broker.replaced_ms(site).filter(|at_ms| row["replaced"] != *at_ms);
        if let Some((edge, at_ms)) = edge.as_ref().zip(replaced_ms).filter(|_| answer["inherits"] == true) {
            hand_over(&self.sites.broker, &self.relay.identity, edge, site).await?;
            row["replaced"] = at_ms.into();
            self.store(site, &row).await?;
        }
        for (topic, is_complete) in answer["topics"].as_object().cloned().unwrap_or_default() {
            let copy = cluster.broker.copy_from_edge(site, &topic);
            if !is_state(&copy) && cluster.broker.topic(&copy).is_some() && copies.insert(copy.clone()) {
                let starts = row["starts"].as_object_mut().and_then(|starts| starts.remove(&copy));
                let reads_all = self.position(&copy, starts).await? && is_complete == true;
                if let Some(edge) = edge.as_ref().filter(|_| !reads_all) {
                    self.copy_retained(edge, site, &topic).await?;
                }
                row["topics"] = json!(copies);
                self.store(site, &row).await?;
            }
        }
        Ok(Some(answer["accepts"] == true))
    }

    /// Gives the relay its first offsets in a copy, and returns whether it will read that from its beginning.
    async fn position(&self, copy: &str, starts: Option<Value>) -> Result<bool> {
        let admin = self.relay.identity.services.cluster.client.admin();
        let starts: BTreeMap<i32, i64> =
            starts.and_then(|starts| serde_json::from_value(starts).ok()).unwrap_or_default();
        if starts.is_empty() {
            return Ok(admin.group_offset(self.relay.group, copy, 0).await?.is_none());
        }
        let offsets: Vec<_> = starts.into_iter().map(|(index, offset)| (copy, index, offset)).collect();
        admin.set_group_offsets(self.relay.group, &offsets).await?.into_iter().try_for_each(|(.., outcome)| outcome)?;
        Ok(false)
    }

    async fn copy_retained(&self, edge: &Admin, site: &str, topic: &str) -> Result {
        let (retained, mut behind) = (&self.sites.broker.retained, String::new());
        retained.catch_up().await?;
        loop {
            let (page, mut items) =
                (edge.manage_mqtt(None, &ManageMqttRequest::new(RETAINED, topic, &behind)).await?, Vec::new());
            if page.is_empty() {
                return Ok(());
            }
            let before = behind.clone();
            for mut message in read_page(&page).filter(|message| name::is_name(&message.content.name)).take(2000) {
                behind.clone_from(&message.content.name);
                message.move_up(site);
                let known = retained.get(&self.relay.identity, &message.content.name);
                items.extend(
                    known
                        .is_none_or(|known| known.content.payload != message.content.payload)
                        .then_some((message, None)),
                );
            }
            Reason::Malformed.unless(behind > before, "its retained messages cannot be read")?;
            self.relay.publish(&items).await;
        }
    }
}
