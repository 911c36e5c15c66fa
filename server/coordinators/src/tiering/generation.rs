//! Makes sure that this broker sees the cluster's store, and that no other cluster uses the same generation.
//!
//! A copied data directory knows that it is one. The image of a whole disk does not, so each broker also keeps an object
//! with the number of its start. If it finds a later start there, it marks the generation as shared, and every cluster
//! that reads the mark leaves the generation. The same happens if a running cluster finds its objects adopted by another.

use std::time::Duration;

use bytes::Bytes;
use tidemark_store::{ErrorKind, StoreError};
use tidemark_wire::{
    slice::generation_folder,
    tiering::{AlterStoreRequest, LEAVE, REGISTER},
};
use tokio::time::Instant;

use super::{
    Tiering,
    status::Activity,
    tiering::{Result, TieringError},
};
use crate::metadata::{Generations, MetadataRecord, RemoteRecord};

pub(super) const MARKER: &str = "marker";
/// The marker of an adopted generation has this text, and then the folder of its new owner.
pub(super) const ADOPTED: &str = "This folder was adopted by the cluster of the folder ";
/// The content of the marker of a generation that two clusters have used.
pub(super) const SHARED: &str = "Two clusters have used this folder.\n";
const CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// A broker deletes nothing for this many intervals after its start, so that its original can notice it.
const INTERVALS_BEFORE_DELETION: u32 = 3;
const IDENTITY_BYTES_MAX: usize = 256;

/// This broker's object in the store.
#[derive(Debug)]
pub(super) struct Claim {
    boot_epoch: i32,
    text: String,
    /// The generation that has the object, and since when.
    written: Option<(u64, Instant)>,
    /// The last check with its generation. All work within a tick shares it.
    checked: Option<(u64, Instant, Result)>,
}

impl Claim {
    pub fn new(boot_epoch: i32, nonce: u64) -> Self {
        Self { boot_epoch, text: format!("{boot_epoch} {nonce:016x}\n"), written: None, checked: None }
    }
}

pub(super) fn marker(generation: u64) -> String {
    format!("{}/{MARKER}", generation_folder(generation))
}

pub(super) fn adopted_by(generation: u64) -> String {
    format!("{ADOPTED}{}.\n", generation_folder(generation))
}

impl Tiering {
    fn check_interval(&self) -> Duration {
        CHECK_INTERVAL.min(self.config.delete_delay / (INTERVALS_BEFORE_DELETION + 1))
    }

    /// Repeats the check while there is no other work. `confirmed` is the generation of the last check, and its time.
    pub(super) async fn watch_generation(&self, confirmed: &mut Option<(u64, Instant)>) -> Result {
        let current = self.controller.image().remote().generations.current;
        let is_fresh = confirmed.is_some_and(|(known, at)| known == current && at.elapsed() < self.check_interval());
        if is_fresh && !self.is_failing(Activity::Check) {
            return Ok(());
        }
        let checked = self.confirm_all().await;
        *confirmed = checked.as_ref().ok().map(|generations| (generations.current, Instant::now()));
        if self.is_failing(Activity::Check) { checked.map(drop) } else { Ok(()) }
    }

    /// Returns the generations if this broker may write to the current one.
    pub(super) async fn confirm(&self) -> Result<Generations> {
        let mut claim = self.claim.lock().await;
        let generations = self.controller.image().remote().generations.clone();
        let current = generations.current;
        if current == 0 {
            return Err(TieringError::Changing);
        } else if generations.directories.get(&self.directory.0) != Some(&self.directory.1) {
            return Err(self.ask_controller(REGISTER, current));
        }
        let checked =
            match claim.checked.clone().filter(|(known, at, _)| *known == current && at.elapsed() < self.tick()) {
                Some((.., checked)) => checked,
                None => {
                    let checked = self.check_claim(&mut claim, current).await;
                    self.note(Activity::Check, &checked);
                    claim.checked = Some((current, Instant::now(), checked.clone()));
                    checked
                }
            };
        checked.map(|()| generations)
    }

    /// Also checks that no other cluster lays claim to the adopted generations.
    async fn confirm_all(&self) -> Result<Generations> {
        let generations = self.confirm().await?;
        let current = generations.current;
        for adopted in generations.owned().filter(|one| *one != current) {
            let text = self.read_if_present(&marker(adopted)).await?;
            if !text.is_empty() && text != adopted_by(current) {
                return Err(self.leave_shared(adopted, current).await);
            }
        }
        Ok(generations)
    }

    /// Tells the other cluster of a generation about this one. Both then delete nothing until the next adoption.
    async fn leave_shared(&self, shared: u64, current: u64) -> TieringError {
        let folder = generation_folder(shared);
        if let Err(error) = self.store.put(&marker(shared), SHARED.into()).await {
            return error.into();
        }
        tracing::warn!(folder, "another cluster also uses this folder of the store, so this one takes a new folder");
        self.ask_controller(LEAVE, current)
    }

