//! Looks at the waiting records of a queue, and acquires only those that a selector wants. The others stay available
//! all the time, and keep their order and their attempts.

use std::{collections::BTreeMap, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use tidemark_wire::{
    queue_admin::{DeadKind, PeekDeadRequest},
    queue_links::{Attempt, PeekCursor, PeekRecordsRequest, PeekRecordsResponse},
    share::TopicPartitions,
};
use tokio::time::sleep;
use uuid::Uuid;

use super::{
    Queue, ReceiveOptions,
    queue::{RESPONSE_WAIT, RETRY_BRIEFLY, milliseconds},
    receive::{Received, WAIT_MAX},
};
use crate::{ClientError, Record, cluster::Purpose, reader::AcquiredRecords};

const RECORDS_MAX: usize = 2000;
const BYTES_MAX: usize = 1 << 20;
/// How long a selector waits when a limit of the queue keeps its record from it.
const LIMIT_PAUSE: Duration = Duration::from_millis(200);

/// A reader's place in the waiting records of a queue. It reads committed records, and needs level 2 of the cluster.
#[derive(Debug, Clone)]
pub struct Peek {
    queue: Queue,
    browses: bool,
    cursors: BTreeMap<(Uuid, i32), PeekCursor>,
    /// The partitions in which the last search could not acquire its record.
    limited: Vec<i32>,
}

/// Records of one partition, each with its next attempt.
struct Seen {
    leader: i32,
    id: (Uuid, i32),
    records: Vec<(Record, Attempt)>,
}

impl Peek {
    /// Begins at the first waiting record. A reader that `browses` sees each record once.
    pub fn new(queue: Queue, browses: bool) -> Self {
        Self { queue: queue.committed(), browses, cursors: BTreeMap::new(), limited: Vec::new() }
    }

    /// Returns the first leader's response that has something, and fails only if there is none.
    async fn ask(
        &self,
        records_max: usize,
        wait_max: Duration,
    ) -> Result<Option<(i32, Uuid, PeekRecordsResponse)>, ClientError> {
        let (queue, mut asked, mut result) = (&self.queue, FuturesUnordered::new(), Ok(None));
        for (leader, TopicPartitions { topic_id, partitions }) in queue.leaders().await? {
            let cursor = |partition| {
                self.cursors.get(&(topic_id, partition)).cloned().unwrap_or(PeekCursor {
                    partition,
                    epoch: 0,
                    offset: 0,
                })
            };
            let request = PeekRecordsRequest {
                group_id: queue.group.clone(),
                topic_id,
                browses: self.browses,
                max_wait_ms: milliseconds(wait_max),
                max_records: records_max as i32,
                cursors: partitions.into_iter().filter(|one| !self.limited.contains(one)).map(cursor).collect(),
            };
            asked.push(async move {
                let patience = RESPONSE_WAIT + wait_max;
                let mut response = match queue.dead {
                    Some(kind) => {
                        let request = PeekDeadRequest { peek: request, is_expired: kind == DeadKind::Expired };
                        queue.call(leader, Purpose::Fetch, &request, patience).await?.peeked
                    }
                    None => queue.call(leader, Purpose::Fetch, &request, patience).await?,
                };
                queue.check(response.found.error_code, response.found.error_message.take())?;
                Ok((response.cursor.partition >= 0).then_some((leader, topic_id, response)))
            });
        }
        while let Some(response) = asked.next().await {
            match response {
                Ok(Some(_)) => return response,
                Ok(None) => {}
                Err(_) => result = response,
            }
        }
        result
    }

    async fn advance(&mut self, records_max: usize) -> Result<Option<Seen>, ClientError> {
        let found = self.queue.retry(RETRY_BRIEFLY, || self.ask(records_max, Duration::ZERO)).await?;
        Ok(found.map(|(leader, topic_id, PeekRecordsResponse { found, mut cursor, .. })| {
            let (id, decoded) =
                ((topic_id, cursor.partition), AcquiredRecords::decode(&self.queue.topic, found, &mut { BYTES_MAX }));
            cursor.offset = decoded.unread.first().map_or(cursor.offset, |(first, _)| *first);
            self.cursors.insert(id, cursor);
            Seen {
                leader,
                id,
                records: decoded.records.into_iter().map(|(record, count)| (record, Attempt::decode(count))).collect(),
            }
        }))
    }

    /// Returns a partition and its next records, each with its next attempt. Returns `None` at the end.
    ///
    /// # Errors
    /// No leader has further records, and one has failed or refused.
    pub async fn next(&mut self) -> Result<Option<(i32, Vec<(Record, Attempt)>)>, ClientError> {
        Ok(self.advance(RECORDS_MAX).await?.map(|seen| (seen.id.1, seen.records)))
    }

    /// Waits up to 5 seconds for records that this reader has not seen. It can be cancelled.
    ///
    /// # Errors
    /// As [`Self::next`].
    pub async fn wait(&self) -> Result<(), ClientError> {
        if !self.limited.is_empty() {
            sleep(LIMIT_PAUSE).await;
            return Ok(());
        }
        self.queue.retry(RETRY_BRIEFLY, || self.ask(0, WAIT_MAX)).await.map(drop)
    }

    /// Acquires the first available records that are wanted. The selector gets the partition, the record and its attempt.
    ///
    /// # Errors
    /// As [`Self::next`].
    pub async fn receive(
        &mut self,
        options: &ReceiveOptions,
        is_wanted: &(dyn Fn(i32, Record, Attempt) -> bool + Sync),
    ) -> Result<Received, ClientError> {
        let (mut count, mut missed) = (options.records_max.clamp(1, RECORDS_MAX), BTreeMap::new());
        self.limited.clear();
        while let Some(Seen { leader, id: (topic_id, partition), records }) = self.advance(count).await? {
            count = RECORDS_MAX.min(4 * count);
            let wanted = records.into_iter().filter_map(|(record, attempt)| {
                let offset = record.offset;
                is_wanted(partition, record, attempt).then_some(offset)
            });
            let offsets: Vec<_> = wanted.take(RECORDS_MAX).collect();
            let Some(last) = offsets.last() else { continue };
            let leaders = vec![(leader, TopicPartitions { topic_id, partitions: vec![partition] })];
            let received = self.queue.acquire(leaders, options, &offsets, None).await;
            // The next look shows whether the others are still available.
            let taken = offsets
                .iter()
                .zip(received.iter().flatten())
                .take_while(|(offset, (receipt, _))| **offset == receipt.offset);
            let next = offsets.get(taken.count()).copied().unwrap_or(last + 1);
            self.cursors.entry((topic_id, partition)).and_modify(|cursor| cursor.offset = next);
            if !received.as_ref().is_ok_and(Vec::is_empty) {
                return received;
            } else if missed.insert(partition, next) == Some(next) {
                self.limited.push(partition);
            }
        }
        Ok(Vec::new())
    }
}
