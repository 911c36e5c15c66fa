//! Appends on behalf of a caller. The records of all callers share batches.

use tidemark_client::{
    ClientError, ProduceError, ProducerRecord, StampedRecord, Traffic, admin::NewTopic, partition_by_key,
};
use tidemark_record::dedup::{Gaps, Sequence, Stamp, Verdict};
use tokio::time::sleep_until;

use crate::{Access, LocalCluster, PendingWrite, Permission, TopicView};

/// Why a caller gets no [`Permit`].
#[derive(Debug, thiserror::Error)]
pub enum AppendRefusal {
    /// The caller lacks Write.
    #[error("{principal} needs Write on the Kafka topic {topic}")]
    Denied {
        /// The caller.
        principal: String,
        /// The topic.
        topic: String,
    },
    /// The topic does not exist, and could not be created for this caller.
    #[error("{cause}")]
    NotCreated {
        /// The topic.
        topic: String,
        /// What the creation has ended with.
        cause: ClientError,
    },
}

/// The right to append one record to a topic.
#[derive(Debug)]
pub struct Permit {
    topic: String,
    /// The topic as it is now.
    pub view: TopicView,
}

/// A record that its caller may append.
#[derive(Debug)]
pub struct Admitted(ProducerRecord);

impl Access {
    /// Checks that the caller may write to a topic.
    ///
    /// # Errors
    /// [`AppendRefusal::Denied`].
    pub fn authorize_append(&self, topic: &str) -> Result<(), AppendRefusal> {
        match self.authorize(Permission::Write(topic)) {
            true => Ok(()),
            false => {
                Err(AppendRefusal::Denied { principal: self.actor.principal.to_string(), topic: topic.to_owned() })
            }
        }
    }

    /// Waits until [`Self::paused_until`], charges `bytes`, checks the permission, and creates a missing topic.
    ///
    /// # Errors
    /// See [`AppendRefusal`].
    pub async fn permit(&self, topic: String, bytes: usize) -> Result<Permit, AppendRefusal> {
        self.take_turn(bytes).await;
        self.permit_charged(topic).await
    }

    /// Like [`Self::permit`], after the caller's own [`Self::take_turn`].
    ///
    /// # Errors
    /// See [`AppendRefusal`].
    pub async fn permit_charged(&self, topic: String) -> Result<Permit, AppendRefusal> {
        self.authorize_append(&topic)?;
        self.find_or_create(topic, false).await
    }

    /// Returns a topic that the caller may use. A missing one is created with these partitions, if a producer of this caller
    /// could create it.
    ///
    /// # Errors
    /// [`AppendRefusal::NotCreated`].
    pub async fn find_or_create_with(&self, topic: &str, partitions: i32) -> Result<TopicView, AppendRefusal> {
        match self.cluster.broker.topic(topic) {
            Some(view) => Ok(view),
            None => self.create(NewTopic { partitions: Some(partitions), ..NewTopic::new(topic) }).await,
        }
    }

    /// Creates a missing topic, if a producer of this caller could.
    ///
    /// # Errors
    /// [`AppendRefusal::NotCreated`].
    #[doc(hidden)]
    pub async fn create(&self, new: NewTopic) -> Result<TopicView, AppendRefusal> {
        let topic = new.name.clone();
        self.cluster.create_by(Some(&self.actor), new).await.map_err(|cause| AppendRefusal::NotCreated { topic, cause })
    }

    /// Like [`Self::permit`], for one message that a permission of the protocol's own allows. With `creates`, a missing
    /// topic needs no permission either.
    ///
    /// # Errors
    /// [`AppendRefusal::NotCreated`].
    pub async fn permit_granted(&self, topic: String, bytes: usize, creates: bool) -> Result<Permit, AppendRefusal> {
        self.take_turn(bytes).await;
        self.find_or_create(topic, creates).await
    }

    /// Waits until [`Self::paused_until`], and charges `bytes`.
    pub async fn take_turn(&self, bytes: usize) {
        if let Some(end) = self.paused_until(Traffic::Produce) {
            sleep_until(end).await;
        }
        self.charge(Traffic::Produce, bytes);
    }

