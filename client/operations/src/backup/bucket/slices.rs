//! The rows by which a recovery point refers to slices. Its manifest has only the newest, and packs have the others.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use serde::{Deserialize, Serialize};
use tidemark_client::{
    Admin, Client, ClientError, KafkaError,
    admin::OffsetSpec,
    wire::{
        own_topics::is_backed_up,
        slice::Slice,
        tiering::{ExportSlicesRequest, ROWS_MAX},
    },
};
use uuid::Uuid;

use super::Packer;
use crate::{
    backup::{
        Manifest,
        copy::Place,
        manifest::Partition,
        retry::{patiently, run_all},
    },
    error::Result,
    topic::all_topics,
};

/// Kafka's timestamp that asks ListOffsets for the last tiered offset.
const LAST_TIERED: OffsetSpec = OffsetSpec::Timestamp(-5);
/// If a manifest would have more rows than this, they all move into a pack.
const RECENT_ROWS_MAX: usize = 4096;

/// The key is the id of a topic and a partition.
pub(in crate::backup) type SlicesByPartition = BTreeMap<(Uuid, i32), Slices>;

/// The slices of one partition.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::backup) struct Slices {
    /// The series of the rows in packs.
    pub series: u64,
    pub packed_bytes: u64,
    /// The start of the first row that the series has ever had.
    start: i64,
    /// The end of the last row, or 0 before the first.
    pub end: i64,
    /// The rows that follow those in packs, in Base64.
    recent: String,
}

impl Slices {
    /// Returns whether the slices hold the beginning of a partition.
    pub fn fits(&self, partition: &Partition) -> bool {
        (self.start..self.end).contains(&partition.start) && self.end <= partition.end
    }

    pub(super) fn recent(&self) -> Vec<u8> {
        BASE64_STANDARD.decode(&self.recent).unwrap_or_default()
    }
}

/// Returns the end of each partition's last slice, if it has one.
pub(in crate::backup) async fn tiered_ends(
    admin: &Admin,
    places: &[(&str, i32)],
) -> Vec<Result<Option<i64>, ClientError>> {
    let questions = Vec::from_iter(places.iter().map(|(name, index)| (*name, *index, LAST_TIERED)));
    admin
        .list_offsets(&questions)
        .await
        .into_iter()
        .map(|(.., listed)| Ok(listed?.offset.map(|last| last + 1)))
        .collect()
}

/// Returns the slices of all partitions, and asks only for the rows that `last` lacks.
pub(super) async fn export(client: &Client, last: &Manifest, packer: &Packer<'_>) -> Result<SlicesByPartition> {
    let admin = client.admin();
    let (topics, mut places) = (patiently(|| all_topics(&admin)).await?, Vec::new());
    let being_restored = admin.topics_being_restored().await?;
    for topic in topics.iter().filter(|topic| is_backed_up(&topic.name) && !being_restored.contains(&topic.name)) {
        places.extend(
            topic.partitions.iter().map(|one| ((topic.name.as_str(), topic.id.unwrap_or_default()), one.partition)),
        );
    }
    let names = Vec::from_iter(places.iter().map(|((name, _), index)| (*name, *index)));
    let mut tiered = Vec::new();
    for (place @ ((name, id), index), end) in places.into_iter().zip(tiered_ends(&admin, &names).await) {
        let is_deleted = |error: &ClientError| {
            error.kafka_error().is_some_and(|error| error.code == KafkaError::UNKNOWN_TOPIC_OR_PARTITION)
        };
        if !end.as_ref().is_err_and(is_deleted)
            && let Some(end) = end?
        {
            let known = last
                .topic(name, &id.to_string())
                .and_then(|topic| topic.partitions.get(index as usize)?.slices.clone());
            tiered.push((place, end, known.filter(|known| known.end <= end).unwrap_or_default()));
        }
    }
    let rows = tiered.iter().map(|(.., slices)| slices.recent().len() / Slice::BYTES).sum::<usize>().into();
    let export = Export { client, packer, rows };
    let jobs = tiered
        .iter_mut()
        .filter(|(_, end, slices)| slices.end < *end)
        .map(|(place, _, slices)| export.extend(*place, slices))
        .collect();
    run_all(jobs).await?;
    for (.., slices) in &mut tiered {
        export.pack_if_many(slices).await?;
    }
    Ok(tiered.into_iter().map(|(((_, id), index), _, slices)| ((id, index), slices)).collect())
}

struct Export<'a> {
    client: &'a Client,
    packer: &'a Packer<'a>,
    /// The number of rows that earlier points have not packed.
    rows: AtomicUsize,
}

impl Export<'_> {
    async fn extend(&self, ((name, topic_id), partition): Place<'_>, slices: &mut Slices) -> Result {
        let admin = self.client.admin();
        loop {
            let request = ExportSlicesRequest { topic_id, partition, from_offset: slices.end };
            let rows = patiently(|| async { Ok(admin.export_slices(name, &request).await?) }).await?;
            let (Some(first), Some(last)) = (rows.first(), rows.last()) else { return Ok(()) };
            if first.start < slices.end {
                // The partition has other slices than before, so all its rows are read again.
                *slices = Slices::default();
                continue;
            } else if slices.end == 0 {
                (slices.series, slices.start) = (self.client.environment().random().u64(), first.start);
            }
            slices.recent = BASE64_STANDARD.encode([slices.recent(), Slice::encode_all(&rows)].concat());
            slices.end = last.end;
            self.rows.fetch_add(rows.len(), Relaxed);
            self.pack_if_many(slices).await?;
            if rows.len() < ROWS_MAX {
                return Ok(());
            }
        }
    }

    async fn pack_if_many(&self, slices: &mut Slices) -> Result {
        if self.rows.load(Relaxed) > RECENT_ROWS_MAX && !slices.recent.is_empty() {
            self.packer.add(slices.series, slices.end, &slices.recent()).await?;
            slices.recent = String::new();
        }
        Ok(())
    }
}
