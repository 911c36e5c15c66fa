//! Shows the waiting and the dead records of a queue, and redrives, deletes or moves them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tidemark_client::{
    Client, ClientError, Header, IdempotentWriter, Isolation, ProducerRecord, ReadError, Record, StampedRecord,
    admin::ConfigEntry,
    partition_by_key,
    queue::{Queue, QueueStatus, RedriveReport},
    wire::{
        queue::DEAD_LETTER_TOPIC,
        queue_admin::{
            DELETE_DEAD, DELETE_WAITING, EXPIRED, EXPIRED_HEADER, IN_PROGRESS, ManageQueueResponse, QUEUE_HEADER,
            QueueRange, REDRIVE, SHOW_DEAD, SHOW_WAITING, STATES, WAITING,
        },
    },
};
use tidemark_record::dedup::{Gaps, STAMP_HEADER, Stamp, Verdict};

use super::queue::topics;
use crate::error::{Result, only, refused};

const FETCH_BYTES: i32 = 256 << 10;
const WRITE_WITHIN: std::time::Duration = std::time::Duration::from_secs(30);

/// The partitions that one queue has read.
#[derive(Debug)]
pub struct QueueRecords {
    client: Client,
    group: String,
    partitions: Vec<(Queue, QueueStatus)>,
}

/// A record with its state in a queue.
#[derive(Debug)]
pub struct Shown {
    pub topic: String,
    pub partition: i32,
    pub record: Record,
    /// One of [`STATES`].
    pub state: &'static str,
    /// The attempts that have failed.
    pub attempts: i16,
    /// Whether the record is the dead letter's copy.
    pub is_letter: bool,
}

/// What a purge has done.
#[derive(Debug, Clone, Copy, Default)]
pub struct Purged {
    pub deleted: i64,
    /// The records that stay, because workers have them.
    pub in_progress: i64,
}

impl Shown {
    /// Adds the state to the JSON of the record.
    pub fn with_state(&self, mut object: Value) -> Value {
        object["state"] = self.state.into();
        object["attempts"] = self.attempts.into();
        object["is_letter"] = self.is_letter.into();
        object
    }

    fn of_letter(queue: &Queue, partition: i32, offset: i64, letter: Record) -> Self {
        let fact = |name: &str| {
            let header = letter.headers.iter().rfind(|header| header.name == name);
            header.and_then(|header| str::from_utf8(header.value.as_ref()?).ok()).unwrap_or_default()
        };
        let cause = ["rejected", "attempts"].iter().position(|word| fact("__dlq.errors.message").contains(word));
        Self {
            topic: queue.topic().to_owned(),
            partition,
            state: STATES[cause.unwrap_or(2)],
            attempts: fact("__dlq.errors.delivery.count").parse().unwrap_or(0),
            is_letter: true,
            record: Record { offset, ..letter },
        }
    }
}

impl Purged {
    pub fn to_json(self, group: &str) -> Value {
        json!({"group": group, "deleted": self.deleted, "in_progress": self.in_progress})
    }
}

/// Returns the topic for a queue's dead letters, from its settings.
pub fn letter_topic(settings: &[ConfigEntry]) -> Option<String> {
    let value = settings.iter().find(|one| one.name == DEAD_LETTER_TOPIC)?.value.as_deref()?;
    Some(value.trim().to_owned()).filter(|name| !name.is_empty())
}

impl QueueRecords {
    /// Takes the given topics, or all that the queue has read.
    ///
    /// # Errors
    /// The queue has not read such a topic, or a leader does not answer.
    pub async fn open(client: &Client, group: &str, chosen: &[String]) -> Result<Self> {
        let read = topics(&client.admin(), group).await?;
        if let Some(other) = chosen.iter().find(|topic| !read.contains(topic)) {
            let next = format!("`tidemark queue describe {group}` shows its topics");
            return Err(refused(format!("queue {group} has not read topic {other}"), &next));
        }
        let mut partitions = Vec::new();
        for topic in read.iter().filter(|topic| chosen.is_empty() || chosen.contains(topic)) {
            let queue = Queue::new(client.clone(), group, topic);
            for (_, status) in queue.describe().await? {
                partitions.push((queue.clone(), status?));
            }
        }
        Ok(Self { client: client.clone(), group: group.to_owned(), partitions })
    }

