//! Lets a backup continue with the packs of an interrupted run.
//!
//! Before a run uploads a pack, it stores a receipt with the same name. The receipt says how far the pack brings each
//! partition, and proves that the pack was written for an unfinished backup in this very folder.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tidemark_system::Mutex;

use super::{
    folder::unless_archived,
    pack::{Pack, PackName},
    writer::{Draft, Writer},
};
use crate::{
    backup::{Progress, create::RESUMES, manifest::sha256, retry::run_all, step::Step},
    error::Result,
};

/// Release 0.2.0 passes over a folder whose name begins with an underscore.
const FOLDER: &str = "_unfinished";

#[derive(Serialize, Deserialize)]
struct Receipt {
    /// A copy in another folder proves nothing, because the original run may have completed since.
    url: String,
    /// The backup on which the run builds, and the keys with which it encrypts.
    basis: String,
    /// The pack with the batches before these.
    previous: Option<PackName>,
    pack: Pack,
    /// A pack that only replaces others has none.
    steps: Vec<Step>,
}

/// What a run knows about the receipts.
#[derive(Default)]
pub(super) struct Receipts {
    /// Those that may exist.
    names: Mutex<BTreeSet<PackName>>,
    /// The last pack with steps.
    previous: Mutex<Option<PackName>>,
    /// The packs of other runs. The next manifest uses or retires each of them.
    pub left_behind: Vec<PackName>,
}

fn path(name: PackName) -> String {
    format!("{FOLDER}/{}", name.file_name())
}

/// Returns the longest row of receipts in which each follows the one before it.
fn longest_chain(mut receipts: BTreeMap<PackName, Receipt>) -> Vec<Receipt> {
    let mut followers = BTreeMap::<_, Vec<_>>::new();
    for (name, receipt) in &receipts {
        followers.entry(receipt.previous).or_default().push(Some(*name));
    }
    let mut queue = std::collections::VecDeque::from([None]);
    let mut last = None;
    while let Some(name) = queue.pop_front() {
        queue.extend(followers.remove(&name).unwrap_or_default());
        last = name;
    }
    let mut chain = Vec::new();
    while let Some(name) = last
        && let Some(receipt) = receipts.remove(&name)
    {
        last = receipt.previous;
        chain.push(receipt);
    }
    chain.reverse();
    chain
}

impl Writer {
    fn basis(&self) -> String {
        format!("{} {}", self.base().map_or("", |base| &base.id), self.recipients.digests().join(" "))
    }

    /// Adds the packs of interrupted runs to a draft, and makes this writer store receipts.
    pub async fn resume(&mut self, draft: &mut Draft, progress: Progress<'_>) -> Result {
        let listed = self.folder.0.list(FOLDER).await?.objects;
        let names: BTreeSet<_> = listed.iter().filter_map(|object| PackName::parse(&object.name)).collect();
        let mut found = self.read_receipts(&names).await?;
        let left_behind = found.keys().copied().collect();
        let basis = self.basis();
        found.retain(|name, one| name.0 == self.next_number() && one.basis == basis && !one.steps.is_empty());
        let mut previous = None;
        for Receipt { pack, steps, .. } in longest_chain(found) {
            self.load(&pack, progress).await?;
            for mut step in steps {
                let known = step.partition_in(&mut draft.manifest);
                if known.files.iter().any(|file| file.number == step.file.number) {
                    // The size of the series still includes the sections from its earlier start on.
                    step.rest.start = known.start;
                }
                step.apply(&mut draft.manifest);
            }
            previous = Some(pack.name);
            draft.manifest.catalog.packs.push(pack);
        }
        if previous.is_some() {
            draft.notes.push(RESUMES.to_owned());
        }
        self.receipts = Some(Receipts { names: Mutex::new(names), previous: Mutex::new(previous), left_behind });
        Ok(())
    }

    /// Returns the intact receipts of the packs that exist, and that no manifest mentions.
    async fn read_receipts(&self, names: &BTreeSet<PackName>) -> Result<BTreeMap<PackName, Receipt>> {
        let mut wanted = &self.unmentioned_packs() & names;
        wanted.retain(|name| name.0 <= self.next_number());
        if wanted.is_empty() {
            return Ok(BTreeMap::new());
        }
        let sizes = &self.folder.pack_sizes().await?;
        let found = &Mutex::new(BTreeMap::new());
        let read = |name: PackName| async move {
            let bytes = unless_archived(self.folder.get(&path(name), None).await)?.unwrap_or_default();
            let parts = str::from_utf8(&bytes).unwrap_or_default().split_once('\n');
            if let Some((_, body)) = parts.filter(|(digest, body)| *digest == sha256(body.as_bytes()))
                && let Ok(receipt) = serde_json::from_str::<Receipt>(body)
                && receipt.url == self.folder.0.url()
                && receipt.pack.name == name
                && sizes.get(&name) == Some(&receipt.pack.bytes)
            {
                found.lock().insert(name, receipt);
            }
            Ok(())
        };
        run_all(wanted.into_iter().map(read).collect()).await?;
        Ok(std::mem::take(&mut *found.lock()))
    }

    /// Stores the receipt for a pack that is about to be uploaded.
    pub async fn announce(&self, pack: &Pack, steps: Vec<Step>) -> Result {
        let Some(receipts) = &self.receipts else { return Ok(()) };
        let previous = *receipts.previous.lock();
        if !steps.is_empty() {
            *receipts.previous.lock() = Some(pack.name);
        }
        receipts.names.lock().insert(pack.name);
        let receipt = Receipt { url: self.folder.0.url(), basis: self.basis(), previous, pack: pack.clone(), steps };
        let body = serde_json::to_string(&receipt).unwrap_or_default();
        Ok(self.folder.0.put(&path(pack.name), format!("{}\n{body}", sha256(body.as_bytes())).into()).await?)
    }

    /// Deletes the receipts that a manifest has settled. One that stays does no harm, so a failure does not matter.
    pub async fn delete_receipts(&self) {
        let Some(receipts) = &self.receipts else { return };
        let mut settled = &*receipts.names.lock() - &self.unmentioned_packs();
        settled.retain(|name| name.0 < self.next_number());
        let delete = |name| async move { Ok(self.folder.0.delete(&path(name)).await?) };
        let _ = run_all(settled.into_iter().map(delete).collect()).await;
    }
}
