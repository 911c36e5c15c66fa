//! Deletes the addresses that nobody uses, if they have asked for that or have never had a message.
//!
//! A topic first refuses records for a moment, so that no acknowledged message can arrive between the last look and the
//! deletion.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::FutureExt;
use tidemark_client::{
    admin::OffsetSpec,
    wire::queue_admin::{ADDRESS, ADDRESS_CLOSING, ADDRESS_KIND, ADDRESS_NAME, ADDRESS_UNUSED_MS, PolledTopic, TOPICS},
};
use tidemark_jobs::Next;
use tidemark_server_gateway::TopicView;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{Services, destinations::use_key};
use crate::fault::Result;

/// An address is unused for at least this long, because some clients attach anew for each message.
const SWEEP_EVERY: Duration = Duration::from_secs(5);
/// The leaders have learnt by then that they must refuse records.
const CLOSING_PAUSE: Duration = Duration::from_secs(1);
/// Clients wait for a closing topic, so one round must be short.
const DELETIONS_MAX: usize = 200;

/// What the sweeps have found, by topic id.
#[derive(Default)]
struct Seen {
    /// The sum of the end offsets of each unused topic, and since when it has had that.
    unused: BTreeMap<Uuid, (i64, Instant)>,
    /// The topics that stay, because they have had a message.
    filled: BTreeSet<Uuid>,
}

struct Candidate {
    topic: String,
    view: TopicView,
    unused_max: Duration,
    has_asked: bool,
    end: i64,
}

impl Services {
    /// This never returns.
    pub(super) async fn delete_unused_addresses(&self) {
        let job = self.cluster.job("amqp-unused", "unused addresses of AMQP and STOMP are not deleted");
        let job = job.woken_by(self.cluster.broker.changes()).pausing(SWEEP_EVERY);
        job.run_with(Seen::default, |seen, _| self.sweep_addresses(seen).boxed()).await;
    }

    /// Returns the queue that an address has by its name.
    fn own_queue(&self, topic: &str) -> String {
        let name = self.cluster.broker.topic_setting(topic, ADDRESS_NAME);
        name.filter(|name| self.cluster.broker.is_queue_of(name, topic)).unwrap_or_else(|| topic.to_owned())
    }

    fn candidate(&self, topic: String, view: TopicView, seen: &Seen) -> Option<Candidate> {
        let broker = &self.cluster.broker;
        let asked = broker.topic_setting(&topic, ADDRESS_UNUSED_MS).map(|ms| ms.trim().parse::<u64>().ok());
        let unused_max = match asked {
            Some(ms) => Duration::from_millis(ms?),
            None if seen.filled.contains(&view.id) || broker.has_chosen_settings(&topic) => return None,
            // The core would report that the source of its copy is gone.
            None if broker.goes_to_core(&topic) => return None,
            None => self.options.unused_max?,
        };
        let own = self.own_queue(&topic);
        let is_wanted = broker.is_read_only(&topic) || broker.queues_of(&topic).iter().any(|group| *group != own);
        (!is_wanted).then(|| Candidate { topic, view, unused_max, has_asked: asked.is_some(), end: 0 })
    }

    /// Returns the sum of a topic's end offsets.
    async fn end_of(&self, Candidate { topic, view, .. }: &Candidate) -> Result<i64> {
        let asked = Vec::from_iter((0..view.partitions).map(|index| (&**topic, index, OffsetSpec::Latest)));
        let listed = self.cluster.client.admin().list_offsets(&asked).await;
        listed.into_iter().map(|(.., end)| Ok(end?.offset.unwrap_or(0))).sum()
    }

