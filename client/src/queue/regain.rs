//! Takes locks again after a change of leader. A worker with a thousand prefetched records would otherwise get all of
//! them twice.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::BoxFuture;
use tidemark_wire::{queue::ENTRIES_MAX, share::TopicPartitions};

use super::{Queue, Receipt, ReceiveOptions, queue::RETRY_BRIEFLY, receive::Received};
use crate::{ClientError, cluster::Creation};

impl Queue {
    /// Makes receipts valid again whose records are available. Each comes with its record's timestamp, because a log
    /// that has lost its end has other records at these offsets. Only a [committed](Self::committed) queue does anything.
    ///
    /// # Errors
    /// A leader has failed or refused.
    pub async fn regain(&self, held: &[(Receipt, i64)], lock: Duration) -> Result<(), ClientError> {
        let mut by_token = BTreeMap::<_, BTreeMap<_, _>>::new();
        for &(Receipt { topic_id, partition, offset, token }, timestamp_ms) in
            held.iter().filter(|_| self.needs_committed)
        {
            by_token.entry((topic_id, partition, token)).or_default().insert(offset, timestamp_ms);
        }
        let options = ReceiveOptions { records_max: ENTRIES_MAX, lock: Some(lock), ..Default::default() };
        for ((topic_id, partition, token), mut timestamps) in by_token {
            while let offsets @ [_, ..] = &Vec::from_iter(timestamps.keys().copied())[..] {
                let acquire = || async {
                    let (leader, _) = self.client.cluster().leader(&self.topic, partition, Creation::Never).await?;
                    self.acquire(
                        vec![(leader, TopicPartitions { topic_id, partitions: vec![partition] })],
                        &options,
                        offsets,
                        Some(token),
                    )
                    .await
                };
                let mut others = self.retry(RETRY_BRIEFLY, acquire).await?;
                if others.is_empty() {
                    break;
                }
                others.retain(|(receipt, got)| timestamps.remove(&receipt.offset) != Some(got.record.timestamp_ms));
                self.give_back(&Vec::from_iter(others.iter().map(|(receipt, _)| *receipt))).await;
            }
        }
        Ok(())
    }

    /// Removes the received records that are `held` already, and regains those. A worker may not know of a new leader,
    /// because the metadata has it only when there is an active controller.
    pub fn remove_repeated(
        &self,
        received: &mut Received,
        held: impl Iterator<Item = (Receipt, i64)>,
        lock: Duration,
    ) -> Option<BoxFuture<'_, ()>> {
        let offsets = || received.iter().filter(|_| self.needs_committed).map(|(new, _)| new.offset);
        let range = offsets().min()?..=offsets().max()?;
        let identity = |receipt: &Receipt, time: i64| (receipt.partition, receipt.offset, receipt.topic_id, time);
        let held: BTreeMap<_, _> =
            held.filter(|old| range.contains(&old.0.offset)).map(|old| (identity(&old.0, old.1), old)).collect();
        let mut repeated = (Vec::new(), Vec::new());
        received.retain(|(new, got)| {
            let old = held.get(&identity(new, got.record.timestamp_ms));
            repeated.extend(old.map(|old| (*new, *old)));
            old.is_none()
        });
        let (new, old) = Some(repeated).filter(|(new, _)| !new.is_empty())?;
        Some(Box::pin(async move {
            self.give_back(&new).await;
            // If this fails, the records are received again.
            let _ = self.regain(&old, lock).await;
        }))
    }
}
