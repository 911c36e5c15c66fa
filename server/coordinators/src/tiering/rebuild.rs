//! Rebuilds the lost manifest of a partition with one replica from the footers. A Raft member is replaced instead.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::future::try_join_all;
use tidemark_record::FieldReader;
use tidemark_wire::slice::Slice;

use super::{
    Tiering,
    tiering::{Result, TieringError},
};
use crate::{
    log::Log,
    partition::Partition,
    raft::ReplicaKey,
    remote::{Footer, TRAILER_BYTES},
};

const FOOTERS_AT_ONCE: usize = 16;

impl Tiering {
    pub(super) async fn rebuild(&self, partition: &Arc<Partition>) -> Result {
        let Some(local_start) = partition.replica().with_log(Log::unlisted_end)? else { return Ok(()) };
        let generations = Vec::from_iter(self.confirm().await?.all());
        // An earlier generation may have gone on after this cluster was copied from it, so the later one wins.
        let found = self.list_slices(partition.key(), &generations).await?;
        let by_end: BTreeMap<_, _> = found.iter().map(|one| (one.0.end, one)).collect();
        let mut next = found.iter().rfind(|(slice, _)| (slice.start..slice.end).contains(&(local_start - 1)));
        let (mut chain, mut start) = (Vec::new(), local_start);
        while start > partition.log_start_offset() {
            let lost = || TieringError::Other(format!("neither the disk nor the store has offset {}", start - 1));
            let (slice, object) = next.filter(|(slice, _)| slice.start < start).ok_or_else(lost)?;
            chain.push((*slice, object.bytes));
            (start, next) = (slice.start, by_end.get(&slice.start).copied());
        }
        chain.reverse();
        let mut slices = Vec::new();
        for some in chain.chunks(FOOTERS_AT_ONCE) {
            slices.extend(
                try_join_all(Vec::from_iter(
                    some.iter().map(|(slice, size)| self.read_row(partition.key(), *slice, *size)),
                ))
                .await?,
            );
        }
        tracing::warn!(
            partition = self.name_of(partition.key()),
            slices = slices.len(),
            "the list of slices was rebuilt from the store"
        );
        Ok(partition.replica().replace_manifest(slices).await?)
    }

    /// Completes the row of an object of this size.
    pub(super) async fn read_row(&self, (topic_id, index): ReplicaKey, named: Slice, size: u64) -> Result<Slice> {
        let name = named.name(topic_id, index);
        let last = |bytes: u64| self.store.get(&name, Some(size.saturating_sub(bytes)..size));
        let footer_bytes = FieldReader::new(&last(TRAILER_BYTES).await?).uint().unwrap_or(0);
        let row = Footer::decode(&last(footer_bytes.into()).await?).map(|footer| {
            footer.complete(Slice { footer_bytes: footer_bytes.saturating_add(footer.keys_bytes()), ..named })
        });
        let is_whole = |row: &Slice| row.object_bytes() == size && row.file_name() == named.file_name();
        row.filter(is_whole).ok_or_else(|| TieringError::Other(format!("{}/{name} is damaged", self.store.url())))
    }
}
