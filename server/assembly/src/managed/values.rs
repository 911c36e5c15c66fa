//! Applies the settings of a topic, a queue or the brokers. A value that is no longer managed becomes what it was before.

use std::collections::BTreeMap;

use tidemark_client::{
    KafkaError,
    admin::{ConfigChange, ConfigOp, ConfigResource, NewTopic},
    wire::{
        edge::{BUDGETS, DOWN_TO_ALL_PREFIX, GOES_UP},
        own_topics::{is_protected, is_state},
        queue::DEAD_LETTER_TOPIC,
    },
};
use tidemark_operations::{deletion::Effect, only};
use tidemark_server::metadata::{ConfigOwner, check_topic_name};

use super::applier::Round;
use crate::{dead_letters, failure::Failure, mqtt_rules};

pub const PARTITIONS: &str = "partitions";
/// It is chosen when a topic is created.
const STORAGE: &str = "tidemark.storage";

type Values = BTreeMap<String, String>;

/// A core must not reach a site's keys, users or devices.
pub fn check_topic(name: &str) -> Result<(), String> {
    check_topic_name(name).map_err(|cause| cause.to_string())?;
    if is_protected(name) || is_state(name) { Err(format!("{name} is the name of an internal topic")) } else { Ok(()) }
}

impl Round<'_> {
    /// Returns whether the item was found in place.
    pub(super) async fn values(&mut self, item: &str) -> Result<bool, Failure> {
        let (image, mut wanted) = (self.site.broker.image(), self.settings.get(item).cloned().unwrap_or_default());
        let only_of = |allowed: &[&str]| wanted.keys().all(|key| allowed.contains(&key.as_str()));
        let (kind, name) = item.split_once('.').unwrap_or((item, ""));
        let (resource, current) = match kind {
            "topics" if self.settings.contains_key(item) && !self.has_topic(item, name, &wanted).await? => {
                return Ok(false);
            }
            "topics" => {
                wanted.remove(PARTITIONS);
                let Some(topic) = image.topic(name) else { return Ok(self.changed.former.remove(item).is_none()) };
                (Some(ConfigResource::Topic(name.to_owned())), Some(&topic.configs))
            }
            "queues" => (None, image.owner_configs().get(&ConfigOwner::Group(name.to_owned()))),
            "mqtt" if !self.site.has_mqtt && !wanted.is_empty() => {
                return Err(Failure::new("the site has no port for MQTT").next("start it with --mqtt"));
            }
            "mqtt" if only_of(&[mqtt_rules::MAP]) => (Some(ConfigResource::Broker(None)), image.broker_configs(-1)),
            "link" if only_of(&[GOES_UP, BUDGETS[0], BUDGETS[1]]) => {
                (Some(ConfigResource::Broker(None)), image.broker_configs(-1))
            }
            _ => return Err(Failure::new("this release does not know these settings").next("upgrade the site")),
        };
        let changes = self.differences(item, &current.cloned().unwrap_or_default(), &wanted);
        if let Some(topic) = wanted.get(DEAD_LETTER_TOPIC).filter(|topic| !topic.is_empty()) {
            check_topic(topic).map_err(Failure::new)?;
            if !changes.is_empty() {
                self.client.admin().alter_group_configs(name, &changes, true).await?;
            }
            dead_letters::prepare_dead_letters(&self.client.admin(), topic).await?;
        }
        let Some(first) = changes.first() else { return Ok(true) };
        self.begin_change(item, &format!("changed {}", first.name)).await?;
        match resource {
            Some(ConfigResource::Topic(_)) => self.change_topic(item, name, &changes).await?,
            Some(resource) => self.client.admin().alter_configs(&resource, &changes, false).await?,
            None => self.client.admin().alter_group_configs(name, &changes, false).await?,
        }
        Ok(false)
    }

    /// Changes the settings of a topic, and tells the core which records that deletes.
    async fn change_topic(&mut self, item: &str, name: &str, changes: &[ConfigChange]) -> Result<(), Failure> {
        let admin = self.client.admin();
        let effect = Effect::of_change(&admin, name, changes, self.client.environment().now_ms()).await;
        admin.alter_configs(&ConfigResource::Topic(name.to_owned()), changes, false).await?;
        let way_back = effect.way_back(&admin).await.map(|way_back| format!("at the site, {way_back}"));
        let sentences = effect.sentences.into_iter().chain(way_back);
        self.applied.notes.extend(sentences.map(|sentence| format!("[{item}] {sentence}")));
        Ok(())
    }

    /// Also notes the former values of new keys, and forgets those that are back in place.
    fn differences(&mut self, item: &str, current: &Values, wanted: &Values) -> Vec<ConfigChange> {
        let mut former = self.changed.former.remove(item).unwrap_or_default();
        former.retain(|key, before| wanted.contains_key(key) || key != STORAGE && current.get(key) != before.as_ref());
        wanted.keys().for_each(|key| _ = former.entry(key.clone()).or_insert_with(|| current.get(key).cloned()));
        let targets = former.iter().map(|(key, before)| (key, wanted.get(key).or(before.as_ref())));
        let differing = targets.filter(|(key, target)| current.get(*key) != *target);
        let changes = differing
            .map(|(key, target)| ConfigChange {
                name: key.clone(),
                op: target.cloned().map_or(ConfigOp::Delete, ConfigOp::Set),
            })
            .collect();
        self.changed.former.extend((!former.is_empty()).then(|| (item.to_owned(), former)));
        changes
    }

    /// Creates a topic or adds partitions, and then returns false. A topic is never deleted, because a producer may be
    /// about to write to it.
    async fn has_topic(&mut self, item: &str, name: &str, wanted: &Values) -> Result<bool, Failure> {
        check_topic(name).map_err(Failure::new)?;
        let (image, admin, mut configs) = (self.site.broker.image(), self.client.admin(), wanted.clone());
        let partitions =
            configs.remove(PARTITIONS).map(|count| count.parse::<i32>()).transpose().map_err(Failure::new)?;
        match (image.topic(name).map(|topic| topic.partitions.len() as i32), partitions) {
            (None, _) if name.starts_with(DOWN_TO_ALL_PREFIX) => return Ok(true),
            (None, _) => {
                self.changed.former.insert(item.to_owned(), configs.keys().map(|key| (key.clone(), None)).collect());
                self.begin_change(item, "deleted the topic").await?;
                let mut topic = NewTopic::new(name)
                    .partitions(partitions.unwrap_or(-1))
                    .replication_factor(image.brokers().count().clamp(1, 3) as i16);
                topic.configs = configs.into_iter().collect();
                match only(admin.create_topics(&[topic], false).await?) {
                    Err(error)
                        if error.kafka_error().is_none_or(|own| own.code != KafkaError::TOPIC_ALREADY_EXISTS) =>
                    {
                        return Err(error.into());
                    }
                    _ => {}
                }
            }
            (Some(count), Some(more)) if count < more => admin.create_partitions(name, more, false).await?,
            (Some(count), Some(fewer)) if count > fewer => {
                self.applied
                    .notes
                    .push(format!("[{item}] the topic keeps its {count} partitions, because none can be removed"));
                return Ok(true);
            }
            _ => return Ok(true),
        }
        Ok(false)
    }
}
