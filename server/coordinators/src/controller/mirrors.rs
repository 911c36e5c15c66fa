//! Decides the state of topics that are copies of another cluster's topics. `partition::mirrored` appends the records.
//!
//! ```text
//! claim ──> Mirroring ──> Promoting ──> Promoted ──> Reversing ──> Waiting ──> Mirroring
//!               └──> Stopped ──> Promoting, or Waiting after it is recreated or `continuation` has declared a break
//! ```
//! A step that hands the topic to a new writer increases its epoch, which fences the previous writer.

use tidemark_wire::own_topics::is_reserved;
use uuid::Uuid;

use super::{
    configs::check_topic_configs,
    controller::Controller,
    error::ControllerError::{self, MirrorFenced, PolicyViolation, UnknownTopic},
    topics::NewTopic,
};
use crate::metadata::{Image, MetadataRecord, MirrorState, Topic, TopicMirror};

/// The requested change of one topic.
#[derive(Debug, Clone)]
pub struct MirrorChange {
    /// The topic's name in this cluster.
    pub topic: String,
    /// The state change.
    pub step: MirrorStep,
}

/// A state change of a mirrored topic.
#[derive(Debug, Clone)]
pub enum MirrorStep {
    /// Makes a mirror process the topic's writer, and creates the topic if necessary.
    Claim(MirrorClaim),
    /// Records that the current mirror process cannot continue.
    Stop {
        /// The epoch of that process.
        epoch: i32,
        /// The reason.
        why: String,
    },
    /// Begins to make the topic writable. No mirror process can append from now on.
    Promote,
    /// Lets producers write, after the open transactions of the source's producers have been ended.
    Promoted {
        /// The epoch that [`Self::Promote`] returned.
        epoch: i32,
    },
    /// Makes a writable topic a copy of the given source, for a failback.
    Reverse(MirrorClaim),
    /// Allows a mirror process to claim the reversed topic.
    Reversed {
        /// The epoch of the caller that prepared the reversal.
        epoch: i32,
    },
    /// Replaces a copy with an empty one that has the same settings and replication factor.
    Recreate(MirrorClaim),
}

/// The topic that a mirror process copies.
#[derive(Debug, Clone, Default)]
pub struct MirrorClaim {
    /// The id of the source cluster.
    pub source_cluster_id: String,
    /// The id of the source topic, or nil if that cluster has no topic ids.
    pub source_topic_id: Uuid,
    /// The name of the source topic.
    pub source_topic: String,
    /// The number of partitions.
    pub partitions: i32,
    /// The settings of a newly created copy. Those that this version does not accept are skipped.
    pub configs: Vec<(String, String)>,
    /// The epoch that an existing copy must have. `None` accepts any.
    pub known_epoch: Option<i32>,
    /// Whether the process can feed a copy whose offsets differ from those of its source.
    pub translates_offsets: bool,
}

impl MirrorClaim {
    fn to_mirror(&self, epoch: i32, state: MirrorState) -> TopicMirror {
        TopicMirror {
            source_cluster_id: self.source_cluster_id.clone(),
            source_topic_id: self.source_topic_id,
            source_topic: self.source_topic.clone(),
            epoch,
            state,
        }
    }
}

/// A mirrored topic after a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirroredTopic {
    /// The id of the topic.
    pub id: Uuid,
    /// The number of partitions.
    pub partitions: i32,
    /// The topic's source and mirror state.
    pub mirror: TopicMirror,
    /// Settings that were left out.
    pub configs_left_out: Vec<String>,
}

impl Controller {
    /// Changes the mirror state of topics. Each is validated separately, and the valid changes are committed together.
    pub async fn alter_mirrors(&self, changes: &[MirrorChange]) -> Vec<Result<MirroredTopic, ControllerError>> {
        let _guard = match self.lock_changes().await {
            Ok(guard) => guard,
            Err(error) => return changes.iter().map(|_| Err(error.clone())).collect(),
        };
        let mut image = Image::clone(&self.image.load());
        let (mut records, mut responses) = (Vec::new(), Vec::with_capacity(changes.len()));
        for change in changes {
            let judged = self.plan_mirror(&image, change);
            responses.push(judged.map(|(topic, planned)| {
                planned.iter().for_each(|record| image.apply(record));
                records.extend(planned);
                topic
            }));
        }
        if let Err(error) = self.commit(&records).await {
            responses
                .iter_mut()
                .filter(|response| response.is_ok())
                .for_each(|response| *response = Err(error.clone()));
        }
        responses
    }

