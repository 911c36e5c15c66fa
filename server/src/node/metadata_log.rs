//! Reads and writes the metadata log, a partition that clients cannot see. Each change is one record batch.

use std::{collections::HashSet, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use tidemark_record::{BatchBuilder, BatchHeader, Records, batch, builder, compression::INFLATED_BYTES_MAX};
use tokio::time::Instant;
use uuid::Uuid;

use super::error::StartError;
use crate::{
    controller::{
        CommittedRange, MetadataLog, ProposeError, ProposeFuture, Quorum, QuorumReplica, StartFuture, VoterChange,
        VoterChangeFuture,
    },
    log::Log,
    metadata::{Image, MetadataRecord, NO_BROKER},
    os::clock::Clock,
    partition::{AppendError, AppendOptions, FetchParams, Partition},
    raft::{MemberProgress, NodeId, Replica, Role},
};

/// How long a change of the metadata may wait for a majority.
const COMMIT_WITHIN: Duration = Duration::from_secs(10);
/// Bytes read at once at start.
const READ_BYTES: usize = 1 << 20;

/// The log to which the controller writes.
#[derive(Debug)]
pub(super) struct PartitionLog {
    pub partition: Arc<Partition>,
    pub clock: Clock,
    /// This broker.
    pub node_id: i32,
}

#[deny(clippy::missing_trait_methods)]
impl MetadataLog for PartitionLog {
    fn propose(&self, records: &[MetadataRecord]) -> ProposeFuture<'_> {
        let now_ms = self.clock.wall_ms();
        let mut builder = BatchBuilder::new();
        for record in records {
            builder.append_plain(now_ms, None, Some(&record.encode()));
        }
        let appended = builder.build().map_err(|error| ProposeError::Storage(error.to_string())).and_then(|batch| {
            self.partition.append(&batch, &AppendOptions::coordinator()).map_err(|error| self.refused(&error))
        });
        Box::pin(async move {
            // Without a timeout, a missing quorum would block all other changes.
            let done = tokio::time::timeout(COMMIT_WITHIN, appended?.done()).await;
            let placed = done.map_err(|_| self.unknown())?.map_err(|error| self.refused(&error))?;
            Ok(CommittedRange { base_offset: placed.base_offset, next_offset: placed.last_offset + 1 })
        })
    }

    fn end_offset(&self) -> i64 {
        self.partition.log_end_offset()
    }

    fn has_lease(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { self.partition.may_serve_reads(Instant::now()).await && self.partition.role().leads() })
    }

    fn size_bytes(&self) -> u64 {
        self.partition.size_bytes()
    }

    fn start_at(&self, offset: i64) -> StartFuture<'_> {
        Box::pin(async move {
            let started = tokio::time::timeout(COMMIT_WITHIN, self.partition.start_at(offset)).await;
            started.map_err(|_| "the records were not committed in time".to_owned())?.map_err(|error| error.to_string())
        })
    }

    fn change_voters(&self, change: VoterChange) -> VoterChangeFuture<'_> {
        Box::pin(self.change_members(change))
    }

    fn quorum(&self) -> Quorum {
        let (leader_epoch, high_watermark) = (self.partition.leader_epoch(), self.partition.high_watermark());
        let (now_ms, own_end) = (self.clock.wall_ms(), self.partition.log_end_offset());
        let here = |broker_id| QuorumReplica {
            broker_id,
            log_end_offset: own_end,
            last_fetch_ms: now_ms,
            last_caught_up_ms: now_ms,
        };
        let Some(status) = self.partition.group_status() else {
            let (leader_id, voters) = (self.node_id, vec![here(self.node_id)]);
            return Quorum { leader_id, leader_epoch, high_watermark, voters, observers: Vec::new() };
        };
        let leader_id = match status.role {
            Role::Follower { leader, .. } => leader.map_or(NO_BROKER, NodeId::broker),
            _ => self.node_id,
        };
        let member_progress = self.partition.member_progress();
        let replica = |node: &NodeId| match member_progress.iter().find(|progress| progress.node == *node) {
            _ if *node == status.node => here(node.broker()),
            known => remote_replica(*node, known, now_ms),
        };
        let (voters, observers) = (&status.voters, &status.learners);
        let (voters, observers) = (voters.iter().map(replica).collect(), observers.iter().map(replica).collect());
        Quorum { leader_id, leader_epoch, high_watermark, voters, observers }
    }
}

