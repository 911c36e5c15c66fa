//! Finds the earlier attempts of idempotent writes, and notes numbers that a producer has used without a record.

use tidemark_record::dedup::{Gaps, Verdict};
use uuid::Uuid;

use super::{
    conditional::check,
    idempotent::{IdempotentWriter, StampedRecord, timed_out},
};
use crate::{
    ClientError,
    cluster::Creation,
    mirror_link::version_served,
    wire::{
        append::RecordVerdict,
        retries::{CompareStampsRequest, EncodedStamp, SkipSequenceRequest},
    },
};

impl IdempotentWriter {
    /// Says for each of up to 10,000 records whether a partition has it ([`Verdict::Duplicate`]), has another one with
    /// its identity ([`Verdict::Mismatch`]), or has neither. It writes nothing. Numbered records must be those of one
    /// producer's epoch, in order. A Tidemark broker without CompareStamps finds only numbered records, and none after the first mismatch.
    ///
    /// # Errors
    /// The partition does not exist, or the timeout passes.
    pub async fn compare(
        &self,
        topic: &str,
        partition: i32,
        records: &[StampedRecord],
    ) -> Result<Vec<Option<Verdict>>, ClientError> {
        let request =
            &CompareStampsRequest { topic: topic.to_owned(), partition, stamps: records.iter().map(encode).collect() };
        self.retrying(topic, |_| async move {
            let (connection, Some(_)) = self.link(topic, partition, Creation::Never).await? else {
                return self.fallback.compare(topic, partition, records).await;
            };
            let verdicts: Vec<_> = match version_served::<CompareStampsRequest>(&connection).await {
                Err(ClientError::UnsupportedVersion { .. }) => {
                    self.compare_by_append(topic, partition, records).await?
                }
                version => {
                    let response = connection.call_at(version?, request).await?;
                    check(topic, partition, response.error_code, response.error_message)?;
                    response.verdicts.iter().map(RecordVerdict::verdict).collect()
                }
            };
            if verdicts.contains(&Some(Verdict::InProgress)) {
                return Err(timed_out(topic));
            }
            let stored = |verdict: &Verdict| matches!(verdict, Verdict::Duplicate(_) | Verdict::Mismatch);
            Ok((0..records.len()).map(|index| verdicts.get(index).copied().flatten().filter(stored)).collect())
        })
        .await
    }

    /// An append writes no record whose number the producer has already reached in the partition.
    async fn compare_by_append(
        &self,
        topic: &str,
        partition: i32,
        records: &[StampedRecord],
    ) -> Result<Vec<Option<Verdict>>, ClientError> {
        let Some(first) = records.first().filter(|first| first.stamp.sequence.is_some()) else { return Ok(Vec::new()) };
        let last = self.last_sequence(topic, partition, first.stamp.id).await?;
        let reached = records.partition_point(|stamped| {
            stamped
                .stamp
                .sequence
                .zip(last)
                .is_some_and(|(own, last)| own.epoch == last.epoch && own.number <= last.number)
        });
        if reached == 0 {
            return Ok(Vec::new());
        }
        Ok(self.append(topic, partition, &records[..reached], Gaps::Reject).await?.into_iter().map(Some).collect())
    }

    /// Raises the `resume_at` of [`Self::last_sequence`] to `next`, in a partition that has a record of this epoch. This
    /// lasts until the partition's leader changes or restarts. A Tidemark broker without SkipSequence ignores it.
    ///
    /// # Errors
    /// The partition does not exist, or the timeout passes.
    pub async fn skip(&self, topic: &str, partition: i32, id: u128, epoch: i64, next: i64) -> Result<(), ClientError> {
        let request =
            &SkipSequenceRequest { topic: topic.to_owned(), partition, producer: Uuid::from_u128(id), epoch, next };
        self.retrying(topic, |_| async move {
            let (connection, Some(_)) = self.link(topic, partition, Creation::Never).await? else {
                return self.fallback.skip(topic, partition, id, epoch, next).await;
            };
            let response = match version_served::<SkipSequenceRequest>(&connection).await {
                Err(ClientError::UnsupportedVersion { .. }) => return Ok(()),
                version => connection.call_at(version?, request).await?,
            };
            check(topic, partition, response.error_code, response.error_message)
        })
        .await
    }
}

fn encode(stamped: &StampedRecord) -> EncodedStamp {
    let mut text = Vec::new();
    stamped.stamp.encode(&mut text);
    EncodedStamp { text: String::from_utf8(text).unwrap_or_default() }
}