    fn plan_mirror(
        &self,
        image: &Image,
        change: &MirrorChange,
    ) -> Result<(MirroredTopic, Vec<MetadataRecord>), ControllerError> {
        let MirrorChange { topic: name, step } = change;
        let known = image.topic(name);
        if let (None, MirrorStep::Claim(claim)) = (known, step) {
            return self.plan_copy(image, name, claim);
        }
        let topic = known.ok_or(UnknownTopic)?;
        if topic.undo.is_loading() {
            return Err(ControllerError::TimedOut(format!("topic {name} is being restored")));
        }
        let mirror = topic.mirror.as_ref().ok_or_else(|| {
            PolicyViolation(format!("topic {name} already exists and is not a mirrored copy; use another prefix"))
        });
        let changed = match step {
            MirrorStep::Claim(claim) => claimed(topic, mirror?, claim)?,
            MirrorStep::Stop { epoch, why } => {
                transition(name, mirror?, *epoch, &MirrorState::Mirroring, MirrorState::Stopped(why.clone()))?
            }
            MirrorStep::Promote => promoted(mirror?),
            MirrorStep::Promoted { epoch } => {
                transition(name, mirror?, *epoch, &MirrorState::Promoting, MirrorState::Promoted)?
            }
            MirrorStep::Reverse(source) => reversing(topic, source)?,
            MirrorStep::Reversed { epoch } => {
                transition(name, mirror?, *epoch, &MirrorState::Reversing, MirrorState::Waiting)?
            }
            MirrorStep::Recreate(source) => return self.plan_recreation(image, topic, mirror?, source),
        };
        let record = MetadataRecord::TopicMirror { topic_id: topic.id, mirror: changed.clone() };
        let records = if topic.mirror.as_ref() == Some(&changed) { Vec::new() } else { vec![record] };
        let partitions = topic.partitions.len() as i32;
        Ok((MirroredTopic { id: topic.id, partitions, mirror: changed, configs_left_out: Vec::new() }, records))
    }

    /// Plans the creation of a copy, which has the source's partitions and settings before its first record.
    fn plan_copy(
        &self,
        image: &Image,
        name: &str,
        claim: &MirrorClaim,
    ) -> Result<(MirroredTopic, Vec<MetadataRecord>), ControllerError> {
        let (mut configs, mut configs_left_out) = (Vec::new(), Vec::new());
        let all = claim.configs.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
        let refuses_payloads = self.check_payloads(image, &Default::default(), &all).is_err();
        for (key, value) in &claim.configs {
            configs.push((key.clone(), Some(value.clone())));
            if check_topic_configs(&configs).is_err()
                || refuses_payloads && tidemark_wire::payload::KEYS.contains(&key.as_str())
            {
                configs.pop();
                configs_left_out.push(key.clone());
            }
        }
        // At an edge, only the name of its source shows that a copy comes over the link.
        let replication_factor =
            self.default_replicas(image, name).max(self.default_replicas(image, &claim.source_topic));
        let (name, partitions) = (name.to_owned(), claim.partitions);
        let new = NewTopic { name, partitions, replication_factor, configs, ..NewTopic::default() };
        let (created, mut records) = self.plan_topic(image, &new)?;
        let mirror = claim.to_mirror(1, MirrorState::Mirroring);
        records.push(MetadataRecord::TopicMirror { topic_id: created.id, mirror: mirror.clone() });
        Ok((MirroredTopic { id: created.id, partitions: created.partitions, mirror, configs_left_out }, records))
    }

    /// Deletes and creates the copy in one commit, so that no producer can auto-create a topic in between.
    fn plan_recreation(
        &self,
        image: &Image,
        topic: &Topic,
        mirror: &TopicMirror,
        source: &MirrorClaim,
    ) -> Result<(MirroredTopic, Vec<MetadataRecord>), ControllerError> {
        check_epoch(&topic.name, mirror, source.known_epoch.unwrap_or(-1))?;
        let state = match mirror.state {
            MirrorState::Promoting | MirrorState::Promoted => {
                return Err(PolicyViolation(format!("topic {} was promoted and cannot be overwritten", topic.name)));
            }
            MirrorState::Reversing => MirrorState::Reversing,
            _ => MirrorState::Waiting,
        };
        let deletion = MetadataRecord::DeleteTopic { topic_id: topic.id };
        let mut image = image.clone();
        image.apply(&deletion);
        let new = NewTopic {
            name: topic.name.clone(),
            partitions: source.partitions,
            replication_factor: topic.partition(0).and_then(|first| first.replicas.len().try_into().ok()).unwrap_or(-1),
            configs: topic.configs.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect(),
            ..NewTopic::default()
        };
        let (created, mut records) = self.plan_topic(&image, &new)?;
        let mirror = source.to_mirror(mirror.epoch.saturating_add(1), state);
        records.insert(0, deletion);
        records.push(MetadataRecord::TopicMirror { topic_id: created.id, mirror: mirror.clone() });
        let (id, partitions) = (created.id, created.partitions);
        Ok((MirroredTopic { id, partitions, mirror, configs_left_out: Vec::new() }, records))
    }
}

