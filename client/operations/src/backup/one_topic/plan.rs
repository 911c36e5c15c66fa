//! Checks a restore before it changes anything.

use std::{collections::BTreeMap, time::Duration};

use tidemark_client::{
    Admin, KafkaError,
    admin::OffsetSpec,
    wire::{
        amount::Amount,
        undo::{Origin, RestoreTopicRequest, RestoreTopicResponse},
    },
};
use uuid::Uuid;

use super::{Files, Gaps, Inventory, Restorable, Source};
use crate::{
    BROKER_TIMEOUT,
    backup::retry::patiently,
    deletion::records_of,
    error::{Result, refused},
    only,
};

/// What the operator has asked for.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The name that the topic had.
    pub topic: String,
    /// The name that it gets.
    pub name: String,
    /// Its id, if several deleted topics had the name.
    pub id: Option<Uuid>,
    /// Whether a topic with records may be replaced.
    pub replaces: bool,
    /// Whether to go on without the records that cannot be restored.
    pub accepts_gaps: bool,
    /// The replicas of each partition, or 0 for as many as it had.
    pub replication_factor: i16,
    /// How long to wait while a broker cannot reach its store.
    pub store_wait: Duration,
    /// Tells the user why the restore waits.
    pub notify: Option<fn(&str)>,
}

/// The topic that has the name now.
#[derive(Debug, Clone, Copy)]
pub struct Replaced {
    /// Its records.
    pub amount: Amount,
    /// Whether they stay in the restored topic.
    pub is_joined: bool,
}

/// A restore that can begin or continue.
pub struct Plan {
    /// Where the records are.
    pub source: Source,
    /// The topic that makes way, unless an earlier run has replaced it.
    pub replaced: Option<Replaced>,
    /// Whether an earlier run has done all of it.
    pub is_done: bool,
    /// What will differ from the original, in sentences.
    pub notes: Vec<String>,
    /// What will be missing, in sentences.
    pub warnings: Vec<String>,
    pub(super) options: Options,
    pub(super) request: RestoreTopicRequest,
}

pub(super) async fn take_step(admin: &Admin, request: &RestoreTopicRequest, step: i8) -> Result<RestoreTopicResponse> {
    let request = RestoreTopicRequest { step, ..request.clone() };
    patiently(|| async { Ok(admin.restore_topic(&request).await?) }).await
}

impl Plan {
    /// Plans a restore. It fails if the name is taken, records are missing or the disks are too small.
    pub async fn new(admin: &Admin, inventory: &Inventory, source: Source, options: Options) -> Result<Self> {
        let request = source.request(&options);
        let mut plan =
            Self { source, replaced: None, is_done: false, notes: Vec::new(), warnings: Vec::new(), options, request };
        let name = &plan.options.name;
        if let Some(origin) = inventory.origin_of(name) {
            let is_same = origin.is_of(&plan.request);
            let has_more = matches!(&plan.source, Source::SetAside(one) if one.topic.name != *name && one.last_removal_ms() > Some(origin.finished_ms));
            let fills_gaps = origin.has_gaps() && !plan.options.accepts_gaps;
            if is_same && (origin.is_loading() || !has_more && !fills_gaps) {
                let backup = match &plan.source {
                    Source::Backup(_, manifest) => format!("--backup {} ", manifest.number),
                    Source::SetAside(_) => String::new(),
                };
                plan.warnings.extend(origin.has_gaps().then(|| {
                    format!("warning: topic {name} was restored with gaps; once those records can be read, `{backup}--replace` without --force adds them")
                }));
                return Ok(Self { is_done: !origin.is_loading(), ..plan });
            } else if origin.is_loading() {
                return Err(refused(
                    format!("another restore is filling topic {name}"),
                    "repeat that command, or delete the topic",
                ));
            } else if let (true, Source::SetAside(source)) = (is_same, &plan.source) {
                check_free_offsets(admin, source, name, origin).await?;
            }
        }
        // This fails for a user who may not describe the topic, and who could therefore not fill it.
        let present = match only(admin.describe_topics(&[name]).await?) {
            Err(error) if error.kafka_error().is_some_and(|one| one.code == KafkaError::UNKNOWN_TOPIC_OR_PARTITION) => {
                None
            }
            described => Some(described?),
        };
        plan.request.replaced_id = present.as_ref().and_then(|topic| topic.id).unwrap_or_default();
        let mut planned = take_step(admin, &plan.request, tidemark_client::wire::undo::PLAN).await?;
        if present.is_some() {
            let replaced = Replaced { amount: records_of(admin, name).await?, is_joined: planned.joins_replaced };
            plan.check_replacement(replaced, planned.is_copy)?;
            plan.replaced = Some(replaced);
        }
        let is_own_source = matches!(&plan.source, Source::SetAside(one) if one.topic.id == plan.request.replaced_id);
        if planned.joins_replaced && !is_own_source {
            planned.notes.extend(plan.check_holes(admin, planned.is_copy).await?);
        }
        let gaps = Gaps::new(plan.options.accepts_gaps);
        let mut on_disks = Vec::from_iter(planned.joins_replaced.then_some(plan.request.replaced_id));
        match &mut plan.source {
            Source::SetAside(source) => {
                inventory.check(source, &[], &gaps)?;
                on_disks.push(source.topic.id);
            }
            Source::Backup(files, manifest) => {
                gaps.add_those_of(manifest)?;
                if let Files::Store(backups) = files {
                    backups.check_presence(manifest, &gaps).await?;
                }
                check_space(admin, manifest.bytes() * u64::from(planned.local_copies.unsigned_abs())).await?
            }
        }
        if !plan.options.accepts_gaps {
            inventory.check_room(&on_disks)?;
        }
        Ok(Self { notes: planned.notes, warnings: gaps.warnings(), ..plan })
    }