    /// Keeps only one partition of each topic.
    #[must_use]
    pub fn in_partition(mut self, partition: Option<i32>) -> Self {
        self.partitions.retain(|(_, status)| partition.is_none_or(|index| index == status.partition));
        self
    }

    /// Returns the number of the dead records, or else of the unfinished ones.
    pub fn count(&self, of_dead: bool) -> i64 {
        let count =
            |one: &QueueStatus| if of_dead { one.counts.dead() } else { one.waiting + one.delayed + one.in_progress };
        self.partitions.iter().map(|(_, status)| count(status)).sum()
    }

    /// Returns the first unfinished records of the partitions in turn.
    ///
    /// # Errors
    /// A leader has failed or refused.
    pub async fn waiting(&self, from: i64, count_max: usize) -> Result<Vec<Shown>> {
        let mut shown = Vec::new();
        for (queue, status) in &self.partitions {
            let ranges = queue.manage(status, SHOW_WAITING, &[from]).await?.ranges;
            shown.extend(self.read(queue, status.partition, &ranges, count_max - shown.len()).await?);
        }
        Ok(shown)
    }

    /// Returns the first dead records. Those with a letter in `letters` come last.
    ///
    /// # Errors
    /// A leader has failed or refused, or the letters cannot be read.
    pub async fn dead(&self, letters: Option<&str>, from: i64, count_max: usize) -> Result<Vec<Shown>> {
        let (mut shown, mut by_id) = (Vec::new(), BTreeMap::new());
        for (queue, status) in self.partitions.iter().filter(|(_, status)| status.counts.dead() > 0) {
            let listed = queue.manage(status, SHOW_DEAD, &[from]).await?;
            shown.extend(self.read(queue, status.partition, &listed.ranges, count_max - shown.len()).await?);
            by_id.insert(status.queue_id, (queue, status.partition, listed.redrive_number));
        }
        let Some((letters, (any, ..))) = letters.zip(by_id.values().next()) else { return Ok(shown) };
        let mut seen = BTreeSet::new();
        let mut visit = |(queue_id, number), offset, letter| {
            if let Some((queue, partition, first_number)) = by_id.get(&queue_id)
                && number >= *first_number
                && offset >= from
                && shown.len() < count_max
                && seen.insert((queue_id, number))
            {
                shown.push(Shown::of_letter(queue, *partition, offset, letter));
            }
            shown.len() < count_max
        };
        any.visit_letters(letters, &mut visit).await?;
        Ok(shown)
    }

    /// Reads the first records of ascending ranges. Markers, aborted records and those that have left the log are left out.
    async fn read(
        &self,
        queue: &Queue,
        partition: i32,
        mut ranges: &[QueueRange],
        count_max: usize,
    ) -> Result<Vec<Shown>> {
        let (mut shown, mut next, topic) = (Vec::new(), 0, queue.topic());
        while let Some(first) = ranges.first().filter(|_| shown.len() < count_max) {
            let offset = first.start.max(next);
            match self.client.fetch_existing(topic, partition, offset, FETCH_BYTES, Isolation::ReadCommitted).await {
                Err(ReadError::OffsetOutOfRange { earliest, .. }) if offset < earliest => next = earliest,
                Err(error) => return Err(error.into()),
                Ok(fetched) if fetched.next_offset <= offset => break,
                Ok(fetched) => {
                    next = fetched.next_offset;
                    for record in fetched.records() {
                        let record = record?;
                        let range = ranges.get(ranges.partition_point(|range| range.end <= record.offset));
                        let Some(range) = range.filter(|range| range.start <= record.offset) else { continue };
                        let state = STATES.get(range.state as usize).copied().unwrap_or("unknown");
                        let (topic, attempts) = (topic.to_owned(), range.attempts);
                        shown.push(Shown { topic, partition, record, state, attempts, is_letter: false });
                        if shown.len() == count_max {
                            break;
                        }
                    }
                }
            }
            ranges = &ranges[ranges.partition_point(|range| range.end <= next)..];
        }
        Ok(shown)
    }

