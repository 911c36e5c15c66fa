//! Claims, describes and promotes topics that are exact copies of another cluster's topics. Only Tidemark supports
//! this. `mirror_link` sends their records.

use uuid::Uuid;

use super::{
    Admin, Outcomes,
    admin::{left_out, outcome},
};
use crate::{
    ClientError,
    connection::Connection,
    error::Subject,
    mirror_link::version_served,
    wire::{
        Call,
        mirror::{
            self, AlterMirror, AlterMirrorsRequest, DescribeMirrorsRequest, MIRRORING, MirrorConfig, MirroredOffset,
            Name, PROMOTING, REVERSING, ReportMirroredRequest, STOPPED, WAITING,
        },
    },
};

/// A topic of another cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorSource {
    /// The id of its cluster.
    pub cluster_id: String,
    /// The topic id, if its cluster has topic ids.
    pub topic_id: Option<Uuid>,
    /// The name.
    pub topic: String,
}

/// A mirror's request to write to a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorClaim {
    /// The name of the copy.
    pub topic: String,
    /// The source topic.
    pub source: MirrorSource,
    /// The source's partitions.
    pub partitions: i32,
    /// The settings with which a new copy is created.
    pub configs: Vec<(String, String)>,
    /// The copy's epoch as the caller last saw it, or 0 if it did not exist. The claim fails if the epoch has changed,
    /// so a request that was delayed in the network cannot fence a newer process.
    pub known_epoch: i32,
}

/// The state of a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MirrorState {
    /// A mirror process feeds it.
    Mirroring,
    /// Mirroring has stopped for this reason until an operator decides.
    Stopped(String),
    /// Mirroring has ended, but producers are still refused.
    Promoting,
    /// The topic is an ordinary topic.
    Writable,
    /// A failback is being prepared. Producers are refused.
    Reversing,
    /// The copy is ready for a mirror process to claim it.
    Waiting,
}

/// A copy, or a topic that was one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirroredTopic {
    /// The name.
    pub topic: String,
    /// The id.
    pub topic_id: Uuid,
    /// The number of partitions.
    pub partitions: i32,
    /// The source topic.
    pub source: MirrorSource,
    /// The epoch of the current mirror process. Lower epochs are fenced.
    pub epoch: i32,
    /// The state.
    pub state: MirrorState,
    /// For a new copy: the settings of the source that the cluster rejected.
    pub configs_left_out: Vec<String>,
}

impl Admin {
    /// Takes over copies from their previous mirror process, and creates those that do not exist.
    ///
    /// # Errors
    /// The request failed, with [`ClientError::UnsupportedVersion`] if the cluster does not support copies. Each topic
    /// also has its own result: an existing topic that is not a copy of this source is refused.
    pub async fn claim_mirrors(&self, claims: &[MirrorClaim]) -> Result<Outcomes<MirroredTopic>, ClientError> {
        self.claim_with(claims, None).await
    }

    /// Like [`Self::claim_mirrors`], for a mirror that follows the offset maps of copies which have had a break.
    ///
    /// # Errors
    /// As [`Self::claim_mirrors`].
    pub async fn claim_continued_mirrors(
        &self,
        claims: &[MirrorClaim],
    ) -> Result<Outcomes<MirroredTopic>, ClientError> {
        self.claim_with(claims, Some(crate::wire::continuation::TRANSLATES)).await
    }

    async fn claim_with(
        &self,
        claims: &[MirrorClaim],
        reason: Option<&str>,
    ) -> Result<Outcomes<MirroredTopic>, ClientError> {
        let config = |(name, value): &(String, String)| MirrorConfig { name: name.clone(), value: value.clone() };
        let claimed = claims.iter().map(|claim| AlterMirror {
            mirror_epoch: claim.known_epoch,
            reason: reason.map(str::to_owned),
            partitions: claim.partitions,
            configs: claim.configs.iter().map(config).collect(),
            ..with_source(&claim.topic, mirror::CLAIM, &claim.source)
        });
        self.alter_mirrors(claimed.collect()).await
    }

    /// Stops the mirroring of a topic and records the reason.
    ///
    /// # Errors
    /// The epoch was fenced, or the request failed.
    pub async fn stop_mirror(&self, topic: &str, epoch: i32, why: &str) -> Result<MirroredTopic, ClientError> {
        let reason = Some(why.to_owned());
        self.alter_mirror(AlterMirror { mirror_epoch: epoch, reason, ..to(topic, mirror::STOP) }).await
    }

    /// Fences the mirror of a copy permanently. Producers are refused until [`Self::end_promotion`].
    ///
    /// # Errors
    /// The topic is not a copy, or the request failed.
    pub async fn begin_promotion(&self, topic: &str) -> Result<MirroredTopic, ClientError> {
        self.alter_mirror(to(topic, mirror::PROMOTE)).await
    }

    /// Makes a copy writable. `epoch` comes from [`Self::begin_promotion`].
    ///
    /// # Errors
    /// Another promotion has begun, or the request failed.
    pub async fn end_promotion(&self, topic: &str, epoch: i32) -> Result<MirroredTopic, ClientError> {
        self.alter_mirror(AlterMirror { mirror_epoch: epoch, ..to(topic, mirror::PROMOTED) }).await
    }

    /// Describes the named copies, or all if `topics` is empty. Other topics are left out.
    ///
    /// # Errors
    /// The request failed, with [`ClientError::UnsupportedVersion`] if the cluster does not support copies.
    pub async fn describe_mirrors(&self, topics: &[&str]) -> Result<Vec<MirroredTopic>, ClientError> {
        let build = || DescribeMirrorsRequest { topics: topics.iter().map(|name| named(name)).collect() };
        let response = self.with_retries(|| async { call(&self.cluster().any().await?, &build()).await }).await?;
        Ok(response.topics.into_iter().map(read).collect())
    }