    async fn sweep_addresses(&self, seen: &mut Seen) -> Result<Next> {
        let all = self.cluster.broker.topics_with(ADDRESS_KIND);
        let ids = BTreeSet::from_iter(all.iter().map(|(_, view)| view.id));
        seen.filled.retain(|id| ids.contains(id));
        let candidates = Vec::from_iter(all.into_iter().filter_map(|(topic, view)| self.candidate(topic, view, seen)));
        let next = if candidates.is_empty() { Next::Woken } else { Next::Now };
        let (earlier, mut due) = (std::mem::take(&mut seen.unused), Vec::new());
        for mut one in candidates.into_iter().filter(|one| !self.router.may_be_held(&use_key(&one.topic))) {
            // A partition without a leader is reported elsewhere.
            let Ok(end) = self.end_of(&one).await else { continue };
            one.end = end;
            if end > 0 && !one.has_asked {
                seen.filled.insert(one.view.id);
                continue;
            }
            let known = earlier.get(&one.view.id).filter(|(known, _)| *known == end);
            let since = known.map_or_else(Instant::now, |(_, since)| *since);
            seen.unused.insert(one.view.id, (end, since));
            // The leader acts first, and another broker only if the leader has no such port.
            let head_start = if one.view.is_led_here { Duration::ZERO } else { 4 * SWEEP_EVERY };
            if since.elapsed() >= one.unused_max.max(SWEEP_EVERY).saturating_add(head_start) {
                due.push(one);
            }
        }
        if !due.is_empty() {
            let mut needed = self.topics_with_members().await?;
            // The check reports dead messages, and somebody must be able to deal with them.
            let (survey, _) = self.cluster.client.admin().survey_queues(None).await?;
            needed.extend(survey.dead.into_iter().filter(|one| !one.is_expired).map(|one| one.topic));
            // Workers of HTTP and of the Rust client are no members.
            let is_recent = |polled: &PolledTopic| {
                let ago = Duration::from_millis(polled.ago_ms.unsigned_abs());
                due.iter().any(|one| one.topic == polled.topic && ago < one.unused_max.max(SWEEP_EVERY))
            };
            needed.extend(survey.polled.into_iter().filter(is_recent).map(|one| one.topic));
            due.retain(|one| !needed.contains(&one.topic) || seen.unused.remove(&one.view.id).is_none());
            due.truncate(DELETIONS_MAX);
            self.delete_addresses(&due).await?;
        }
        Ok(next)
    }

    /// Returns the topics that Kafka's clients read in a group.
    async fn topics_with_members(&self) -> Result<BTreeSet<String>> {
        let admin = self.cluster.client.admin();
        let groups = admin.list_groups().await?;
        let active = groups.iter().filter(|one| one.state.as_deref() != Some("Empty")).map(|one| &*one.group);
        let described = admin.describe_groups(&Vec::from_iter(active)).await;
        let members = described.into_iter().filter_map(|(_, group)| group.ok()).flat_map(|group| group.members);
        Ok(members.flat_map(|member| member.partitions).map(|(topic, _)| topic).collect())
    }

    async fn delete_addresses(&self, due: &[Candidate]) -> Result {
        let mut result = Ok(());
        for one in due {
            result = result.and(self.set_on_topic(&one.topic, ADDRESS_CLOSING, Some("true")).await);
        }
        sleep(CLOSING_PAUSE).await;
        for one in due {
            result = result.and(self.delete_closed(one).await);
        }
        result
    }

    async fn delete_closed(&self, one: &Candidate) -> Result {
        let (topic, broker) = (&one.topic, &self.cluster.broker);
        let is_same = self.end_of(one).await.is_ok_and(|end| end == one.end);
        let Some(view) = broker.topic(topic).filter(|view| view.id == one.view.id) else { return Ok(()) };
        let is_unused = !self.router.may_be_held(&use_key(topic))
            && self.candidate(topic.clone(), view, &Seen::default()).is_some();
        if !(is_same && is_unused && self.is_closing(topic)) {
            return self.set_on_topic(topic, ADDRESS_CLOSING, None).await;
        }
        // The queue goes first, because its settings must be gone when a waiting client creates the address again.
        for group in broker.queues_of(topic) {
            if broker.group_setting(&group, TOPICS).as_deref() == Some(topic)
                && broker.group_setting(&group, ADDRESS).is_some()
            {
                self.delete_queue(&group).await?;
            }
        }
        for (_, deleted) in self.cluster.client.admin().delete_topics(&[topic]).await? {
            deleted?;
        }
        tracing::info!(topic, messages = one.end, "an unused address of AMQP or STOMP was deleted");
        Ok(())
    }
}