    async fn find_or_create(&self, topic: String, creates: bool) -> Result<Permit, AppendRefusal> {
        let view = match self.cluster.broker.topic(&topic) {
            Some(view) => Ok(view),
            None if self.confinement().is_some() => self.cluster.create(&topic, None, &[]).await,
            None => self.cluster.create_by((!creates).then_some(&self.actor), NewTopic::new(&topic)).await,
        };
        match view {
            Ok(view) => Ok(Permit { topic, view }),
            Err(cause) => Err(AppendRefusal::NotCreated { topic, cause }),
        }
    }
}

impl Permit {
    /// Returns the name of the topic.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// Directs a record to the permit's topic, and to the partition of its key unless it names one.
    pub fn admit(self, record: ProducerRecord) -> Admitted {
        let of_key = || record.key.as_ref().map(|key| partition_by_key(key, self.view.partitions));
        Admitted(ProducerRecord { partition: record.partition.or_else(of_key), topic: self.topic, ..record })
    }
}

impl Admitted {
    /// Returns the record, for a transaction's own producer.
    pub fn into_record(self) -> ProducerRecord {
        self.0
    }

    /// Returns a copy for one attempt.
    #[doc(hidden)]
    #[must_use]
    pub fn copy(&self) -> Self {
        Self(self.0.clone())
    }

    /// Adds a header of the broker's own.
    #[doc(hidden)]
    #[must_use]
    pub fn with_header(mut self, header: tidemark_client::Header) -> Self {
        self.0.headers.push(header);
        self
    }

    /// Returns the topic and the partition in which an append with a stamp looks for the record.
    pub fn place(&self) -> (&str, i32) {
        (&self.0.topic, self.0.partition.unwrap_or(0))
    }
}

impl LocalCluster {
    /// Queues a record. Records of one partition keep their order and are written once, also if its leader changes. The
    /// caller must drop its earlier writes as they resolve, or this may wait for them.
    ///
    /// # Errors
    /// Nothing was queued.
    pub async fn append(&self, record: Admitted) -> Result<PendingWrite, ProduceError> {
        self.enqueue(record.0).await
    }

    /// Commits a record unless its partition has one with the same `id`, which may have come through any broker.
    ///
    /// # Errors
    /// The result is unknown, and the call can be repeated.
    pub async fn append_once(&self, Admitted(record): Admitted, id: u128) -> Result<Verdict, ClientError> {
        let records =
            [StampedRecord { record, stamp: Stamp { id, fingerprint: 0, sent_ms: self.now_ms(), sequence: None } }];
        let record = &records[0].record;
        let mut verdicts = self.append_stamped(&record.topic, record.partition.unwrap_or(0), &records).await?;
        Ok(verdicts.pop().unwrap_or(Verdict::Aborted))
    }

    /// Commits records as one batch, unless their partition has seen the writer `id` with a higher epoch. They are
    /// numbered from `first` on, and no number may be used twice.
    ///
    /// # Errors
    /// The records have different places, the topic refuses the batch, or the result is unknown.
    pub async fn append_fenced(
        &self,
        records: &[&Admitted],
        id: u128,
        first: Sequence,
    ) -> Result<Vec<Verdict>, ClientError> {
        let place =
            records.first().map(|first| first.place()).filter(|place| records.iter().all(|one| one.place() == *place));
        let (topic, partition) = place.ok_or_else(|| ClientError::Invalid("a batch needs one partition".to_owned()))?;
        let sent_ms = self.now_ms();
        let stamped = |(number, record): (i64, &&Admitted)| StampedRecord {
            record: record.0.clone(),
            stamp: Stamp { id, fingerprint: 0, sent_ms, sequence: Some(Sequence { number, ..first }) },
        };
        let stamped: Vec<_> = (first.number..).zip(records).map(stamped).collect();
        self.fencing.append(topic, partition, &stamped, Gaps::Allow).await
    }
}
