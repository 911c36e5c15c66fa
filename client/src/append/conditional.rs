//! Compare-and-append: writes a batch only if the partition ends at an expected offset.

use tidemark_record::BatchBuilder;

use crate::{
    Client, ClientError, KafkaError, ProducerRecord,
    cluster::{Creation, Purpose},
    connection::Connection,
    error::Subject,
    mirror_link::version_served,
    wire::append::ConditionalAppendRequest,
};

/// The outcome of [`Client::append_if_ends_at`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConditionalAppend {
    /// All records are committed.
    Appended {
        /// The offset after the last of them.
        next_offset: i64,
    },
    /// Nothing was written.
    EndsElsewhere {
        /// The end of the leader's log, including records that are not committed yet.
        log_end_offset: i64,
    },
}

impl Client {
    /// Appends records as one atomic batch if the partition ends at `expected_end`, and waits for the commit. The
    /// records' own `topic` and `partition` are ignored.
    ///
    /// # Errors
    /// [`ClientError::UnsupportedVersion`] if the leader is not a Tidemark broker. After a retryable error the batch
    /// may be in the log: only attempts that certainly wrote nothing are retried.
    pub async fn append_if_ends_at(
        &self,
        topic: &str,
        partition: i32,
        expected_end: i64,
        records: &[ProducerRecord],
    ) -> Result<ConditionalAppend, ClientError> {
        let (mut batch, now_ms) = (BatchBuilder::new(), self.environment().now_ms());
        for record in records {
            let headers = record.headers.iter().map(|header| (&*header.name, header.value.as_deref()));
            batch.append(
                record.timestamp_ms.unwrap_or(now_ms),
                record.key.as_deref(),
                record.value.as_deref(),
                headers,
            );
        }
        let records = batch.build().map_err(|error| ClientError::Invalid(error.to_string()))?;
        let request = ConditionalAppendRequest { topic: topic.to_owned(), partition, expected_end, records };
        let cluster = self.cluster();
        let mut backoff = cluster.backoff();
        loop {
            let error = match self.connect_to_leader(topic, partition).await {
                Ok((connection, version)) => {
                    let response = connection.call_at(version, &request).await;
                    let response = response.inspect_err(|_| cluster.invalidate(topic))?;
                    cluster.give_back(Purpose::Produce, connection);
                    if response.error_code == KafkaError::OFFSET_OUT_OF_RANGE {
                        return Ok(ConditionalAppend::EndsElsewhere { log_end_offset: response.end_offset });
                    }
                    match check(topic, partition, response.error_code, response.error_message) {
                        Ok(()) => return Ok(ConditionalAppend::Appended { next_offset: response.end_offset }),
                        Err(error) => error,
                    }
                }
                Err(error) => error,
            };
            cluster.invalidate(topic);
            let code = error.kafka_error().map(|error| error.code);
            if !error.retryable()
                || matches!(code, Some(KafkaError::REQUEST_TIMED_OUT | KafkaError::KAFKA_STORAGE_ERROR))
            {
                return Err(error);
            }
            backoff.pause(error).await?;
        }
    }

    async fn connect_to_leader(&self, topic: &str, partition: i32) -> Result<(Connection, i16), ClientError> {
        let (leader, _) = self.cluster().leader(topic, partition, Creation::Never).await?;
        let connection = self.cluster().lend(leader, Purpose::Produce).await?;
        let version = version_served::<ConditionalAppendRequest>(&connection).await?;
        Ok((connection, version))
    }
}

/// Converts the error fields of a response about one partition.
pub(super) fn check(topic: &str, partition: i32, code: i16, message: Option<String>) -> Result<(), ClientError> {
    match KafkaError::from_code(code) {
        Some(error) => {
            Err(ClientError::kafka(Subject::Partition(topic.to_owned(), partition), error.with_message(message)))
        }
        None => Ok(()),
    }
}
