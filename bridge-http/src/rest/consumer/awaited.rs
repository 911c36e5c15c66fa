//! The manually assigned partitions of topics that do not exist yet. As in Kafka's consumer, they are read once they do.

use std::{collections::BTreeMap, time::Duration};

use tidemark_client::{Client, Consumer};

use super::command::TopicPartition;
use crate::rest::{
    error::{RestError, code},
    topics,
};

/// How often a poll looks for the topics.
pub(super) const AWAITED_INTERVAL: Duration = Duration::from_millis(500);

/// Each partition has the offset of the last seek in it, if there was one.
#[derive(Default)]
pub(super) struct Awaited(pub(super) BTreeMap<TopicPartition, Option<i64>>);

impl Awaited {
    /// Finds the missing ones among sorted partitions.
    ///
    /// # Errors
    /// A topic exists without the partition, or the caller may not use it.
    pub(super) async fn among(client: &Client, partitions: &[TopicPartition]) -> Result<Self, RestError> {
        let mut awaited = Self::default();
        for (name, described) in client.admin().describe_topics(&topic_names(partitions.iter())).await? {
            let mut own = partitions.iter().filter(|(topic, _)| *topic == name);
            match described.map_err(RestError::from) {
                Ok(topic) => own.try_for_each(|(_, partition)| topics::find_partition(&topic, *partition).map(drop))?,
                Err(error) if error.code == code::UNKNOWN_TOPIC => awaited.0.extend(own.map(|own| (own.clone(), None))),
                Err(error) => return Err(error),
            }
        }
        Ok(awaited)
    }

    /// Passes the partitions that exist by now to the consumer. The future can be dropped at any time.
    pub(super) async fn hand_over(&mut self, client: &Client, consumer: &mut Consumer) -> Result<(), RestError> {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut created = Vec::new();
        for (name, described) in client.admin().describe_topics(&topic_names(self.0.keys())).await? {
            match described.map_err(RestError::from) {
                Ok(topic) => {
                    let exists =
                        |(own, partition): &&TopicPartition| *own == name && topic.partition(*partition).is_some();
                    created.extend(self.0.keys().filter(exists).cloned());
                }
                Err(error) if error.code == code::UNKNOWN_TOPIC => {}
                Err(error) => return Err(error),
            }
        }
        if created.is_empty() {
            return Ok(());
        }
        consumer.assign_new(&created).await?;
        self.0.retain(|(topic, partition), offset| {
            offset.iter().for_each(|offset| consumer.seek(topic, *partition, *offset));
            !consumer.assignment().any(|assigned| assigned == (topic, *partition))
        });
        Ok(())
    }
}

/// Returns the topics of sorted partitions, each once.
pub(super) fn topic_names<'a>(partitions: impl Iterator<Item = &'a TopicPartition>) -> Vec<&'a str> {
    let mut names: Vec<_> = partitions.map(|(topic, _)| topic.as_str()).collect();
    names.dedup();
    names
}
