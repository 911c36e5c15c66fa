//! Reads a slice and checks it as a broker would before it serves the records.

use tidemark_client::wire::{slice::Slice, slice_footer::StoredFooter};
use tidemark_record::batch::extend_checksum;
use tidemark_store::{ErrorKind, Store, StoreError};
use uuid::Uuid;

use crate::{backup::Progress, error::Result};

pub(super) const MISSING: &str = "is missing or has the wrong size";

/// Returns what is wrong with a slice, in words that follow its name. An outage of the store is an error.
pub(super) async fn find_fault(
    store: &dyn Store,
    place: (Uuid, i32),
    slice: &Slice,
    progress: Progress<'_>,
) -> Result<Option<String>> {
    Ok(match is_intact(store, place, slice, progress).await {
        Ok(true) => None,
        Ok(false) => Some("is damaged".to_owned()),
        Err(error) if error.is_archived() => Some("is archived".to_owned()),
        Err(error) if error.kind == ErrorKind::Missing => Some(MISSING.to_owned()),
        Err(error) if error.kind == ErrorKind::Refused => Some(format!("is refused ({error})")),
        Err(error) => return Err(error.into()),
    })
}

async fn is_intact(
    store: &dyn Store,
    (id, index): (Uuid, i32),
    slice: &Slice,
    progress: Progress<'_>,
) -> Result<bool, StoreError> {
    let name = slice.name(id, index);
    let rest = store.get(&name, Some(slice.bytes.into()..slice.object_bytes())).await?;
    let footer = StoredFooter::decode(&rest).filter(|footer| footer.index.iter().all(|index| index.has_keys_in(&rest)));
    let Some(footer) = footer.filter(|footer| footer.describes(id, index, slice)) else { return Ok(false) };
    for chunk in &footer.chunks {
        let batches = store.get(&name, Some(chunk.bytes.start.into()..chunk.bytes.end.into())).await?;
        if extend_checksum(0, &batches) != chunk.crc {
            return Ok(false);
        }
        progress("verifying slices", batches.len() as u64);
    }
    Ok(true)
}