impl PartitionLog {
    /// Reports a change that may or may not be committed later, as after a loss of leadership.
    fn unknown(&self) -> ProposeError {
        let (node_id, within) = (self.node_id, COMMIT_WITHIN);
        tracing::warn!(
            node_id,
            ?within,
            "the metadata change was not committed in time; check the disk, and that a majority of the voters is running"
        );
        ProposeError::NotController { leader: None }
    }

    fn refused(&self, error: &AppendError) -> ProposeError {
        match (error, self.partition.role()) {
            (AppendError::NotLeader, Role::Follower { leader, .. }) => {
                ProposeError::NotController { leader: leader.map(NodeId::broker) }
            }
            (AppendError::NotLeader, _) => ProposeError::NotController { leader: None },
            (error, _) => ProposeError::Storage(error.to_string()),
        }
    }
}

/// Describes another replica. Only the leader knows its progress.
fn remote_replica(node: NodeId, known: Option<&MemberProgress>, now_ms: i64) -> QuorumReplica {
    let at = |age_ms: Option<u64>| age_ms.and_then(|ms| i64::try_from(ms).ok()).map_or(-1, |ms| now_ms - ms);
    let last_contact = known.and_then(|progress| progress.contact_ms);
    // A replica counts as caught up only until its last response, even if nothing was written since.
    let caught_up =
        known.and_then(|progress| progress.caught_up_ms).zip(last_contact).map(|(age, silence)| age.max(silence));
    QuorumReplica {
        broker_id: node.broker(),
        log_end_offset: known.and_then(|progress| progress.log_end_offset).unwrap_or(-1),
        last_fetch_ms: at(last_contact),
        last_caught_up_ms: at(caught_up),
    }
}

/// Returns the image of all committed records and the next offset.
///
/// # Errors
/// The log is damaged or has a record of a newer version.
pub(super) fn replay(partition: &Partition) -> Result<(Image, i64), StartError> {
    let mut replayed = ReplayState::from(partition.log_start_offset().max(0));
    read_batches(partition, replayed.start, |base_offset, records, next_offset| {
        replayed.take(base_offset, records, next_offset);
    })?;
    let ReplayState { image, start, next, whole } = replayed;
    if !whole {
        return Err(unreadable(format!("it begins at offset {start} without a snapshot")));
    }
    Ok((image, next))
}

/// Topics that were deleted since the log's start, as far as it can be read.
pub(super) fn deleted_topics(partition: &Partition) -> HashSet<Uuid> {
    let mut deleted = HashSet::new();
    let read = read_batches(partition, partition.log_start_offset().max(0), |_, records, _| {
        deleted.extend(records.iter().filter_map(|record| match record {
            MetadataRecord::DeleteTopic { topic_id } => Some(*topic_id),
            _ => None,
        }));
    });
    if let Err(error) = read {
        tracing::warn!(%error, "cannot determine the deleted topics; their remaining files are set aside");
    }
    deleted
}

/// Returns the image of all records, including those that may be uncommitted.
///
/// # Errors
/// The log is damaged or has a record of a newer version.
pub(super) fn replay_all(replica: &Replica) -> Result<Image, StartError> {
    let bounds = |log: &Log| (log.log_start_offset(), log.log_end_offset());
    let (start, end) = replica.with_log(bounds).map_err(unreadable)?;
    let mut replayed = ReplayState::from(start);
    let read = |offset| {
        let read = replica.with_log(|log| log.read(offset, READ_BYTES, true, end)).map_err(unreadable)?;
        read.map_err(unreadable)?.to_vec().map_err(unreadable)
    };
    hand_out_all(
        start,
        || end,
        read,
        |base_offset, records, next_offset| {
            replayed.take(base_offset, records, next_offset);
        },
    )?;
    Ok(replayed.image)
}

/// The state of a replay.
struct ReplayState {
    image: Image,
    /// The log start offset.
    start: i64,
    next: i64,
    /// Whether the log starts at offset 0 or with a snapshot.
    whole: bool,
}

