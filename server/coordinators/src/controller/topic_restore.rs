//! Creates the topic that a restore fills in a running cluster, and opens it afterwards. `restore` fills a new cluster.
//!
//! The topic gets a new id, so that no stopped broker takes an old replica for a new one, and so that readers notice.

use tidemark_wire::{
    broker_files::File,
    own_topics::is_state,
    undo::{BEGIN, FINISH, Origin, PLAN, RestoreTopicRequest, RestoreTopicResponse, UNKNOWN_DEFAULTS},
};
use uuid::Uuid;

use super::{
    Backup, Controller,
    ControllerError::{self, InvalidRequest, PolicyViolation},
    NewTopic, features,
    restore::epoch_above,
    restored_defaults::{has_defaults, listed},
};
use crate::metadata::{Image, MetadataRecord, MirrorState, Retention, Topic, TopicMirror, TopicUndo, UndoRecord};

/// Whether two topics have the same records wherever both have an offset.
fn share_offsets(source: &Topic, present: &Topic, is_of_backup: bool) -> bool {
    let follows = |mirror: &&TopicMirror| matches!(mirror.state, MirrorState::Mirroring | MirrorState::Waiting);
    let original = |topic: &Topic| {
        let mirror = topic.mirror.as_ref().filter(follows)?;
        Some((mirror.source_cluster_id.clone(), mirror.source_topic_id, topic.breaks.clone()))
    };
    // A cluster that was restored has written other records under the ids in later backups of its original.
    source.id == present.id && !is_of_backup || original(source).is_some() && original(source) == original(present)
}

/// Whether an earlier run of this restore has left gaps in a topic, whose later records follow those of the source.
fn is_incomplete_result(present: &Topic, request: &RestoreTopicRequest) -> bool {
    present.undo.origin.as_ref().is_some_and(|origin| origin.has_gaps() && origin.is_of(request))
}

/// Returns the records that make a topic the copy that `former` was. The new epoch fences its mirror, which claims it again.
fn plan_copy(topic_id: Uuid, former: &Topic) -> Vec<MetadataRecord> {
    let Some(mut mirror) = former.mirror.clone() else { return Vec::new() };
    mirror.epoch = mirror.epoch.saturating_add(1);
    if mirror.state == MirrorState::Mirroring {
        mirror.state = MirrorState::Waiting;
    }
    let maps = former.offset_maps.values().map(|map| MetadataRecord::CopyOffsets { topic_id, map: map.clone() });
    let breaks = MetadataRecord::CopyBreaks { topic_id, breaks: former.breaks.clone() };
    [MetadataRecord::TopicMirror { topic_id, mirror }, breaks].into_iter().chain(maps).collect()
}

impl Controller {
    /// Handles RestoreTopic.
    #[doc(hidden)]
    pub async fn restore_topic(&self, request: &RestoreTopicRequest) -> Result<RestoreTopicResponse, ControllerError> {
        let _guard = self.lock_changes().await?;
        let mut image = Image::clone(&self.image());
        features::check_level(&image, &[MetadataRecord::Undo(UndoRecord::Forget(Uuid::nil()))])?;
        if image.restore().is_loading() {
            return Err(ControllerError::incomplete_restore());
        }
        let is_same = |origin: &&Origin| origin.is_of(request);
        let present = image.topic(&request.name).filter(|topic| topic.id != request.replaced_id);
        let begun = present.and_then(|topic| Some((topic, topic.undo.origin.as_ref().filter(is_same)?)));
        let mut notes = Vec::new();
        let records = match (request.step, begun) {
            (PLAN | BEGIN, None) => self.plan_beginning(&image, request, &mut notes)?,
            (FINISH, Some((topic, origin))) if origin.is_loading() => self.plan_finish(&image, topic, origin, request),
            (BEGIN, Some((topic, origin))) if origin.is_loading() && !request.open_producers.is_empty() => {
                let origin = Some(Origin { open_producers: request.open_producers.clone(), ..origin.clone() });
                vec![MetadataRecord::Undo(UndoRecord::Topic(topic.id, TopicUndo { origin, ..topic.undo.clone() }))]
            }
            (PLAN | BEGIN | FINISH, Some(_)) => Vec::new(),
            _ => return Err(InvalidRequest(format!("This restore of topic {} has not begun.", request.name))),
        };
        if request.step != PLAN {
            self.commit(&records).await?;
        }
        records.iter().for_each(|record| image.apply(record));
        let topic = image.topic(&request.name).ok_or(ControllerError::UnknownTopic)?;
        let local = topic.partition(0).filter(|_| !self.topic_settings(&image, &topic.configs).is_tiered);
        Ok(RestoreTopicResponse {
            topic_id: topic.id,
            partitions: topic.partitions.len() as i32,
            local_copies: local.map_or(0, |first| first.wanted().len() as i16),
            joins_replaced: topic.undo.origin.as_ref().is_some_and(|origin| origin.joins_replaced),
            is_copy: topic.is_read_only(),
            notes,
            ..Default::default()
        })
    }