/// Returns the state of an existing copy after a claim. A claim from another source is rejected: it may come from
/// another edge cluster with the same prefix, which must not fence the current writer.
fn claimed(topic: &Topic, mirror: &TopicMirror, claim: &MirrorClaim) -> Result<TopicMirror, ControllerError> {
    let TopicMirror { source_cluster_id, source_topic_id, source_topic, epoch, state } = mirror;
    if *source_cluster_id != claim.source_cluster_id || *source_topic != claim.source_topic {
        return Err(PolicyViolation(format!(
            "topic {} is the copy of topic {source_topic} of cluster {source_cluster_id}, not of topic {} of cluster {}: mirror to \
             another name, or run `tidemark mirror resume` if that source is gone",
            topic.name, claim.source_topic, claim.source_cluster_id
        )));
    }
    if !matches!(state, MirrorState::Mirroring | MirrorState::Waiting) {
        return Ok(mirror.clone());
    }
    check_epoch(&topic.name, mirror, claim.known_epoch.unwrap_or(*epoch))?;
    let epoch = epoch.saturating_add(1);
    if !topic.breaks.is_empty() && !claim.translates_offsets {
        let reason = "the copy has continued after a break, and its mirror is too old for that; upgrade it to Tidemark 0.2.0 or later";
        return Ok(TopicMirror { epoch, state: MirrorState::Stopped(reason.to_owned()), ..mirror.clone() });
    }
    // A copy that `mirror resume` created learns the id of its source topic from the first claim.
    if source_topic_id.is_nil() || *source_topic_id == claim.source_topic_id {
        return Ok(claim.to_mirror(epoch, MirrorState::Mirroring));
    }
    let reason = format!("topic {source_topic} was deleted at its source and created again");
    Ok(TopicMirror { epoch, state: MirrorState::Stopped(reason), ..mirror.clone() })
}

fn promoted(mirror: &TopicMirror) -> TopicMirror {
    match mirror.state {
        MirrorState::Promoted => mirror.clone(),
        // The new epoch also fences a command that has not finished an earlier promotion or reversal.
        _ => TopicMirror { epoch: mirror.epoch.saturating_add(1), state: MirrorState::Promoting, ..mirror.clone() },
    }
}

fn reversing(topic: &Topic, source: &MirrorClaim) -> Result<TopicMirror, ControllerError> {
    let (epoch, state) = topic.mirror.as_ref().map_or((0, None), |mirror| (mirror.epoch, Some(&mirror.state)));
    if is_reserved(&topic.name) || !matches!(state, None | Some(MirrorState::Promoted | MirrorState::Reversing)) {
        return Err(PolicyViolation(format!("topic {} is an internal topic or already a copy", topic.name)));
    }
    Ok(source.to_mirror(epoch.saturating_add(1), MirrorState::Reversing))
}

/// Changes the state on behalf of the writer that has `epoch`. Repeating the change is allowed.
fn transition(
    topic: &str,
    mirror: &TopicMirror,
    epoch: i32,
    from: &MirrorState,
    to: MirrorState,
) -> Result<TopicMirror, ControllerError> {
    check_epoch(topic, mirror, epoch)?;
    if mirror.state != *from && mirror.state != to {
        return Err(PolicyViolation(format!("topic {topic} is in state {:?}, expected {from:?}", mirror.state)));
    }
    Ok(TopicMirror { state: to, ..mirror.clone() })
}

pub(super) fn check_epoch(topic: &str, mirror: &TopicMirror, epoch: i32) -> Result<(), ControllerError> {
    if mirror.epoch == epoch {
        return Ok(());
    }
    let current = mirror.epoch;
    Err(MirrorFenced(format!("topic {topic} was taken over: its mirroring has epoch {current}, not {epoch}")))
}

#[cfg(test)]
mod tests {
    use super::{super::tests::controller, *};

    fn claim(cluster: &str, topic_id: u128) -> MirrorStep {
        let configs = vec![
            ("cleanup.policy".to_owned(), "compact".to_owned()),
            ("made.up".to_owned(), "1".to_owned()),
            ("segment.bytes".to_owned(), "none".to_owned()),
        ];
        MirrorStep::Claim(MirrorClaim {
            translates_offsets: false,
            source_cluster_id: cluster.to_owned(),
            source_topic_id: Uuid::from_u128(topic_id),
            source_topic: "sensors".to_owned(),
            partitions: 5,
            configs,
            known_epoch: None,
        })
    }