    /// Makes a writable topic a read-only copy of `source`. Mirrors leave it alone until [`Self::end_reversal`].
    ///
    /// # Errors
    /// The topic does not exist or is a copy already, or the request failed.
    pub async fn begin_reversal(&self, topic: &str, source: &MirrorSource) -> Result<MirroredTopic, ClientError> {
        self.alter_mirror(with_source(topic, mirror::REVERSE, source)).await
    }

    /// Allows a mirror process to claim a topic whose reversal is prepared.
    ///
    /// # Errors
    /// The topic's epoch has changed, or the request failed.
    pub async fn end_reversal(&self, topic: &str, epoch: i32) -> Result<MirroredTopic, ClientError> {
        self.alter_mirror(AlterMirror { mirror_epoch: epoch, ..to(topic, mirror::REVERSED) }).await
    }

    /// Deletes a copy with all its records and, in the same commit, creates an empty copy of `source` with the same
    /// name and settings.
    ///
    /// # Errors
    /// The copy's epoch has changed, it was promoted, or the request failed.
    pub async fn recreate_mirror(
        &self,
        copy: &MirroredTopic,
        source: &MirrorSource,
        partitions: i32,
    ) -> Result<MirroredTopic, ClientError> {
        let change = with_source(&copy.topic, mirror::RECREATE, source);
        self.alter_mirror(AlterMirror { mirror_epoch: copy.epoch, partitions, ..change }).await
    }

    /// Reports the first offset that is not mirrored yet, by topic id and partition. This releases the records before
    /// it from `tidemark.hold.until.mirrored`. Each change is a metadata commit, so report at intervals of seconds.
    ///
    /// # Errors
    /// [`ClientError::UnsupportedVersion`] if the cluster is not a Tidemark; otherwise the first request that failed.
    pub async fn report_mirrored(&self, topics: &[(Uuid, Vec<i64>)]) -> Result<(), ClientError> {
        for (topic_id, offsets) in topics {
            let partitions = offsets.iter().map(|&next_offset| MirroredOffset { next_offset }).collect();
            let request = ReportMirroredRequest { topic_id: *topic_id, partitions };
            let response =
                self.with_retries(|| async { call(&self.cluster().controller().await?, &request).await }).await?;
            outcome(response.error_code, None, ())
                .map_err(|error| ClientError::kafka(Subject::Named(format!("topic with id {topic_id}")), error))?;
        }
        Ok(())
    }

    async fn alter_mirror(&self, change: AlterMirror) -> Result<MirroredTopic, ClientError> {
        let topic = change.topic.clone();
        let changed = self.alter_mirrors(vec![change]).await?.pop();
        changed.map_or_else(|| Err(ClientError::kafka(Subject::Topic(topic), left_out())), |(_, changed)| changed)
    }

    async fn alter_mirrors(&self, topics: Vec<AlterMirror>) -> Result<Outcomes<MirroredTopic>, ClientError> {
        let request = AlterMirrorsRequest { topics, timeout_ms: self.timeout_ms() };
        let response = self.send_to_controller(&request).await?;
        let outcomes = response.topics.into_iter().map(|topic| {
            let message = topic.error_message.clone().map(Into::into);
            let (name, error_code) = (topic.topic.clone(), topic.error_code);
            let read = outcome(error_code, message, ()).map(|()| read(topic));
            (name.clone(), read.map_err(|error| ClientError::kafka(Subject::Topic(name), error)))
        });
        Ok(outcomes.collect())
    }
}

/// Sends a Tidemark request, after checking that the broker supports it.
pub(super) async fn call<C: Call>(connection: &Connection, request: &C) -> Result<C::Response, ClientError> {
    let version = version_served::<C>(connection).await?;
    connection.call_at(version, request).await
}

fn to(topic: &str, action: i8) -> AlterMirror {
    AlterMirror { topic: topic.to_owned(), action, mirror_epoch: -1, ..AlterMirror::default() }
}

fn with_source(topic: &str, action: i8, source: &MirrorSource) -> AlterMirror {
    AlterMirror {
        source_cluster_id: source.cluster_id.clone(),
        source_topic_id: source.topic_id.unwrap_or_default(),
        source_topic: source.topic.clone(),
        ..to(topic, action)
    }
}

fn named(name: &str) -> Name {
    Name { name: name.to_owned() }
}

fn read(topic: mirror::MirroredTopic) -> MirroredTopic {
    let state = match topic.state {
        MIRRORING => MirrorState::Mirroring,
        STOPPED => MirrorState::Stopped(topic.reason.unwrap_or_default()),
        PROMOTING => MirrorState::Promoting,
        REVERSING => MirrorState::Reversing,
        WAITING => MirrorState::Waiting,
        _ => MirrorState::Writable,
    };
    let source = MirrorSource {
        cluster_id: topic.source_cluster_id,
        topic_id: Some(topic.source_topic_id).filter(|id| !id.is_nil()),
        topic: topic.source_topic,
    };
    MirroredTopic {
        topic: topic.topic,
        topic_id: topic.topic_id,
        partitions: topic.partitions,
        source,
        epoch: topic.mirror_epoch,
        state,
        configs_left_out: topic.configs_left_out.into_iter().map(|left_out| left_out.name).collect(),
    }
}