    /// Plans one commit that also deletes the present topic, so that no producer or mirror can take the name in between.
    fn plan_beginning(
        &self,
        image: &Image,
        request: &RestoreTopicRequest,
        notes: &mut Vec<String>,
    ) -> Result<Vec<MetadataRecord>, ControllerError> {
        let RestoreTopicRequest { name, restore_id, source_id, .. } = request;
        let backup = Backup::decode(*restore_id, &request.metadata)?;
        let backup = (!request.metadata.is_empty()).then_some(&backup.image);
        let gone = || PolicyViolation("The time in which the topic could be restored is over.".into());
        let source = backup.unwrap_or(image).restorable(*source_id).ok_or_else(gone)?;
        if is_state(name) || is_state(&source.name) {
            return Err(PolicyViolation(
                "An internal topic returns only with its cluster. Use `tidemark backup restore`.".into(),
            ));
        }
        let replaced = image.topic(name).filter(|topic| topic.id == request.replaced_id);
        let joined = replaced.filter(|present| {
            is_incomplete_result(present, request)
                || source.name == *name && share_offsets(source, present, backup.is_some())
        });
        let mut records = Vec::from_iter(replaced.map(|topic| MetadataRecord::DeleteTopic { topic_id: topic.id }));
        let mut image = image.clone();
        records.iter().for_each(|record| image.apply(record));

        let former_factor = source.partition(0).map_or(1, |first| first.wanted().len());
        let factor = former_factor.min(image.replicas_max(self.quorum().voters.len())).max(1) as i16;
        let replication_factor = if request.replication_factor > 0 { request.replication_factor } else { factor };
        if (replication_factor as usize) < former_factor {
            notes.push(format!("the replication factor is {replication_factor} instead of {former_factor}"));
        }
        let partitions = source.partitions.len().max(joined.map_or(0, |present| present.partitions.len()));
        let mut configs = self.restored_configs(&image, backup, source, request, notes);
        // Somebody may have chosen a longer life since the backup or the deletion.
        if let Some(present) = replaced.filter(|present| present.id != source.id || backup.is_some()) {
            let own = Retention::of(&self.topic_settings(&image, &present.configs));
            let mut longer = self.raised_limits(&image, &configs, own);
            longer.retain(|key, _| present.configs.contains_key(key));
            if !longer.is_empty() {
                notes.push(format!("topic {name} keeps {}, which is set on the present one", listed(&longer)));
            }
            configs.extend(longer);
        }
        let new = NewTopic {
            name: name.clone(),
            partitions: partitions as i32,
            replication_factor,
            configs: configs.into_iter().map(|(key, value)| (key, Some(value))).collect(),
            assignments: Vec::new(),
        };
        let (created, planned) = self.plan_topic(&image, &new)?;
        records.extend(planned);

        let origin = Origin {
            restore_id: *restore_id,
            source_id: *source_id,
            replaced_id: replaced.map_or(Uuid::nil(), |topic| topic.id),
            joins_replaced: joined.is_some(),
            ..Origin::default()
        };
        let undo = TopicUndo { origin: Some(origin), ..TopicUndo::default() };
        let epoch = epoch_above(source, self.wall_ms()).max(epoch_above(replaced.unwrap_or(source), self.wall_ms()));
        records.push(MetadataRecord::Undo(UndoRecord::Topic(created.id, undo)));
        records.push(MetadataRecord::RestoredEnds { topic_id: created.id, offsets: vec![0; partitions], epoch });
        if joined.is_some()
            || source.name == *name && backup.is_none_or(|backup| backup.cluster_id() == image.cluster_id())
        {
            records.extend(plan_copy(created.id, joined.unwrap_or(source)));
        }
        Ok(records)
    }