    /// Returns what [`Self::purge`] would do now.
    pub fn plan_purge(&self, of_dead: bool) -> Purged {
        let in_progress = self.partitions.iter().filter(|_| !of_dead).map(|(_, status)| status.in_progress).sum();
        Purged { deleted: self.count(of_dead) - in_progress, in_progress }
    }

    /// Deletes all dead records from the queue, or else all that wait.
    ///
    /// # Errors
    /// A leader has failed or refused. Other partitions may have been purged.
    pub async fn purge(&self, of_dead: bool) -> Result<Purged> {
        let mut purged = Purged::default();
        for (queue, status) in &self.partitions {
            let done = queue.manage(status, if of_dead { DELETE_DEAD } else { DELETE_WAITING }, &[]).await?;
            purged.deleted += done.changed;
            purged.in_progress += done.in_progress;
        }
        Ok(purged)
    }

    /// Gives all dead records new attempts, and returns a report for each topic. `appends` is that of [`Queue::redrive_with`].
    ///
    /// # Errors
    /// A leader has failed or refused, or the letters cannot be read. Some records may have been redriven.
    pub async fn redrive(
        &self,
        letters: Option<&str>,
        appends: bool,
        progress: &(dyn Fn() + Sync),
    ) -> Result<Vec<(String, RedriveReport)>> {
        let mut reports = Vec::new();
        for partitions in self.partitions.chunk_by(|one, next| one.0.topic() == next.0.topic()) {
            let (mut redriven, mut postponed, mut dead) = (0, 0, 0);
            for (queue, status) in partitions.iter().filter(|(_, status)| status.counts.dead() > 0) {
                let done = match queue.manage(status, REDRIVE, &[]).await {
                    Err(ClientError::UnsupportedVersion { .. }) => ManageQueueResponse::default(),
                    done => done?,
                };
                redriven += done.changed;
                postponed += done.postponed + done.in_progress;
                dead += (status.counts.dead() - done.changed).max(0);
            }
            let (queue, mut report) = (&partitions[0].0, RedriveReport::default());
            match letters {
                Some(letters) => report = queue.redrive_with(letters, appends, progress).await?,
                None => report.without_letter = dead,
            }
            report.redriven += redriven;
            report.postponed += postponed;
            report.without_letter = (report.without_letter - postponed).max(0);
            reports.push((queue.topic().to_owned(), report));
        }
        Ok(reports)
    }

    /// Finds one record that waits or is on the list of dead ones, and that no worker has.
    async fn find(&self, offset: i64) -> Result<(&Queue, &QueueStatus, QueueRange)> {
        let (group, show) = (&self.group, format!("`tidemark queue peek {}` lists the records", self.group));
        let [(queue, status)] = &self.partitions[..] else {
            let cause = format!("{} partitions of queue {group} match, and an offset needs one", self.partitions.len());
            return Err(refused(cause, "name the record's topic and its partition"));
        };
        for action in [SHOW_WAITING, SHOW_DEAD] {
            let first = queue.manage(status, action, &[offset]).await?.ranges.into_iter().next();
            match first.filter(|range| range.start == offset) {
                Some(range) if range.state == IN_PROGRESS => return Err(self.is_busy(offset)),
                Some(range) => return Ok((queue, status, QueueRange { end: offset + 1, ..range })),
                None => {}
            }
        }
        let cause = format!("offset {offset} neither waits in queue {group}, nor is it dead without a letter");
        Err(refused(cause, &show))
    }

    fn is_busy(&self, offset: i64) -> crate::OperationError {
        refused(format!("a worker of queue {} has offset {offset}", self.group), "stop that worker, or try again later")
    }

    async fn change(&self, (queue, status, range): &(&Queue, &QueueStatus, QueueRange), action: i8) -> Result {
        match queue.manage(status, action, &[range.start]).await? {
            ManageQueueResponse { changed: 1.., .. } => Ok(()),
            ManageQueueResponse { postponed: 1.., .. } => Err(refused(
                format!("too many records of queue {} wait before offset {}", self.group, range.start),
                "try again when the workers have come nearer",
            )),
            _ => Err(self.is_busy(range.start)),
        }
    }

    fn deletion_of(range: &QueueRange) -> i8 {
        if range.state < WAITING { DELETE_DEAD } else { DELETE_WAITING }
    }

