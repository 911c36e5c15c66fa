//! Publishes the records of mirrored topics as MQTT messages of this broker.
//!
//! Its positions are those of a consumer group. The link gives them to a new machine like any other group's, so that
//! an edge does not repeat its core's commands.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicI64, Ordering::Relaxed},
    time::Duration,
};

use futures_util::{FutureExt, TryFutureExt};
use tidemark_client::{Consumer, ConsumerConfig, ConsumerEvent, Damage, Fetched, Isolation, OffsetReset, Record};
use tidemark_jobs::{Job, Next, Turn};
use tidemark_server_gateway::digest;
use tokio::{sync::watch, time::sleep};

use super::Sites;
use crate::{
    identity::Identity,
    message::{self, Message},
    policy::Policy,
    publisher::{Publisher, Write},
    refusal::{Reason, Refusal, Result},
    retained::PROOF_HEADER,
    services::PATIENCE,
};

const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
const POLL_WAIT: Duration = Duration::from_secs(3600);
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// When the duty ends, the messages that are being published get this time.
const FINISH_WITHIN: Duration = Duration::from_secs(2);
/// The commit of the positions gets the rest of this time.
pub(super) const END_WITHIN: Duration = FINISH_WITHIN.saturating_add(PATIENCE);
/// The messages that are queued before their commits are awaited, and the fetches that they come from.
const ROUND_BYTES: usize = 1 << 20;
const ROUND_FETCHES: usize = 256;

/// A message, with a ticket if it must not be published twice.
pub(super) type Item = (Message, Option<i64>);

pub(super) struct Relay<'a> {
    sites: &'a Sites,
    pub identity: Identity,
    pub group: &'static str,
    is_in_core: bool,
    /// By how much the core's clock was ahead of this edge's, when it was last asked.
    core_ahead_ms: AtomicI64,
}

fn unavailable(error: impl std::fmt::Display) -> Refusal {
    Reason::Unavailable.with(error.to_string())
}

impl<'a> Relay<'a> {
    pub fn new(sites: &'a Sites, is_in_core: bool) -> Self {
        let group = if is_in_core { "tidemark-mqtt-sites" } else { "tidemark-mqtt-from-core" };
        let policy = Policy { is_from_sites: is_in_core, ..Policy::default() };
        Self {
            identity: Identity::of_broker(sites.broker.services.clone(), group, policy),
            sites,
            group,
            is_in_core,
            core_ahead_ms: 0.into(),
        }
    }

