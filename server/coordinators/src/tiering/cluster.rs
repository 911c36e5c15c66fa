//! The controller's work: it draws the generation, tiers the topics of a pattern, and empties the folders of deleted topics.

use std::sync::Arc;

use tidemark_jobs::Next;
use tidemark_wire::{
    own_topics::is_state,
    slice::{generation_folder, points_folder},
    topic_pattern,
};

use super::{
    TOPIC_PATTERNS, Tiering,
    generation::marker,
    status::Activity,
    tiering::{Result, TieringError},
};
use crate::{
    controller::ControllerError,
    metadata::{Format, Generations, Image, MetadataRecord, RemoteRecord, Topic},
};

const ENABLE: &str = "remote.storage.enable";
/// The most records in one change of the metadata.
const RECORDS_MAX: usize = 1000;

impl Tiering {
    /// The settings of topics do not wait for the store.
    pub(super) async fn tier_topics(&self) -> Result<Next, ControllerError> {
        let image = self.controller.image();
        if !image.allows(Format::Tiering, 0) || self.plan_topics(&image).is_empty() {
            return Ok(Next::Woken);
        }
        self.controller.commit_planned(|image| self.plan_topics(image)).await.map(|_| Next::Now)
    }

    pub(super) async fn keep_cluster(&self, cleared: &mut Vec<u64>) -> Result<Next> {
        let is_allowed = self.controller.image().allows(Format::Tiering, 0);
        let done = if is_allowed { self.keep_store(cleared).await } else { Ok(()) };
        self.note(Activity::Cluster, &done);
        match done {
            Err(TieringError::Changing) => Ok(Next::Within(5 * self.tick())),
            done => done.map(|()| Next::Woken),
        }
    }

    /// A pattern becomes a setting of each topic, so that changing the pattern never turns tiering off.
    fn plan_topics(&self, image: &Image) -> Vec<MetadataRecord> {
        let of_files = image.defaults().in_force.get(TOPIC_PATTERNS).unwrap_or(&self.config.topics);
        let patterns = image.broker_config(self.controller.node_id(), TOPIC_PATTERNS).unwrap_or(of_files);
        let is_wanted = |topic: &&Arc<Topic>| {
            let settings = || self.controller.topic_settings(image, &topic.configs);
            !topic.configs.contains_key(ENABLE)
                && patterns.split(',').any(|pattern| topic_pattern::matches(pattern.trim(), &topic.name))
                && !is_state(&topic.name)
                && Some(settings()).is_some_and(|own| !(own.compacts || own.volatile || own.deletes_tiered_on_disable))
        };
        let enable = |topic: &Arc<Topic>| MetadataRecord::TopicConfig {
            topic_id: topic.id,
            key: ENABLE.into(),
            value: Some("true".into()),
        };
        let undated = image.remote().deleted_topics.iter().filter(|(_, since_ms)| **since_ms == 0);
        let dated =
            undated.map(|(id, _)| MetadataRecord::Remote(RemoteRecord::DeletedTopic(*id, self.clock.wall_ms())));
        image.topics().filter(is_wanted).map(enable).chain(dated).take(RECORDS_MAX).collect()
    }

    /// `cleared` has the earlier generations whose recovery points are gone, or have records that the cluster lacks.
    async fn keep_store(&self, cleared: &mut Vec<u64>) -> Result {
        let image = self.controller.image();
        let known = &image.remote().generations;
        if known.current == 0 {
            // A cluster that waits for its restore must not leave empty recovery points beside the real ones.
            let has_records = image.remote().is_used() || image.topics().any(|topic| !is_state(&topic.name));
            return if has_records { self.draw_generation(&image).await } else { Ok(()) };
        }
        let has_own_point = self.status.lock().point_ms > known.adopted_ms || self.config.recovery_interval.is_none();
        if known.foreign().is_empty()
            && *cleared != known.earlier
            && has_own_point
            && self.has_waited_since(known.adopted_ms)
        {
            let generations = self.confirm_deletion().await?;
            for generation in generations.owned().filter(|one| *one != generations.current) {
                if self.survey_points(generation).await?.is_empty() {
                    self.delete_folder(points_folder(generation)).await?;
                }
            }
            let unknown = self.survey_cluster(&Vec::from_iter(generations.owned()), false).await?;
            self.status.lock().unknown = unknown;
            cleared.clone_from(&known.earlier);
        }
        for (id, _) in image.remote().deleted_topics.iter().filter(|(_, ms)| **ms != 0 && self.has_waited_since(**ms)) {
            if image.undo().deleted.contains_key(id) && image.undo().is_held(*id) {
                continue;
            }
            let generations = self.confirm_deletion().await?;
            if generations.adopted_ms != known.adopted_ms {
                return Ok(());
            }
            for generation in self.without_points(generations.owned().collect()).await? {
                self.delete_folder(format!("{}/{id}", generation_folder(generation))).await?;
            }
            self.controller.commit_planned(|_| vec![MetadataRecord::Remote(RemoteRecord::EmptiedTopic(*id))]).await?;
        }
        Ok(())
    }

    async fn draw_generation(&self, image: &Image) -> Result {
        let current = self.random.u64().max(1);
        let text = format!("This folder belongs to the Tidemark cluster {}.\n", image.cluster_id());
        self.store.put(&marker(current), text.into()).await?;
        let plan = |image: &Image| {
            let known = Some(&image.remote().generations).filter(|known| known.current == 0);
            let next = known.map(|known| Generations {
                current,
                directories: [self.directory.clone()].into(),
                ..known.clone()
            });
            Vec::from_iter(next.map(RemoteRecord::Generations).map(MetadataRecord::Remote))
        };
        Ok(self.controller.commit_planned(plan).await?)
    }
}
