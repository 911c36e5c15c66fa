//! Lists MQTT topics with their last values, from the newest records and the retained messages.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tidemark_client::Record;
use tidemark_server_gateway::Actor;
use tokio::task::coop::consume_budget;

use super::history::read_back;
use crate::{
    broker::Broker,
    identity::Identity,
    message, name,
    permission::Wish,
    refusal::{Reason, Result},
};

const NAMES_MAX: usize = 5000;
const NAME_BYTES_MAX: usize = 1024;
const SHOWN_BYTES: usize = 256;

#[derive(Default)]
struct Last {
    /// The record's partition in the order of reading, and its offset.
    place: (usize, i64),
    at_ms: i64,
    start: Vec<u8>,
    bytes: usize,
    is_retained: bool,
}

impl Last {
    fn new(payload: &[u8], at_ms: i64) -> Self {
        Self {
            at_ms,
            start: payload[..payload.len().min(SHOWN_BYTES)].to_vec(),
            bytes: payload.len(),
            ..Self::default()
        }
    }

    /// Returns `None` for a binary payload.
    fn text(&self) -> Option<&str> {
        let text = self.start.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let is_whole = self.start.len() - text.len() < if self.bytes > SHOWN_BYTES { 4 } else { 1 };
        (is_whole && !text.contains(|one: char| one.is_control() && !one.is_whitespace())).then_some(text)
    }
}

/// Returns the names whose retained messages the newest records have deleted. The table keeps no trace of that.
pub(super) async fn deleted(broker: &Broker) -> Result<BTreeSet<String>> {
    let (services, mut names) = (&broker.services, BTreeSet::new());
    let topics = services
        .rules()
        .targets("#")
        .into_iter()
        .flat_map(|target| services.topics(&target.topic))
        .collect::<BTreeMap<_, _>>();
    let partitions = Vec::from_iter(
        topics.iter().flat_map(|(topic, view)| (0..view.partitions).map(move |index| (&**topic, index))),
    );
    for partition in &partitions {
        let mut note = |record: &Record| {
            let message = message::name_of(record).map(|name| message::Message::of_record(name, record).content);
            names.extend(message.filter(|own| own.retain && own.payload.is_empty()).map(|own| own.name));
        };
        read_back(services, *partition, 0, partitions.len(), &mut note).await?;
    }
    Ok(names)
}

pub(super) async fn list(broker: &Broker, actor: &Actor, filter: &str) -> Result<Value> {
    Reason::InvalidFilter.unless(name::is_filter(filter), "the filter is empty or has a misplaced wildcard")?;
    name::check_filter_size(filter)?;
    Reason::InvalidFilter
        .unless(!name::is_of_system(filter), "the figures below $SYS are not stored; subscribe to them")?;
    let identity = Identity::new(broker.services.clone(), actor, String::new());
    identity.authorize_filter(filter, false)?;
    let readable_topic = |name: &str| {
        let target = identity.rules().target(name).ok()?;
        identity.may_read(Wish::Read(name), &target.topic, target.owner.as_deref()).then_some(target.topic)
    };
    let (mut all, mut is_complete) = (BTreeMap::<String, Last>::new(), true);
    let fits = |all: &BTreeMap<_, _>, name: &str| {
        all.contains_key(name) || (all.len() < NAMES_MAX && name.len() <= NAME_BYTES_MAX)
    };
    let topics = identity.rules().targets(filter).into_iter().flat_map(|target| broker.services.topics(&target.topic));
    let partitions: BTreeSet<_> =
        topics.flat_map(|(topic, view)| (0..view.partitions).map(move |index| (topic.clone(), index))).collect();
    let mut has_read_all = true;
    for (number, (topic, index)) in partitions.iter().enumerate() {
        let mut note = |record: &Record| {
            let Some(name) = message::name_of(record).filter(|name| name::matches(filter, name)) else { return };
            let is_newer = |known: &Last| {
                if known.place.0 == number { known.place.1 < record.offset } else { known.at_ms < record.timestamp_ms }
            };
            if all.get(name).is_none_or(is_newer) && readable_topic(name).as_ref() == Some(topic) {
                let last = Last {
                    place: (number, record.offset),
                    ..Last::new(record.value.as_deref().unwrap_or_default(), record.timestamp_ms)
                };
                if fits(&all, name) { _ = all.insert(name.to_owned(), last) } else { is_complete = false }
            }
        };
        has_read_all &= read_back(&broker.services, (topic, *index), 0, partitions.len(), &mut note).await? == 0;
    }
    broker.retained.catch_up().await?;
    let mut cursor = Some(String::new());
    while cursor.is_some() {
        if let Some(message) = broker.retained.step(&identity, filter, &mut cursor)
            && message.seconds_left(|| broker.services.cluster.now_ms()) != Some(0)
            && readable_topic(&message.content.name).is_some()
        {
            let last = Last::new(&message.content.payload, message.published_ms);
            if fits(&all, &message.content.name) {
                let newest = all.entry(message.content.name).or_insert(last);
                newest.is_retained =
                    newest.bytes == message.content.payload.len() && message.content.payload.starts_with(&newest.start);
            } else {
                is_complete = false
            }
        }
        consume_budget().await;
    }
    let row = |(name, last): (&String, &Last)| json!({"topic": name, "value": last.text(), "bytes": last.bytes, "at_ms": last.at_ms, "retained": last.is_retained});
    Ok(json!({"topics": all.iter().map(row).collect::<Value>(), "has_more": !is_complete, "has_older": !has_read_all}))
}
