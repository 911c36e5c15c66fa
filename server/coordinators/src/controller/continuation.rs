//! Declares the breaks of a copy, and stores its offset maps. The mirror finds out what the maps must say.
//!
//! They are metadata because a stale mirror must not overwrite them, and because the source of the copy, its break and
//! the report of the loss must change in one commit.

use tidemark_wire::{
    continuation::{
        BREAK, BROKEN, Break, Continuation, ContinueCopyRequest, DAILY_BREAKS_MAX, FOLLOWING, OffsetMap, READ, RESUME,
        STORE,
    },
    health::Loss,
    own_topics::is_carried_table,
};
use uuid::Uuid;

use super::{
    Controller,
    ControllerError::{self, InvalidRequest, MirrorFenced, PolicyViolation, UnknownTopic},
    losses::printable,
    mirrors::check_epoch,
};
use crate::metadata::{Image, MetadataRecord, MirrorState, Topic, TopicMirror};

const DAY_MS: u64 = 86_400_000;

impl Controller {
    /// Handles ContinueCopy.
    ///
    /// # Errors
    /// The topic is no copy, its epoch or a map has changed, it has had too many breaks, or the cluster's level is too low.
    pub async fn continue_copy(&self, request: &ContinueCopyRequest) -> Result<Continuation, ControllerError> {
        let _guard = self.lock_changes().await?;
        let (image, name) = (self.image(), &request.topic);
        let topic = image.topic(name).ok_or(UnknownTopic)?;
        let follows = |mirror: &&TopicMirror| {
            matches!(mirror.state, MirrorState::Mirroring | MirrorState::Waiting | MirrorState::Stopped(_))
        };
        let mirror = topic.mirror.as_ref().filter(follows);
        let mirror =
            mirror.ok_or_else(|| PolicyViolation(format!("topic {name} is not a copy, or it was promoted")))?;
        check_epoch(name, mirror, request.mirror_epoch)?;
        let records = match request.action {
            READ => Vec::new(),
            BREAK | RESUME => self.plan_break(&image, topic, mirror, request)?,
            STORE if request.maps.len() <= topic.partitions.len() => {
                request.maps.iter().map(|map| plan_map(topic, map)).collect::<Result<_, _>>()?
            }
            _ => return Err(InvalidRequest("this broker does not support the action; upgrade it".into())),
        };
        self.commit(&records).await?;
        Ok(self.image().topic(name).ok_or(UnknownTopic)?.continuation())
    }

    fn plan_break(
        &self,
        image: &Image,
        topic: &Topic,
        mirror: &TopicMirror,
        request: &ContinueCopyRequest,
    ) -> Result<Vec<MetadataRecord>, ControllerError> {
        let (topic_id, name, at_ms) = (topic.id, &topic.name, self.wall_ms());
        let recent = topic.breaks.iter().filter(|one| one.at_ms.abs_diff(at_ms) < DAY_MS);
        if request.action == BREAK && recent.count() >= DAILY_BREAKS_MAX {
            return Err(PolicyViolation(format!(
                "its source has begun again {DAILY_BREAKS_MAX} times within a day, as it does if two machines take turns, or a volatile topic's broker keeps restarting"
            )));
        }
        let mut breaks = topic.breaks[topic.breaks.len().saturating_sub(DAILY_BREAKS_MAX - 1)..].to_vec();
        breaks.push(Break { at_ms, cause: printable(&request.cause) });
        let waiting = TopicMirror {
            source_cluster_id: printable(&request.source_cluster_id),
            source_topic_id: Uuid::nil(),
            source_topic: printable(&request.source_topic),
            epoch: mirror.epoch.saturating_add(1),
            state: MirrorState::Waiting,
        };
        let mut records = vec![
            MetadataRecord::CopyBreaks { topic_id, breaks },
            MetadataRecord::TopicMirror { topic_id, mirror: waiting },
        ];
        let known = topic.continuation();
        for map in (0..topic.partitions.len() as i32).map(|index| known.map(index)).filter(|map| map.stage == FOLLOWING)
        {
            records
                .push(plan_map(topic, &OffsetMap { stage: BROKEN, source_topic_id: mirror.source_topic_id, ..map })?);
        }
        // An operator who resumes a copy knows of the break, and a table becomes equal to its source.
        if request.action == BREAK && !is_carried_table(name) {
            let edge = image.namespace_of(name).filter(|(_, own)| !own.is_of_tenant);
            let site = edge.map_or("", |(prefix, _)| prefix.trim_end_matches('.')).to_owned();
            // A new machine breaks all its copies, and only those with a backlog have something of their own to report.
            let loss = match request.backlog == 0 && request.source_cluster_id != mirror.source_cluster_id {
                true => Loss {
                    version: at_ms,
                    ..Loss::new(
                        "break/cluster".to_owned(),
                        format!(
                            "the copies of a former machine continue after a break, such as {name}: {}",
                            request.cause
                        ),
                    )
                },
                false => Loss::new(
                    format!("break/{}", self.random.uuid()),
                    format!("{name} continues after a break: {}", request.cause),
                ),
            };
            records.push(self.plan_loss(Loss { site, records: request.backlog, ..loss }));
        }
        Ok(records)
    }
}

fn plan_map(topic: &Topic, map: &OffsetMap) -> Result<MetadataRecord, ControllerError> {
    let (name, partition) = (&topic.name, map.partition);
    if !map.is_valid() || topic.partition(partition).is_none() {
        return Err(InvalidRequest(format!("the offsets for partition {name}-{partition} are invalid")));
    } else if topic.offset_maps.get(&partition).map_or(0, |stored| stored.version) != map.version {
        return Err(MirrorFenced(format!("the offsets for partition {name}-{partition} have changed meanwhile")));
    }
    Ok(MetadataRecord::CopyOffsets {
        topic_id: topic.id,
        map: OffsetMap { version: map.version.wrapping_add(1), ..map.clone() },
    })
}
