//! Counts the records that wait in the topics which are not copied.

use std::collections::BTreeMap;

use tidemark_client::{
    admin::{MirroredTopic, OffsetSpec, TopicListing},
    wire::continuation::{FOLLOWING, Span},
};
use uuid::Uuid;

use super::{CopyError, breaks::Search, mirror::Mirror, topic::Clusters};
use crate::{
    Condition, Report,
    log_view::LogView,
    lookup::{continuation_of, describe_topic, offsets_of},
    report::StoredReport,
};

/// What a topic that is not copied has in common with its copy.
#[derive(Debug, Clone)]
pub(super) struct Backlog {
    /// The stopped copy, if there is one.
    copy_id: Option<Uuid>,
    /// The source's offset after the last record that the copy has, by partition.
    copied: Vec<i64>,
    /// The time of all reports about it. A newer one would make a rival of a working mirror look current.
    found_ms: i64,
    pub records: i64,
}

impl Backlog {
    pub async fn find(
        clusters: &Clusters,
        topic: &TopicListing,
        copy: Option<&MirroredTopic>,
    ) -> Result<Self, CopyError> {
        let mut copied = vec![0; topic.partitions.max(0) as usize];
        if let Some(copy) =
            copy.filter(|copy| copy.source.cluster_id == clusters.source_id && copy.source.topic_id == topic.id)
        {
            let (source, target) = (
                describe_topic(&clusters.source, &topic.name).await?,
                describe_topic(&clusters.target, &copy.topic).await?,
            );
            let continuation = continuation_of(&clusters.target, &copy.topic).await?;
            for (index, end) in (0..copy.partitions).zip(&mut copied) {
                let search = Search::new(
                    LogView::new(&clusters.source, &source, index),
                    LogView::new(&clusters.target, &target, index),
                )
                .await?;
                let mut map = continuation.map(index);
                if map.stage == FOLLOWING {
                    map.spans.push(Span {
                        source_topic_id: topic.id.unwrap_or_default(),
                        ..map.last_span(search.in_copy.end)
                    });
                }
                let common = search.compare_spans(&map.spans, 0).await?.into_iter().filter(|span| span.is_current);
                *end = common.map(|span| span.at_source().end).max().unwrap_or(0);
            }
        }
        Ok(Self {
            copy_id: copy.map(|copy| copy.topic_id),
            copied,
            found_ms: clusters.environment().now_ms(),
            records: 0,
        })
    }

    /// Returns the offsets that wait now.
    pub async fn count(&self, clusters: &Clusters, topic: &str) -> Option<i64> {
        let (admin, partitions) = (clusters.source.admin(), self.copied.len() as i32);
        let starts = offsets_of(&admin, topic, partitions, OffsetSpec::Earliest).await.ok()?;
        let ends = offsets_of(&admin, topic, partitions, OffsetSpec::Latest).await.ok()?;
        Some(
            ends.iter()
                .zip(starts.iter().zip(&self.copied))
                .map(|(end, (start, copied))| (end - start.max(copied)).max(0))
                .sum(),
        )
    }
}

impl Mirror {
    /// Notes the counts, and prepares a report for each stopped copy whose count has changed.
    pub fn on_backlogs_counted(&mut self, counts: BTreeMap<String, i64>) {
        for (name, lag_records) in counts {
            let Some(backlog) = self.refused.get_mut(&name).and_then(|refused| refused.backlog.as_mut()) else {
                continue;
            };
            if std::mem::replace(&mut backlog.records, lag_records) != lag_records
                && let Some(copy_id) = backlog.copy_id
            {
                let report = StoredReport::new(
                    Report { at_ms: backlog.found_ms, lag_records, ..Report::default() },
                    Condition::Stalled,
                    None,
                );
                let report = StoredReport { is_of_link: self.clusters.recovery.is_some(), ..report };
                self.farewells.insert(self.clusters.store.keys(copy_id).report(), report.to_json());
            }
        }
    }
}
