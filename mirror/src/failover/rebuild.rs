//! Removes the records beyond the fork point from a former source topic, without losing them.
//!
//! A log never truncates committed records, so the topic is rebuilt within its own cluster:
//! 1. All its batches are copied to the topic `unmirrored.EPOCH.NAME`.
//! 2. It is replaced by an empty topic with the same name and settings.
//! 3. The batches before the fork point are copied back, and deleted from the other topic. A compacted topic skips
//!    this step.
//!
//! The states of the two topics show which step is next, so an interrupted rebuild can continue.

use std::time::Duration;

use tidemark_client::{
    Client, Isolation, StoredLimits, StoredPlace,
    admin::{MirrorClaim, MirrorSource, MirrorState, MirroredTopic},
    wire::TOPIC_NAME_LEN_MAX,
};

use super::{
    error::{FailoverError, for_each_partition},
    promote::{Promotion, promote},
};
use crate::{
    Progress,
    exact::{CopyError, CopyHandle, Links, leader_of},
    lookup::{describe_topic, readable_offsets},
    permission::{PermissionContext, Side},
    store::ForkPoint,
};

const FETCH: StoredLimits = StoredLimits { bytes_max: 4 << 20, partition_bytes_max: 4 << 20, wait_max: Duration::ZERO };
/// The backup accepts every batch and keeps it until an operator deletes the topic.
const BACKUP_SETTINGS: [(&str, &str); 4] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    ("max.message.bytes", "67108864"),
];

pub(super) struct Rebuild<'a> {
    pub target: &'a Client,
    pub links: Links,
    pub promoted: &'a MirroredTopic,
    pub fork: ForkPoint,
    pub is_compacted: bool,
    pub progress: Progress<'a>,
}

impl Rebuild<'_> {
    /// Rebuilds the topic if one of its `ends` is beyond the fork point, or if an earlier rebuild was interrupted.
    /// Returns the topic as it is now, and the name of the backup.
    pub async fn run_if_needed(
        &self,
        mut topic: MirroredTopic,
        ends: &[i64],
    ) -> Result<(MirroredTopic, Option<String>), FailoverError> {
        let admin = self.target.admin();
        let mut name = format!("unmirrored.{}.{}", self.promoted.epoch, topic.topic);
        name.truncate(TOPIC_NAME_LEN_MAX);
        let is_ahead = (0..).zip(ends).any(|(partition, end)| *end > self.fork.end_of(partition));
        let backup = match admin.describe_mirrors(&[&name]).await?.pop() {
            Some(backup) => backup,
            None if is_ahead => self.create_backup(&name, &topic).await?,
            None => return Ok((topic, None)),
        };
        let is_unfinished = backup.state == MirrorState::Mirroring;
        if is_ahead {
            if !is_unfinished || backup.source.topic_id != Some(topic.topic_id) || backup.partitions < topic.partitions
            {
                let problem =
                    format!("topic {name} is left from an earlier failback; delete it and run the command again");
                return Err(FailoverError::Refused(problem));
            }
            for_each_partition(&backup, async |index| self.copy(&topic.topic, &backup, index, i64::MAX).await).await?;
            let recreated =
                admin.recreate_mirror(&topic, &topic.source, topic.partitions.min(self.promoted.partitions));
            topic = recreated.await.requires(Side::Target, "Alter and Delete", &topic.topic)?;
        }
        // Unmirrored records may have replaced earlier ones in a compacted log, so the mirror copies all of that again.
        if is_unfinished && !self.is_compacted {
            for_each_partition(&topic, async |index| self.copy(&name, &topic, index, self.fork.end_of(index)).await)
                .await?;
            for_each_partition(&topic, async |index| self.delete_common_records(&topic, &backup, index).await).await?;
        }
        promote(self.target, &name, &Promotion { source: None, now: true, timeout: Duration::ZERO }, self.progress)
            .await?;
        Ok((topic, Some(name)))
    }

    async fn create_backup(&self, name: &str, topic: &MirroredTopic) -> Result<MirroredTopic, FailoverError> {
        let cluster_id = self.promoted.source.cluster_id.clone();
        let claim = MirrorClaim {
            topic: name.to_owned(),
            source: MirrorSource { cluster_id, topic_id: Some(topic.topic_id), topic: topic.topic.clone() },
            partitions: topic.partitions,
            configs: BACKUP_SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
            known_epoch: 0,
        };
        let claimed = self.target.admin().claim_mirrors(&[claim]).await?.pop();
        let (_, backup) = claimed.ok_or_else(|| FailoverError::NoCopy(name.to_owned()))?;
        Ok(backup.requires(Side::Target, "Create and Alter", name)?)
    }

    /// Copies the batches of a partition that end at or before `end`, continuing where `to` ends.
    async fn copy(&self, from: &str, to: &MirroredTopic, partition: i32, end: i64) -> Result<(), CopyError> {
        let (topic, to) = (describe_topic(self.target, from).await?, CopyHandle::of(to));
        let available = readable_offsets(self.target, from, partition, Isolation::ReadUncommitted).await?;
        let (mut copied, end) = (self.links.log_end(&to, partition).await?, end.min(available.end));
        while copied.max(available.start) < end {
            (self.progress)(&format!("copying {from}-{partition} to {}: offset {copied} of {end}", to.name));
            let position = StoredPlace { topic: topic.clone(), partition, offset: copied.max(available.start) };
            let stored = self.target.fetch_stored(leader_of(&topic, partition)?, &[position], &FETCH).await?.pop();
            let stored = stored.ok_or(CopyError::Stale)?.map_err(|error| CopyError::of_fetch(error, from))?;
            let wanted = stored.headers.iter().take_while(|header| header.next_offset() <= end);
            match wanted.map(|header| header.size_in_bytes()).sum::<usize>() {
                0 if end < available.end => break,
                // A new leader does not serve its last records at once, and none of them may be left behind.
                0 => return Err(CopyError::Stale),
                bytes => copied = self.links.append(&to, partition, copied, stored.records.slice(..bytes)).await?,
            }
        }
        Ok(())
    }

    /// Deletes the restored records from the backup, up to the first transaction that is open at the fork point. The
    /// promotion aborted that transaction, so if this cluster committed it, only the backup has it as committed.
    async fn delete_common_records(
        &self,
        rebuilt: &MirroredTopic,
        backup: &MirroredTopic,
        partition: i32,
    ) -> Result<(), CopyError> {
        let before = self.links.log_end(&CopyHandle::of(backup), partition).await?.min(self.fork.end_of(partition));
        let producers = self.links.producers(&CopyHandle::of(rebuilt), partition).await?;
        let before = producers.iter().filter_map(|producer| producer.transaction_start).fold(before, i64::min);
        for (.., deleted) in self.target.admin().delete_records(&[(&backup.topic, partition, before)]).await {
            deleted.requires(Side::Target, "Delete", &backup.topic)?;
        }
        Ok(())
    }
}