    /// Returns warnings about the offsets between the source's end and the start of the present topic. A copy needs
    /// consent for them, because a promotion looks only at its start and its end.
    async fn check_holes(&self, admin: &Admin, is_copy: bool) -> Result<Vec<String>> {
        let holes = Gaps::new(self.options.accepts_gaps || !is_copy);
        let indexes = (0..self.source.partitions() as i32).filter(|index| self.source.end_of(*index) > 0);
        for (index, start) in offsets(admin, &self.options.name, indexes, OffsetSpec::Earliest).await? {
            let hole = self.source.end_of(index)..start;
            if !hole.is_empty() {
                holes.add(
                    index,
                    hole,
                    "the present topic has deleted them, and the restored records end before them",
                )?;
            }
        }
        Ok(holes.warnings())
    }

    /// A client or a mirror soon creates a deleted topic again. That one makes way by itself if nothing is lost with it.
    fn check_replacement(&self, Replaced { amount, is_joined }: Replaced, is_copy: bool) -> Result {
        let Options { name, topic, replaces, .. } = &self.options;
        if *replaces || name == topic && (amount.records == 0 || is_joined && is_copy) {
            return Ok(());
        }
        let effect = match is_joined {
            true => "to put them back in front of its own, which closes it to clients meanwhile",
            false => "to delete that topic and take its place",
        };
        Err(refused(
            format!("topic {name} exists, and the number of its records is {}", amount.records),
            &format!("add `--as {name}-old` to restore the records under another name, or --replace {effect}"),
        ))
    }
}

/// Returns an offset of each of these partitions.
async fn offsets(
    admin: &Admin,
    name: &str,
    indexes: impl Iterator<Item = i32>,
    spec: OffsetSpec,
) -> Result<BTreeMap<i32, i64>> {
    let wanted = Vec::from_iter(indexes.map(|index| (name, index, spec)));
    let listed = admin.list_offsets(&wanted).await.into_iter();
    listed.map(|(_, index, listed)| Ok((index, listed?.offset.unwrap_or(0)))).collect()
}

/// Fails if clients have written to a topic with gaps at offsets that its missing records need.
async fn check_free_offsets(admin: &Admin, source: &Restorable, name: &str, origin: &Origin) -> Result {
    let ends = offsets(admin, name, 0..origin.incomplete_ends.len() as i32, OffsetSpec::Latest).await?;
    match source.taken_offsets(origin, |index| ends.get(&index).copied().unwrap_or(0)) {
        0 => Ok(()),
        taken => Err(refused(
            format!(
                "{taken} new records of topic {name} have the offsets of records that its restore had to leave out"
            ),
            "restore those under another name with --as",
        )),
    }
}

/// A restore must not fill the disks of a cluster that serves other topics.
async fn check_space(admin: &Admin, bytes: u64) -> Result {
    let brokers = admin.describe_log_dirs_of(None, BROKER_TIMEOUT).await?;
    let free: Option<i64> = brokers.into_iter().map(|(_, dirs)| dirs.ok()?.first()?.usable_bytes).sum();
    match free.map(i64::unsigned_abs).filter(|free| *free < bytes) {
        Some(free) => Err(refused(
            format!("the topic needs {bytes} bytes, and the disks have {free} left"),
            "add space, or lower --replication-factor",
        )),
        None => Ok(()),
    }
}
