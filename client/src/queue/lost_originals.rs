//! Appends the records in dead letters to their topic again, if the originals have left the log.

use std::collections::BTreeSet;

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
    ClientError, Event, KafkaError, ProducerRecord, ReadError, Record,
    admin::ConfigResource,
    append::{IdempotentWriter, StampedRecord},
    cluster::{Creation, Purpose},
};
use tidemark_record::dedup::{Gaps, STAMP_HEADER, Stamp, Verdict};

/// A partition, and the number and the original offset of each of its letters.
type Letters = (QueueStatus, Vec<(i64, i64)>);

const REPAIRABLE: [i16; 2] = [KafkaError::MESSAGE_TOO_LARGE, KafkaError::TOPIC_AUTHORIZATION_FAILED];

impl Queue {
    /// Appends the lost originals among the sorted `letters` of each partition, and marks these letters for the redrive.
    pub(super) async fn append_lost(
        &self,
        letter_topic: &str,
        partitions: &mut [Letters],
        report: &mut RedriveReport,
        progress: &(dyn Fn() + Sync),
    ) -> Result<(), ReadError> {
        let mut lost = BTreeSet::new();
        for (status, letters) in &*partitions {
            for letters in letters.chunks(ENTRIES_MAX) {
                let numbers = self.retry(RETRY_MAX, || self.find_lost(status, letters)).await?;
                lost.extend(numbers.into_iter().map(|number| (status.queue_id, number)));
            }
        }
        if lost.is_empty() {
            return Ok(());
        }
        match self.append_all(letter_topic, (partitions, &mut lost), report, progress).await {
            Err(ReadError::Client(error)) => {
                report.not_appended = Some(error.to_string());
                // Letters are redriven in their order, so all from the first lost one on wait until the cause is removed.
                for (status, letters) in partitions {
                    let first = letters.iter().position(|(number, _)| lost.contains(&(status.queue_id, *number)));
                    report.postponed += letters.drain(first.unwrap_or(letters.len())..).len() as i64;
                }
                Ok(())
            }
            result => result,
        }
    }

    /// An error may pass or be repaired. The report gets the causes that cannot.
    async fn append_all(
        &self,
        letter_topic: &str,
        (partitions, lost): (&mut [Letters], &mut BTreeSet<(i64, i64)>),
        report: &mut RedriveReport,
        progress: &(dyn Fn() + Sync),
    ) -> Result<(), ReadError> {
        if self.is_compacted().await? {
            report.not_appended = Some("the topic is compacted, so the old value could replace a newer one".to_owned());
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
                Err(error)
                    if error.retryable()
                        || error.kafka_error().is_some_and(|error| REPAIRABLE.contains(&error.code)) =>
                {
                    return Err(error.clone().into());
                }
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

    async fn is_compacted(&self) -> Result<bool, ClientError> {
        let described =
            self.client.admin().describe_configs(&[ConfigResource::Topic(self.topic.to_string())]).await?.pop();
        let settings = described.map(|(_, settings)| settings).transpose()?.unwrap_or_default();
        Ok(settings
            .into_iter()
            .any(|one| one.name == "cleanup.policy" && one.value.is_some_and(|policy| policy.contains("compact"))))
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
