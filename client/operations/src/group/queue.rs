//! Sums up the records of a queue.

use serde_json::{Value, json};
use tidemark_client::{
    Admin, Client, ClientError,
    queue::{Queue, QueueCounts, QueueStatus, RedriveReport},
    wire::queue_admin::QueueReceiver,
};

use crate::error::{OperationError, Pending, refused};

/// The records of a queue by their state.
#[derive(Debug, Default)]
pub struct QueueState {
    partitions: Vec<(String, QueueStatus)>,
    now_ms: i64,
    /// What needs attention, in sentences.
    pub problems: Vec<String>,
    /// Whether a leader has not answered.
    pub is_incomplete: bool,
}

/// Returns the topics that a queue has read.
pub fn topics<'a>(admin: &'a Admin, group: &'a str) -> Pending<'a, Vec<String>> {
    Box::pin(async move {
        let mut topics: Vec<_> = admin.share_group_offsets(group).await?.into_iter().map(|start| start.topic).collect();
        topics.dedup();
        Ok(topics)
    })
}

/// Returns the object that `queue redrive --json` documents.
pub fn redriven(
    topic: &str,
    RedriveReport { redriven, gone, postponed, without_letter, appended, .. }: &RedriveReport,
) -> Value {
    json!({"topic": topic, "redriven": redriven, "gone": gone, "postponed": postponed, "without_letter": without_letter,
        "appended": appended})
}

/// Describes a receiver of AMQP or STOMP.
#[doc(hidden)]
pub fn receiver(QueueReceiver { topic, client_id, principal, host, selector, .. }: &QueueReceiver) -> Value {
    json!({"topic": topic, "client_id": client_id, "principal": principal, "host": host, "selector": selector})
}

/// Fails if receivers of AMQP or STOMP use a queue. They would create it again at once.
///
/// # Errors
/// There are such receivers, or the brokers cannot be listed.
#[doc(hidden)]
pub async fn check_has_no_receivers(admin: &Admin, groups: &[&str]) -> Result<(), OperationError> {
    let all = admin.survey_queues(groups.first().copied().filter(|_| groups.len() == 1)).await?.0.receivers;
    let Some(first) = all.iter().find(|one| groups.contains(&one.group_id.as_str())) else { return Ok(()) };
    let (group, count) = (&first.group_id, all.iter().filter(|one| one.group_id == first.group_id).count());
    Err(refused(
        format!("queue {group} has receivers of AMQP or STOMP: {count} in all, one of them at {}", first.host),
        &format!("stop them first; `tidemark queue purge {group}` deletes only its waiting records"),
    ))
}

impl QueueState {
    /// Asks the leaders of all partitions that the queue has read.
    pub fn query<'a>(client: &'a Client, group: &'a str) -> Pending<'a, Self> {
        Box::pin(async move {
            let mut state = Self::default();
            for topic in topics(&client.admin(), group).await? {
                for (partition, status) in Queue::new(client.clone(), group, &topic).describe().await? {
                    match status {
                        Ok(status) => {
                            let count = status.unwritten_letters;
                            let explained = |why| match count {
                                0 => format!("{topic}-{partition}: {why}"),
                                _ => format!("{count} dead letters of {topic}-{partition} are not written yet: {why}"),
                            };
                            state.problems.extend(status.problem.as_ref().map(explained));
                            state.partitions.push((topic.clone(), status));
                        }
                        Err(ClientError::UnsupportedVersion { .. }) => {
                            let next = format!("`tidemark group describe {group}` shows the offsets");
                            return Err(refused("this broker does not count the records of queues".to_owned(), &next));
                        }
                        Err(error) => {
                            state
                                .problems
                                .push(format!("partition {topic}-{partition} is missing from the counts: {error}"));
                            state.is_incomplete = true;
                        }
                    }
                }
            }
            Ok(Self { now_ms: client.environment().now_ms(), ..state })
        })
    }

    /// Adds the sums to an object.
    pub fn sums(&self, object: Value) -> Value {
        counts(object, &self.partitions, self.now_ms)
    }

    /// Returns the counts of each partition.
    pub fn rows(&self) -> Vec<Value> {
        let row = |one: &[(String, QueueStatus)]| {
            let (topic, QueueStatus { partition, start_offset, end_offset, .. }) = &one[0];
            let place =
                json!({"topic": topic, "partition": partition, "start_offset": start_offset, "end_offset": end_offset});
            counts(place, one, self.now_ms)
        };
        self.partitions.chunks(1).map(row).collect()
    }
}

fn counts(mut object: Value, partitions: &[(String, QueueStatus)], now_ms: i64) -> Value {
    let mut sum = |name: &str, of: &dyn Fn(&QueueStatus) -> i64| {
        object[name] = partitions.iter().map(|(_, status)| of(status)).sum::<i64>().into()
    };
    sum("waiting", &|status| status.waiting);
    sum("in_progress", &|status| status.in_progress);
    sum("delayed", &|status| status.delayed);
    sum("dead", &|status| status.counts.dead());
    for (place, name) in QueueCounts::NAMES.into_iter().enumerate() {
        sum(name, &|status| status.counts.values()[place]);
    }
    sum("unwritten_dead_letters", &|status| status.unwritten_letters);
    let oldest_ms = partitions.iter().map(|(_, status)| status.oldest_ms).filter(|ms| *ms >= 0).min();
    object["oldest_age_ms"] = oldest_ms.map(|ms| (now_ms - ms).max(0)).into();
    object
}