    /// Gives one dead record new attempts.
    ///
    /// # Errors
    /// The record is not dead, or its leader has failed or refused.
    pub async fn redrive_one(&self, offset: i64) -> Result {
        let found = self.find(offset).await?;
        if found.2.state >= WAITING {
            return Err(refused(format!("offset {offset} is not dead"), "it reaches a worker without a redrive"));
        }
        self.change(&found, REDRIVE).await
    }

    /// Deletes one waiting or dead record from the queue.
    ///
    /// # Errors
    /// There is no such record, a worker has it, or its leader has failed or refused.
    pub async fn delete_one(&self, offset: i64) -> Result {
        let found = self.find(offset).await?;
        self.change(&found, Self::deletion_of(&found.2)).await
    }

    /// Returns the topic of this name, or else the only topic of such a queue, with the number of its partitions.
    async fn find_target(&self, name: &str) -> Result<(String, i32)> {
        let admin = self.client.admin();
        let described = match only(admin.describe_topics(&[name]).await?) {
            Err(error) => match topics(&admin, name).await.as_deref() {
                Ok([topic]) => only(admin.describe_topics(&[topic]).await?)?,
                _ => return Err(error.into()),
            },
            Ok(described) => described,
        };
        Ok((described.name, described.partitions.len() as i32))
    }

    /// Appends one waiting or dead record to a topic, and then deletes it from the queue. Returns false if nothing was
    /// appended, because an earlier move has done that.
    ///
    /// # Errors
    /// As [`Self::delete_one`], or the topic does not take the record.
    pub async fn move_one(&self, offset: i64, target: &str) -> Result<bool> {
        let (queue, status, range) = &self.find(offset).await?;
        let (target, partitions) = self.find_target(target).await?;
        let target = target.as_str();
        let shown = self.read(queue, status.partition, std::slice::from_ref(range), 1).await?.pop();
        let missing =
            || refused(format!("the log has no record at offset {offset}"), "delete it from the queue instead");
        let Record { key, value, mut headers, .. } = shown.ok_or_else(missing)?.record;
        let meant_for =
            headers.iter().rfind(|header| header.name == QUEUE_HEADER).and_then(|header| header.value.as_ref());
        if let Some(other) = meant_for.filter(|other| **other != self.group) {
            let cause = format!("offset {offset} is meant for the queue {:?}", String::from_utf8_lossy(other));
            return Err(refused(cause, "move it out of that queue"));
        }
        headers.retain(|header| header.name != STAMP_HEADER && header.name != QUEUE_HEADER);
        if range.state == EXPIRED {
            headers.push(Header { name: EXPIRED_HEADER.into(), value: Some("true".into()) });
        }
        let partition = key.as_ref().map_or(0, |key| partition_by_key(key, partitions));
        let id = u128::from(status.queue_id as u64 | 1 << 63) << 64 | u128::from(offset as u64);
        let stamp = Stamp { id, fingerprint: 0, sent_ms: self.client.environment().now_ms(), sequence: None };
        let stamped =
            [StampedRecord { record: ProducerRecord { key, value, headers, ..ProducerRecord::new(target) }, stamp }];
        let writer = IdempotentWriter::new(self.client.clone(), WRITE_WITHIN);
        let is_new = match writer.append(target, partition, &stamped, Gaps::Allow).await?.pop() {
            Some(Verdict::Written(_)) => true,
            Some(Verdict::Duplicate(_)) => false,
            _ => return Err(refused(format!("another command is moving offset {offset}"), "try again later")),
        };
        let (cause, next) = match queue.manage(status, Self::deletion_of(range), &[offset]).await {
            Ok(ManageQueueResponse { changed: 1.., .. }) => return Ok(is_new),
            Ok(ManageQueueResponse { postponed: 1.., .. }) => {
                ("too many records wait before it".to_owned(), "run this again when the workers have come nearer")
            }
            Ok(_) => ("it no longer waits there".to_owned(), "a worker that has taken it meanwhile processes it too"),
            Err(error) => (error.to_string(), "run this again, which appends no second copy"),
        };
        Err(refused(
            format!("topic {target} has the record, but its deletion from the queue is not confirmed: {cause}"),
            next,
        ))
    }
}