    async fn change(controller: &Controller, step: MirrorStep) -> Result<MirroredTopic, ControllerError> {
        controller.alter_mirrors(&[MirrorChange { topic: "plant.sensors".to_owned(), step }]).await.remove(0)
    }

    #[tokio::test]
    async fn a_delayed_claim_does_not_fence_a_newer_process() {
        let (controller, _) = controller().await;
        let MirrorStep::Claim(source) = claim("edge", 1) else { unreachable!() };
        let after = |epoch| MirrorStep::Claim(MirrorClaim { known_epoch: Some(epoch), ..source.clone() });
        for epoch in 0..2 {
            assert_eq!(change(&controller, after(epoch)).await.unwrap().mirror.epoch, epoch + 1);
            assert!(matches!(change(&controller, after(epoch)).await, Err(MirrorFenced(_))));
        }
    }

    #[tokio::test]
    async fn a_copy_is_created_with_the_partitions_and_settings_of_its_source() {
        let (controller, _) = controller().await;
        let created = change(&controller, claim("edge", 1)).await.unwrap();
        assert_eq!((created.partitions, created.mirror.epoch, created.mirror.state), (5, 1, MirrorState::Mirroring));
        assert_eq!(created.configs_left_out, ["made.up", "segment.bytes"]);
        let image = controller.image();
        let topic = image.topic("plant.sensors").unwrap();
        assert_eq!((topic.id, topic.configs["cleanup.policy"].as_str()), (created.id, "compact"));
        assert!(topic.mirror.as_ref().unwrap().is_read_only());
    }

    #[tokio::test]
    async fn a_newer_process_fences_older_ones_and_another_source_is_refused() {
        let (controller, _) = controller().await;
        change(&controller, claim("edge", 1)).await.unwrap();
        assert_eq!(change(&controller, claim("edge", 1)).await.unwrap().mirror.epoch, 2);
        let refused = change(&controller, claim("other", 1)).await.unwrap_err();
        assert!(refused.to_string().contains("of cluster edge, not of topic sensors of cluster other"), "{refused}");
        let stop = |epoch| MirrorStep::Stop { epoch, why: "its end was lost".to_owned() };
        assert!(matches!(change(&controller, stop(1)).await, Err(MirrorFenced(_))));
        change(&controller, stop(2)).await.unwrap();
        let again = change(&controller, claim("edge", 1)).await.unwrap();
        assert_eq!(again.mirror.state, MirrorState::Stopped("its end was lost".to_owned()), "an operator decides");
    }

    #[tokio::test]
    async fn another_topic_under_the_name_of_the_source_stops_the_copy() {
        let (controller, _) = controller().await;
        change(&controller, claim("edge", 1)).await.unwrap();
        let again = change(&controller, claim("edge", 2)).await.unwrap().mirror;
        assert!(matches!(&again.state, MirrorState::Stopped(why) if why.contains("created again")), "{again:?}");
        assert_eq!((again.source_topic_id, again.epoch), (Uuid::from_u128(1), 2));
    }

    #[tokio::test]
    async fn a_promotion_fences_the_mirror_and_lets_producers_in_at_its_end() {
        let (controller, _) = controller().await;
        assert!(matches!(change(&controller, MirrorStep::Promote).await, Err(UnknownTopic)));
        change(&controller, claim("edge", 1)).await.unwrap();
        let begun = change(&controller, MirrorStep::Promote).await.unwrap().mirror;
        assert_eq!((begun.epoch, &begun.state, begun.is_read_only()), (2, &MirrorState::Promoting, true));
        assert_eq!(
            change(&controller, claim("edge", 1)).await.unwrap().mirror,
            begun,
            "the source does not get it back"
        );
        assert!(change(&controller, MirrorStep::Promoted { epoch: 1 }).await.is_err());
        let done = change(&controller, MirrorStep::Promoted { epoch: 2 }).await.unwrap().mirror;
        assert!(!done.is_read_only());
        assert_eq!(change(&controller, MirrorStep::Promote).await.unwrap().mirror, done);
    }

    #[tokio::test]
    async fn a_topic_of_this_cluster_is_left_alone() {
        let (controller, _) = controller().await;
        let own =
            NewTopic { name: "plant.sensors".into(), partitions: 1, replication_factor: 1, ..NewTopic::default() };
        controller.create_topics(&[own], false).await.remove(0).unwrap();
        for step in [claim("edge", 1), MirrorStep::Promote] {
            assert!(matches!(change(&controller, step).await, Err(PolicyViolation(_))));
        }
    }
}