    /// Returns the settings of the source, with the retention under which it has kept its records.
    fn restored_configs(
        &self,
        image: &Image,
        backup: Option<&Image>,
        source: &Topic,
        request: &RestoreTopicRequest,
        notes: &mut Vec<String>,
    ) -> File {
        let name = request.name.as_str();
        let mut configs = source.configs.clone();
        configs.retain(|key, _| !key.ends_with(".throttled.replicas"));
        if source.name != name {
            // No mirror may ever copy this topic and release its records.
            configs.retain(|key, _| !key.starts_with("tidemark.hold."));
        }
        if let Err(error) = self.check_tiering(image, name, &File::new(), &configs) {
            configs.retain(|key, _| !key.starts_with("remote.") && !key.starts_with("local.retention."));
            notes.push(format!("the topic is not tiered as it was: {error}"));
        }
        let former = match backup {
            Some(backup) => self.former_settings(image, backup, source),
            None if request.undoes_shortening => self.retention_before_mistake(image, source, source.name == name),
            None => File::new(),
        };
        if !former.is_empty() {
            notes.push(format!("topic {name} gets {}, under which its records were kept", listed(&former)));
        }
        if backup.is_some_and(|backup| !has_defaults(backup)) {
            notes.push(UNKNOWN_DEFAULTS.to_owned());
        }
        configs.extend(former);
        configs
    }

    /// Returns the limits that a recent change has lowered. Under its own name, a topic keeps an operator's correction.
    fn retention_before_mistake(&self, image: &Image, source: &Topic, has_own_name: bool) -> File {
        let mistake = self.recent_shortening(image, source).filter(|last| !(last.is_corrected && has_own_name));
        let Some(mistake) = mistake else { return File::new() };
        let mut former = self.raised_limits(image, &source.configs, mistake.former);
        if has_own_name && mistake.releases_hold {
            let hold = [("tidemark.hold.until.mirrored", "true"), ("tidemark.hold.full", "refuse")];
            former.extend(hold.map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
        former
    }

    /// Returns the settings that a topic needs to keep whatever `other` keeps.
    fn raised_limits(&self, image: &Image, configs: &File, other: Retention) -> File {
        let present = Retention::of(&self.topic_settings(image, configs));
        let wanted = other.longer(present);
        let limits = [("retention.ms", wanted.ms, present.ms), ("retention.bytes", wanted.bytes, present.bytes)];
        let raised = limits.into_iter().filter(|(_, wanted, present)| wanted != present);
        raised.map(|(key, wanted, _)| (key.to_owned(), wanted.to_string())).collect()
    }

    fn plan_finish(
        &self,
        image: &Image,
        topic: &Topic,
        origin: &Origin,
        request: &RestoreTopicRequest,
    ) -> Vec<MetadataRecord> {
        let end = |index| request.ends.get(index).copied().unwrap_or(0);
        let offsets = Vec::from_iter((0..topic.partitions.len()).map(end));
        let incomplete_ends = if request.has_gaps { offsets.clone() } else { Vec::new() };
        let now_ms = self.wall_ms().max(1);
        let undo = TopicUndo {
            origin: Some(Origin { finished_ms: now_ms, open_producers: Vec::new(), incomplete_ends, ..origin.clone() }),
            kept_until_ms: now_ms.saturating_add(self.undo_ms(image).unwrap_or(0)),
            ..topic.undo.clone()
        };
        vec![
            MetadataRecord::RestoredEnds { topic_id: topic.id, offsets, epoch: topic.restored_epoch },
            MetadataRecord::Undo(UndoRecord::Topic(topic.id, undo)),
        ]
    }
}
