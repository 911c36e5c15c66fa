//! Writes the recovery points of a cluster. It uses neither threads nor files, so it also runs in the simulation.

use std::time::Duration;

use tidemark_client::Client;
use tidemark_store::{SharedStore, require_conditions};
use tokio::time::Instant;

use super::{
    Recipients,
    folder::Folder,
    generations::points_folder,
    pack::PACK_BYTES,
    repack::Repacking,
    writer::{Draft, OwnPacks, Writer},
};
use crate::{
    backup::{CreateOptions, Created, Expiry, Manifest, Progress},
    error::{Result, refused},
};

/// A new look at the whole folder finds what other writers have left behind.
const LIST_EVERY: Duration = Duration::from_secs(24 * 3600);
/// With a point every five minutes, repacking happens once an hour and leaves the last day alone, which slices will cover.
const REPACK_EVERY: u32 = 12;
const REPACKING: Repacking = Repacking { age_min: 300, bytes_max: 1 << 30 };
const SILENT: Progress<'static> = &|_, _| ();

/// The writer of one generation's recovery points. Several may run at once, and a call may be cancelled at any time.
pub struct RecoveryPoints {
    folder: Folder,
    has_tested_store: bool,
    /// What is known of the folder, and when it was listed.
    writer: Option<(Writer, Instant)>,
    own: OwnPacks,
}

impl RecoveryPoints {
    /// Takes the store at the cluster's URL, and sends no request.
    #[allow(clippy::needless_pass_by_value, reason = "the writer keeps the store")]
    pub fn new(store: SharedStore, generation: u64) -> Self {
        Self {
            folder: points_folder(&store, generation),
            has_tested_store: false,
            writer: None,
            own: OwnPacks::default(),
        }
    }

    /// Adds a point, or returns the newest if nothing has changed since. Then it deletes the others that were superseded
    /// more than `keep` ago. The point leaves out what a broker cannot read, which [`Manifest::is_complete`] tells.
    /// `is_owner` is false in a restored copy that has not adopted the objects of its original.
    ///
    /// # Errors
    /// A request fails, the store overwrites objects, or another writer is faster twice. The next call begins again.
    pub async fn write(&mut self, client: &Client, keep: Duration, is_owner: bool) -> Result<Created> {
        if !self.has_tested_store {
            require_conditions(&*self.folder.0, client.environment().random()).await?;
            self.has_tested_store = true;
        }
        for _ in 0..2 {
            let (mut writer, listed) = match self.writer.take().filter(|(_, listed)| listed.elapsed() < LIST_EVERY) {
                Some(known) => known,
                None => {
                    let numbers = self.folder.numbers().await?;
                    let opened = Writer::open(self.folder.clone(), numbers, Recipients::default(), SILENT).await?;
                    (Writer { own: self.own.clone(), ..opened }, Instant::now())
                }
            };
            let mut draft = match Box::pin(upload(&writer, client, is_owner)).await {
                Ok(draft) => draft,
                Err(error) => {
                    writer.discard().await;
                    // The store may be full.
                    prune(&mut writer, client, keep).await;
                    self.writer = Some((writer, listed));
                    return Err(error);
                }
            };
            let is_new = draft.manifest.number == writer.next_number();
            if is_new {
                writer.add_history(&mut draft.manifest);
                draft.manifest.catalog.held =
                    writer.last.as_ref().and_then(|last| held(&last.manifest, &draft.manifest));
            }
            if !is_new || writer.commit(&mut draft.manifest).await? {
                draft.notes.extend(prune(&mut writer, client, keep).await);
                draft.notes.extend(writer.warn_of_unknown());
                self.writer = Some((writer, listed));
                return Ok(Created::new(draft.manifest, draft.copied_bytes, draft.notes));
            }
        }
        Err(refused(
            format!("another broker also writes recovery points to {}", self.folder.0.url()),
            "if this lasts, check whether a copy of the cluster's disks is running",
        ))
    }
}

async fn prune(writer: &mut Writer, client: &Client, keep: Duration) -> Option<String> {
    let due_ms = client.environment().now_ms().saturating_sub(keep.as_millis().try_into().unwrap_or(i64::MAX));
    writer.prune(oldest_kept(writer.base()?, due_ms), due_ms).await
}

/// A point describes the cluster until the next one is written, however long that takes, so its life counts from then.
fn oldest_kept(newest: &Manifest, due_ms: i64) -> u32 {
    let earlier = &newest.catalog.earlier;
    let superseded = earlier.iter().skip(1).map(|next| next.time_ms).chain([newest.time_ms]);
    let kept = earlier.iter().zip(superseded).find(|(one, superseded_ms)| one.time_ms.max(*superseded_ms) > due_ms);
    kept.map_or(newest.number, |(one, _)| one.number).min(newest.catalog.held.unwrap_or(u32::MAX))
}

/// Returns the oldest point that must stay for the records that the next one lacks.
fn held(last: &Manifest, next: &Manifest) -> Option<u32> {
    if next.is_complete() && next.being_restored.is_empty() {
        return None;
    }
    last.catalog.held.or_else(|| Expiry::fills_gap(last, next).then_some(last.number))
}

/// Returns the next point, or the last one if they are the same.
async fn upload(writer: &Writer, client: &Client, is_owner: bool) -> Result<Draft> {
    writer.forget_lost_packs().await?;
    let mut draft = writer.draft();
    draft.manifest.catalog.is_owner = Some(is_owner);
    writer.copy(client, &mut draft, CreateOptions::default()).await?;
    if let Some(last) = writer.base().filter(|last| has_same_state(last, &draft.manifest)) {
        draft.manifest = last.clone();
    } else if draft.manifest.number.is_multiple_of(REPACK_EVERY) || draft.copied_bytes > PACK_BYTES {
        // A busy cluster must be able to replace packs faster than it writes them.
        let limits = Repacking { bytes_max: REPACKING.bytes_max.max(2 * draft.copied_bytes), ..REPACKING };
        writer.repack(client, &mut draft, limits, CreateOptions::default()).await?;
    }
    Ok(draft)
}

fn has_same_state(one: &Manifest, other: &Manifest) -> bool {
    one.topics == other.topics
        && one.groups == other.groups
        && one.metadata == other.metadata
        && one.catalog == other.catalog
        && one.losses == other.losses
}