    fn origin(&self) -> &'static str {
        if self.is_in_core { "the edges" } else { "the core" }
    }

    fn report(&self, failure: Option<Refusal>) {
        let problem = failure.map(|refusal| format!("the MQTT messages from {} wait: {}", self.origin(), refusal.text));
        self.sites.report(self.group, problem);
    }

    fn report_damage(&self, fetched: &Fetched, damage: &Damage) {
        let services = &self.identity.services;
        let message = services.cluster.report_damage(&format!("MQTT messages from {}", self.origin()), fetched, damage);
        services.totals.dropped.add(1);
        services.warn(format_args!("{message}"));
    }

    /// Records that cannot be read are news to the operator each time.
    fn report_lost(&self, is_unread: bool, cause: &dyn std::fmt::Display) {
        let message = format!("subscribers here have missed MQTT messages from {}: {cause}", self.origin());
        let id = if self.is_in_core { "sites" } else { "from-core" };
        let services = &self.identity.services;
        if is_unread {
            services.report_loss(id, services.cluster.now_ms(), message);
        } else {
            services.report_lost(id, message);
        }
    }

    pub fn job(&self) -> Job<'_> {
        let name = if self.is_in_core { "mqtt-from-edges" } else { "mqtt-from-core" };
        let job = self.identity.services.job(name, format!("the MQTT messages from {} wait", self.origin()));
        job.finishing_within(END_WITHIN).finally(|| async { self.report(None) }.boxed())
    }

    pub async fn run<'j>(&'j self, job: Job<'j>, topics: watch::Receiver<BTreeSet<String>>) {
        job.run_with(move || topics.clone(), |topics, turn| self.consume(topics, turn).map_ok(|()| Next::Now).boxed())
            .await;
    }

    fn partitions(&self, topics: &BTreeSet<String>) -> Vec<(String, i32)> {
        let local = &self.identity.services.cluster.broker;
        let own = topics.iter().filter(|topic| self.is_in_core || local.comes_from_core(topic));
        own.flat_map(|topic| {
            (0..local.topic(topic).map_or(0, |view| view.partitions)).map(|index| (topic.clone(), index))
        })
        .collect()
    }

    /// Returns when the partitions change or the duty ends.
    async fn consume(&self, topics: &mut watch::Receiver<BTreeSet<String>>, turn: &mut Turn<'_>) -> Result {
        let cluster = &self.identity.services.cluster;
        let (mut metadata, partitions) = (cluster.broker.changes(), self.partitions(&topics.borrow_and_update()));
        let mut changed = Box::pin(async {
            while self.partitions(&topics.borrow_and_update()) == partitions {
                tokio::select! {
                    Ok(()) = metadata.changed() => {}
                    _ = topics.changed() => {}
                }
            }
        });
        let mut config = ConsumerConfig::new(self.group);
        (config.offset_reset, config.commit_interval) =
            (OffsetReset::Earliest, self.is_in_core.then_some(COMMIT_INTERVAL));
        (config.limits.isolation, config.limits.wait_max) = (Isolation::ReadCommitted, Duration::from_secs(20));
        let mut consumer = Consumer::assign(cluster.client.clone(), partitions.clone(), config);
        let mut is_first_round = true;
        loop {
            let event = tokio::select! {
                biased;
                () = turn.ended() => return Ok(consumer.close().await?),
                () = &mut changed => return Ok(consumer.close().await?),
                event = consumer.poll_event(POLL_WAIT) => event.map_err(unavailable)?,
                () = sleep(3 * FAILURE_PAUSE), if turn.is_failing() => None,
            };
            match event {
                Some(ConsumerEvent::Records(first)) => tokio::select! {
                    biased;
                    passed = self.pass_on(&mut consumer, first, std::mem::take(&mut is_first_round)) => passed?,
                    () = turn.ended().then(|()| sleep(FINISH_WITHIN)) => return Ok(()),
                },
                Some(ConsumerEvent::Missed(missed)) if !missed.precedes_first_record() => {
                    self.report_lost(true, &missed);
                    self.sites.incomplete.lock().extend(self.is_in_core.then_some(missed.topic));
                    self.sites.has_incomplete.notify_one();
                    cluster.broker.await_recorded_losses().await;
                }
                _ => {}
            }
            self.report(None);
            turn.note_progress();
        }
    }

    async fn pass_on(&self, consumer: &mut Consumer, first: Fetched, is_first_round: bool) -> Result {
        let mut all = Vec::new();
        if self.is_in_core {
            // The next poll returns the same error.
            all.extend(std::iter::from_fn(|| consumer.poll_buffered().ok()?).take(ROUND_FETCHES));
        } else {
            // The link may have moved the group past what a former machine has published.
            let admin = self.identity.services.cluster.client.admin();
            if admin
                .group_offset(self.group, &first.topic, first.partition)
                .await?
                .is_some_and(|own| own.offset > first.offset)
            {
                return consumer.rewind().await.map_err(unavailable);
            }
        }
        let mut items = Vec::new();
        let mut bytes = 0;
        let mut has_lost = false;
        for fetched in [first].iter().chain(&all) {
            for record in fetched.records_past_damage() {
                has_lost |= record.is_err();
                let record = record.map_err(|damage| self.report_damage(fetched, &damage));
                let item = record.ok().and_then(|record| self.item(fetched, &record));
                let size = item.as_ref().map_or(0, |(message, _)| message.size());
                if bytes + size > ROUND_BYTES {
                    self.publish(&std::mem::take(&mut items)).await;
                    bytes = 0;
                }
                bytes += size;
                items.extend(item);
            }
        }
        self.publish(&items).await;
        if has_lost {
            self.identity.services.cluster.broker.await_recorded_losses().await;
        }
        // Without any committed offset, a successor would begin at the start of the log, and notice no deletion.
        if self.is_in_core && !is_first_round { Ok(()) } else { Ok(consumer.commit().await?) }
    }

    fn item(&self, Fetched { topic, partition, .. }: &Fetched, record: &Record) -> Option<Item> {
        let mut message = Message::of_record(message::name_of(record)?, record);
        if self.is_in_core {
            message.content.retain &= record.headers.iter().any(|header| header.name == PROOF_HEADER);
            message.move_up(topic.split_once('.')?.0);
        }
        let ticket =
            || digest(&[format!("{topic} {partition} {} {}", record.offset, record.timestamp_ms).as_bytes()]) as i64;
        let ticket = (!self.is_in_core || message.content.qos == 2).then(ticket);
        Some((message, ticket))
    }

    /// Returns when each message is committed, or can never be. They may have about [`ROUND_BYTES`] together.
    pub async fn publish(&self, mut items: &[Item]) {
        let cluster = &self.identity.services.cluster;
        if !self.is_in_core
            && items.iter().any(|(message, _)| message.content.expiry_s.is_some())
            && let Some((core_ms, _)) = cluster.broker.ask_core().await
        {
            self.core_ahead_ms.store(core_ms.saturating_sub(cluster.now_ms()), Relaxed);
        }
        while !items.is_empty() {
            let mut writes = Vec::new();
            for item in items {
                // A message with a ticket takes another way, so it would overtake those that are queued.
                if item.1.is_some() && !writes.is_empty() || writes.last().is_some_and(Result::is_err) {
                    break;
                }
                writes.push(self.queue(item).await);
            }
            for write in writes {
                match async { if let Some(write) = write? { write.await } else { Ok(()) } }.await {
                    Err(refusal) if refusal.reason == Reason::Unavailable => {
                        self.report(Some(refusal));
                        sleep(FAILURE_PAUSE).await;
                        break;
                    }
                    // A rule with the topic `-` is how an operator leaves a part of the tree out.
                    Err(refusal) if self.is_in_core && refusal.reason == Reason::NotAuthorized => {
                        (self.identity.services.metrics.discarded)(1)
                    }
                    Err(refusal) => self.report_lost(
                        false,
                        &format_args!("one to {:.200} was refused: {refusal}", items[0].0.content.name),
                    ),
                    Ok(()) => {}
                }
                items = &items[1..];
            }
        }
    }

    async fn queue(&self, (message, ticket): &Item) -> Result<Option<Write>> {
        let (services, mut content) = (&self.identity.services, message.content.clone());
        // An edge's clock may be wrong, so a message ages only by the core's.
        if !self.is_in_core {
            content.expiry_s =
                message.seconds_left(|| services.cluster.now_ms().saturating_add(self.core_ahead_ms.load(Relaxed)));
            if content.expiry_s == Some(0) {
                (services.metrics.dropped)(1);
                return Ok(None);
            }
        }
        let publisher = Publisher { sender: &message.sender, ..self.sites.broker.publisher(&self.identity) };
        match ticket {
            Some(ticket) => publisher.write_once(content, *ticket).await.map(|()| None),
            None => publisher.queue(content, None).await.map(Some),
        }
    }
}