impl ReplayState {
    fn from(start: i64) -> Self {
        Self { image: Image::default(), start, next: start, whole: true }
    }

    fn take(&mut self, base_offset: i64, records: &[MetadataRecord], next_offset: i64) {
        let is_snapshot = records.first() == Some(&MetadataRecord::Snapshot);
        self.whole &= base_offset > self.start || self.start == 0 || is_snapshot;
        // A snapshot in the middle of the log adds nothing, and it may lack the records just before it.
        if !is_snapshot || base_offset == self.start {
            records.iter().for_each(|record| self.image.apply(record));
        }
        self.next = next_offset;
    }
}

/// Passes the base offset, the records and the next offset of each committed batch to a callback.
///
/// # Errors
/// The log is damaged or has a record of a newer version. Earlier batches have been passed on.
pub(super) fn read_batches(
    partition: &Partition,
    offset: i64,
    each: impl FnMut(i64, &[MetadataRecord], i64),
) -> Result<(), StartError> {
    let read = |offset| {
        let params = FetchParams { follower_may_serve: true, ..FetchParams::whole_batch(offset, READ_BYTES) };
        partition.fetch(&params).map_err(unreadable)?.records.read_all().map_err(unreadable)
    };
    hand_out_all(offset, || partition.high_watermark(), read, each)
}

/// Passes on each batch from an offset up to an end that may move.
fn hand_out_all<B: AsRef<[u8]>>(
    mut offset: i64,
    end: impl Fn() -> i64,
    read: impl Fn(i64) -> Result<B, StartError>,
    mut each: impl FnMut(i64, &[MetadataRecord], i64),
) -> Result<(), StartError> {
    while offset < end() {
        let next = hand_out(read(offset)?.as_ref(), &mut each)?;
        if next <= offset {
            return Err(unreadable(format!("there is no record after offset {offset}")));
        }
        offset = next;
    }
    Ok(())
}

/// Passes on the complete batches in a buffer and returns the next offset.
fn hand_out(mut rest: &[u8], each: &mut impl FnMut(i64, &[MetadataRecord], i64)) -> Result<i64, StartError> {
    let mut next_offset = -1;
    while let Ok(header) = BatchHeader::parse(rest) {
        let Some((whole, after)) = rest.split_at_checked(header.size_in_bytes()) else { break };
        batch::verify(whole).map_err(unreadable)?;
        let inflated = builder::inflated(&header, whole, INFLATED_BYTES_MAX).map_err(unreadable)?;
        let mut records = Vec::new();
        for record in Records::new(&inflated, header.records_count) {
            let value = record.map_err(unreadable)?.value.unwrap_or_default();
            records.push(MetadataRecord::decode(value).map_err(unreadable)?);
        }
        next_offset = header.next_offset();
        each(header.base_offset, &records, next_offset);
        rest = after;
    }
    Ok(next_offset)
}

#[allow(clippy::needless_pass_by_value, reason = "map_err passes the error by value")]
fn unreadable(cause: impl ToString) -> StartError {
    StartError::Metadata(cause.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_lags_is_reported_with_its_end_and_its_times() {
        let node = NodeId::new(2, 0);
        let last_logged = |caught_up_ms, contact_ms| {
            let progress = MemberProgress { node, in_sync: false, log_end_offset: Some(7), caught_up_ms, contact_ms };
            let QuorumReplica { broker_id, log_end_offset, last_fetch_ms, last_caught_up_ms } =
                remote_replica(node, Some(&progress), 10_000);
            assert_eq!((broker_id, log_end_offset), (2, 7));
            (last_fetch_ms, last_caught_up_ms)
        };
        assert_eq!(last_logged(Some(3000), Some(10)), (9990, 7000));
        assert_eq!(last_logged(Some(0), Some(4000)), (6000, 6000), "silent since, in a log that nobody wrote to");
        assert_eq!(last_logged(None, Some(10)), (9990, -1));
        let unknown = QuorumReplica { broker_id: 2, log_end_offset: -1, last_fetch_ms: -1, last_caught_up_ms: -1 };
        assert_eq!(remote_replica(node, None, 10_000), unknown);
    }
}
