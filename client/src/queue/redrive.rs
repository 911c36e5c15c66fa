//! Reads dead letters, and makes their originals available again. Other groups see no change, except through
//! `lost_originals`.

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_wire::queue::{
    ENTRIES_MAX, ID_HEADER, LetterOrigin, OFFSET_HEADER, QueueStatus, RedriveRecordsRequest, RedriveRecordsResponse,
};

use super::{
    Queue,
    queue::{RESPONSE_WAIT, RETRY_MAX},
};
use crate::{
    ClientError, Event, Order, ReadError, Record, TopicReader, TopicReaderConfig,
    cluster::{Creation, Purpose},
    wire::queue::TOPIC_HEADER,
};

/// What [`Queue::redrive`] has done.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedriveReport {
    /// The records that are available again.
    pub redriven: i64,
    /// The letters whose original has left the log. Later redrives skip them.
    pub gone: i64,
    /// The letters that a later redrive takes: the queue had no room for them, or they are not written yet.
    pub postponed: i64,
    /// The other dead records. They have no letter in this topic, or an earlier redrive has found them gone.
    pub without_letter: i64,
    /// Those of the redriven records that were appended to the topic, because their originals had left the log.
    pub appended: i64,
    /// Why a record that is gone or postponed was not appended.
    pub not_appended: Option<String>,
}

/// Returns the queue id, the number and the original offset of a dead letter. Its own headers follow the original's.
pub(super) fn origin(letter: &Record) -> Option<(i64, (i64, i64))> {
    let (queue_id, number) = header(letter, ID_HEADER)?.split_once(':')?;
    Some((queue_id.parse().ok()?, (number.parse().ok()?, header(letter, OFFSET_HEADER)?.parse().ok()?)))
}

fn header<'a>(letter: &'a Record, name: &str) -> Option<&'a str> {
    str::from_utf8(letter.headers.iter().rfind(|header| header.name == name)?.value.as_ref()?).ok()
}

impl Queue {
    /// Gives the originals of this queue's dead letters a new set of attempts. Each letter counts once, however often
    /// this is called. `progress` is called for each letter that is read.
    ///
    /// # Errors
    /// The letters cannot be read, or a leader has failed. Some records may have been redriven.
    pub fn redrive<'a>(
        &'a self,
        dead_letter_topic: &'a str,
        progress: &'a (dyn Fn() + Sync),
    ) -> BoxFuture<'a, Result<RedriveReport, ReadError>> {
        self.redrive_with(dead_letter_topic, false, progress).boxed()
    }

    /// Like [`Self::redrive`]. With `appends`, a record whose original has left the log is taken from its letter and
    /// appended to the topic, where all consumers see it. That needs Write and DescribeConfigs on the topic.
    ///
    /// # Errors
    /// As [`Self::redrive`].
    pub async fn redrive_with(
        &self,
        dead_letter_topic: &str,
        appends: bool,
        progress: &(dyn Fn() + Sync),
    ) -> Result<RedriveReport, ReadError> {
        let mut partitions = Vec::new();
        for (_, status) in self.describe().await? {
            partitions.extend(Some((status?, Vec::new())).filter(|(status, _)| status.counts.dead() > 0));
        }
        let mut report = RedriveReport::default();
        if partitions.is_empty() {
            return Ok(report);
        }
        let continuation =
            self.client.admin().describe_continuations(&[&self.topic]).await?.and_then(|mut all| all.pop());
        let mut reader = self.read_letters(dead_letter_topic).await?;
        while let Some(event) = reader.next().await? {
            progress();
            if let Event::Record(_, letter) = event
                && let Some((queue_id, (number, offset))) = origin(&letter)
                && let Some((status, letters)) = partitions.iter_mut().find(|(status, _)| status.queue_id == queue_id)
            {
                // A letter from before a promotion has the name and the offset of the source.
                let of_source = continuation.as_ref().filter(|_| header(&letter, TOPIC_HEADER) != Some(&self.topic));
                let places =
                    of_source.map(|own| own.map(status.partition).range_to_copy(&(offset..offset.saturating_add(1))));
                letters.push((number, places.map_or(offset, |places| places.first().map_or(-1, |place| place.start))));
            }
        }
        for (_, letters) in &mut partitions {
            letters.sort_unstable();
            letters.dedup();
        }
        if appends {
            self.append_lost(dead_letter_topic, &mut partitions, &mut report, progress).await?;
        }
        for (status, letters) in partitions {
            let (mut left, mut postponed) = (status.counts.dead(), 0);
            for letters in letters.chunks(ENTRIES_MAX) {
                // Later letters must not overtake postponed ones.
                if postponed > 0 {
                    postponed += letters.len() as i64;
                    continue;
                }
                let done = self.retry(RETRY_MAX, || self.redrive_once(&status, letters)).await?;
                report.redriven += i64::from(done.redriven);
                report.gone += i64::from(done.gone);
                (left, postponed) = (left - i64::from(done.redriven) - i64::from(done.gone), done.postponed.into());
            }
            postponed += status.unwritten_letters.min(left - postponed).max(0);
            report.postponed += postponed;
            report.without_letter += (left - postponed).max(0);
        }
        if report.without_letter > 0 {
            // Another redrive may have taken them meanwhile.
            let dead: Result<i64, _> =
                self.describe().await?.into_iter().map(|(_, status)| status.map(|status| status.counts.dead())).sum();
            report.without_letter = (dead? - report.gone - report.postponed).clamp(0, report.without_letter);
        }
        Ok(report)
    }

    pub(super) async fn read_letters(&self, topic: &str) -> Result<TopicReader, ReadError> {
        TopicReader::open(
            self.client.clone(),
            topic,
            TopicReaderConfig { order: Order::Arrival, ..TopicReaderConfig::default() },
        )
        .await
    }

    pub(super) fn redrive_request(&self, status: &QueueStatus, letters: &[(i64, i64)]) -> RedriveRecordsRequest {
        let QueueStatus { topic_id, partition, queue_id, .. } = *status;
        let letters = letters.iter().map(|&(number, offset)| LetterOrigin { number, offset }).collect();
        RedriveRecordsRequest { group_id: self.group.clone(), topic_id, partition, queue_id, letters }
    }

    async fn redrive_once(
        &self,
        status: &QueueStatus,
        letters: &[(i64, i64)],
    ) -> Result<RedriveRecordsResponse, ClientError> {
        let request = self.redrive_request(status, letters);
        let (leader, _) = self.client.cluster().leader(&self.topic, status.partition, Creation::Never).await?;
        let mut response = self.call(leader, Purpose::Coordinator, &request, RESPONSE_WAIT).await?;
        self.check(response.error_code, response.error_message.take()).map(|()| response)
    }
}