    /// Returns no bytes if the object is missing.
    pub(super) async fn read_if_present(&self, name: &str) -> Result<Bytes> {
        match self.store.get(name, None).await {
            Err(error) if error.kind == ErrorKind::Missing => Ok(Bytes::new()),
            found => Ok(found?),
        }
    }

    /// Returns the generations if this broker may delete in those that the cluster owns.
    pub(super) async fn confirm_deletion(&self) -> Result<Generations> {
        let (written, wait) = (self.claim.lock().await.written, self.check_interval() * INTERVALS_BEFORE_DELETION);
        let (generation, _) = written.filter(|(_, since)| since.elapsed() >= wait).ok_or(TieringError::Changing)?;
        let mut generations =
            Some(self.confirm_all().await?).filter(|all| all.current == generation).ok_or(TieringError::Changing)?;
        // The recovery points of the earlier generations may still be needed for a while.
        if !self.has_waited_since(generations.adopted_ms) {
            generations.adopted_ms = 0;
        }
        Ok(generations)
    }

    async fn check_claim(&self, claim: &mut Claim, generation: u64) -> Result {
        let text = self.read_marker(generation).await?;
        if text == SHARED {
            return Err(self.ask_controller(LEAVE, generation));
        } else if text.starts_with(ADOPTED.as_bytes()) {
            return Err(self.leave_shared(generation, generation).await);
        }
        let name = format!("{}/brokers/{}", generation_folder(generation), self.directory.0);
        let found = self.read_if_present(&name).await?;
        if found != claim.text {
            let boot_epoch = str::from_utf8(&found).ok().and_then(|text| text.split(' ').next()?.parse::<i32>().ok());
            if boot_epoch >= Some(claim.boot_epoch) {
                return Err(self.leave_shared(generation, generation).await);
            }
            claim.written = None;
            self.store.put(&name, claim.text.clone().into()).await?;
        }
        claim.written = claim.written.filter(|(known, _)| *known == generation).or(Some((generation, Instant::now())));
        Ok(())
    }

    pub(super) async fn read_marker(&self, generation: u64) -> Result<Bytes> {
        let (name, url) = (marker(generation), self.store.url());
        match self.store.get(&name, None).await {
            Err(error) if error.kind == ErrorKind::Missing => {
                let cause = format!(
                    "{url} lacks the cluster's object {name}; every broker needs the same store in --remote, and a folder must be mounted; \
                     if it was mounted after its first use, copy into it the files that the mount hides"
                );
                Err(StoreError::new(ErrorKind::Refused, cause).into())
            }
            read => Ok(read?),
        }
    }

    /// Checks that this broker's store is the one in which a generation has its slices.
    #[doc(hidden)]
    pub async fn find_generation(&self, generation: u64) -> Result {
        if !self.found_generations.lock().contains(&generation) {
            self.read_marker(generation).await?;
            self.found_generations.lock().insert(generation);
        }
        Ok(())
    }

    /// Leaves a generation whose recovery point is ahead of the cluster, so that no new point supersedes it.
    #[doc(hidden)]
    pub fn leave_newer_generation(&self, generation: u64) {
        tracing::warn!(
            folder = generation_folder(generation),
            "the last recovery point has records that this cluster lacks, so it takes a new folder of the store"
        );
        self.ask_controller(LEAVE, generation);
    }

    fn ask_controller(&self, action: i8, generation: u64) -> TieringError {
        let (directory_id, identity) = self.directory.clone();
        self.request.send_replace(AlterStoreRequest { action, generation: generation as i64, directory_id, identity });
        TieringError::Changing
    }

    /// Returns the record with which the controller follows a broker's request.
    #[doc(hidden)]
    pub fn plan_request(known: &Generations, request: &AlterStoreRequest) -> Option<MetadataRecord> {
        if known.current == 0
            || known.current != request.generation as u64
            || request.identity.len() > IDENTITY_BYTES_MAX
        {
            return None;
        }
        let mut next = known.clone();
        let before = next.directories.insert(request.directory_id, request.identity.clone());
        if request.action == LEAVE || before.is_some_and(|before| before != request.identity) {
            next = known.of_copy();
        }
        (next != *known).then_some(MetadataRecord::Remote(RemoteRecord::Generations(next)))
    }

    /// If this broker must write the recovery points, returns their generation and whether the cluster owns all slices.
    pub async fn recovery_generation(&self) -> Option<(u64, bool)> {
        if !self.is_controller() || self.controller.image().restore().is_loading() {
            self.note(Activity::Point, &Ok(()));
            return None;
        }
        self.confirm().await.ok().map(|generations| (generations.current, generations.foreign().is_empty()))
    }
}
