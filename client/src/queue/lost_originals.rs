//! Appends the records in dead letters to their topic again, if the originals have left the log.

use std::collections::BTreeSet;

use futures_util::FutureExt;
use tidemark_wire::{
    health::FindLostOriginalsRequest,
    queue::{APPENDED, ENTRIES_MAX, ID_HEADER, QueueStatus, TOPIC_HEADER},
};

use super::{
    Queue, RedriveReport,
    queue::{RESPONSE_WAIT, RETRY_MAX},
    redrive::origin,
};
use crate::{
    ClientError, Event, ProducerRecord, ReadError, Record,
    admin::ConfigResource,
    append::{IdempotentWriter, StampedRecord},
    cluster::{Creation, Purpose},
};
use tidemark_record::dedup::{Gaps, STAMP_HEADER, Stamp, Verdict};

impl Queue {
    /// Appends the lost originals among the sorted `letters` of each partition, and marks these letters for the redrive.
    pub(super) async fn append_lost(
        &self,
        letter_topic: &str,
        partitions: &mut [(QueueStatus, Vec<(i64, i64)>)],
        report: &mut RedriveReport,
        progress: &(dyn Fn() + Sync),
    ) -> Result<(), ReadError> {
        let mut lost = BTreeSet::new();
        for (status, letters) in &*partitions {
            for letters in letters.chunks(ENTRIES_MAX) {
                let numbers = self.retry(RETRY_MAX, &|| self.find_lost(status, letters).boxed()).await?;
                lost.extend(numbers.into_iter().map(|number| (status.queue_id, number)));
            }
        }
        if lost.is_empty() {
            return Ok(());
        }
        if let Err(cause) = self.check_appendable().await? {
            report.not_appended = Some(cause);
            return Ok(());
        }
        let (writer, mut reader) =
            (IdempotentWriter::new(self.client.clone(), RETRY_MAX), self.read_letters(letter_topic).await?);
        while !lost.is_empty()
            && let Some(event) = reader.next().await?
        {
            progress();
            let Event::Record(_, letter) = event else { continue };
            let Some((queue_id, (number, offset))) =
                origin(&letter).filter(|(id, (number, _))| lost.contains(&(*id, *number)))
            else {
                continue;
            };
            let Some((status, letters)) = partitions.iter_mut().find(|(status, _)| status.queue_id == queue_id) else {
                continue;
            };
            // With the same stamp, a redrive that was interrupted or runs at the same time appends nothing twice.
            let (id, sent_ms) =
                (u128::from(queue_id as u64) << 64 | u128::from(number as u64), self.client.environment().now_ms());
            let Some(record) = self.original(letter) else { continue };
            let stamped =
                [StampedRecord { record, stamp: Stamp { id, fingerprint: offset as u32, sent_ms, sequence: None } }];
            match writer.append(&self.topic, status.partition, &stamped, Gaps::Allow).await.as_deref() {
                Ok([Verdict::Written(_) | Verdict::Duplicate(_)]) => {
                    let first = letters.partition_point(|(other, _)| *other < number);
                    letters[first..]
                        .iter_mut()
                        .take_while(|(other, _)| *other == number)
                        .for_each(|letter| letter.1 = APPENDED);
                    lost.remove(&(queue_id, number));
                    report.appended += 1;
                }
                Ok(_) => {
                    return Err(
                        ClientError::Invalid("another redrive is running; try again after it".to_owned()).into()
                    );
                }
                Err(error) if error.retryable() => return Err(error.clone().into()),
                Err(error) => report.not_appended = Some(error.to_string()),
            }
        }
        if !lost.is_empty() {
            report.not_appended.get_or_insert_with(|| "its letter has neither a key nor a value".to_owned());
        }
        Ok(())
    }

    async fn find_lost(&self, status: &QueueStatus, letters: &[(i64, i64)]) -> Result<Vec<i64>, ClientError> {
        let request = FindLostOriginalsRequest { redrive: self.redrive_request(status, letters) };
        let (leader, _) = self.client.cluster().leader(&self.topic, status.partition, Creation::Never).await?;
        match self.call(leader, Purpose::Coordinator, &request, RESPONSE_WAIT).await {
            Ok(response) => self.check(response.error_code, response.error_message).map(|()| response.numbers),
            Err(ClientError::UnsupportedVersion { .. }) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// The inner error says why old records must not be appended to the topic.
    async fn check_appendable(&self) -> Result<Result<(), String>, ClientError> {
        let described = self.client.admin().describe_configs(&[ConfigResource::Topic(self.topic.to_string())]).await?;
        for (_, settings) in described {
            match settings {
                Err(error) if error.retryable() => return Err(error),
                Err(error) => return Ok(Err(error.to_string())),
                Ok(all)
                    if all.iter().any(|one| {
                        one.name == "cleanup.policy"
                            && one.value.as_deref().is_some_and(|policy| policy.contains("compact"))
                    }) =>
                {
                    return Ok(Err("the topic is compacted, so the old value could replace a newer one".to_owned()));
                }
                Ok(_) => {}
            }
        }
        Ok(Ok(()))
    }

    /// Returns the record that a letter has copied. It keeps the letter's id, by which other consumers can tell a repeat.
    fn original(&self, Record { key, value, mut headers, .. }: Record) -> Option<ProducerRecord> {
        let added = headers.split_off(headers.iter().rposition(|header| header.name == TOPIC_HEADER)?);
        headers.retain(|header| header.name != STAMP_HEADER && header.name != ID_HEADER);
        headers.extend(added.into_iter().find(|header| header.name == ID_HEADER));
        (key.is_some() || value.is_some()).then(|| ProducerRecord {
            key,
            value,
            headers,
            ..ProducerRecord::new(&*self.topic)
        })
    }
}
