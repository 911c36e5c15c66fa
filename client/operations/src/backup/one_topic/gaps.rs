//! The records that a restore cannot bring back. Each of them ends it, unless the operator has accepted that.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::atomic::{AtomicI64, Ordering::Relaxed},
};

use tidemark_system::Mutex;

use crate::{
    backup::{Manifest, target::Target},
    error::{Result, refused},
};

pub(in crate::backup) struct Gaps {
    are_accepted: bool,
    sentences: Mutex<Vec<String>>,
    /// The cause of the damage that each partition has reached. The next intact batch shows where it ends.
    unended: Mutex<BTreeMap<i32, String>>,
    /// The records that turned out to be unreadable, although the plan has counted them.
    pub unreadable: AtomicI64,
}

impl Gaps {
    pub fn new(are_accepted: bool) -> Self {
        Self { are_accepted, sentences: Mutex::default(), unended: Mutex::default(), unreadable: 0.into() }
    }

    pub fn add(&self, partition: i32, offsets: Range<i64>, cause: &str) -> Result {
        self.add_doubt(format!(
            "offsets {} to {} of partition {partition} cannot be restored, because {cause}",
            offsets.start,
            offsets.end - 1
        ))
    }

    pub fn add_unreadable(&self, partition: i32, offsets: Range<i64>, cause: &str) -> Result {
        self.unreadable.fetch_add(offsets.end - offsets.start, Relaxed);
        self.add(partition, offsets, cause)
    }

    pub fn begin_damage(&self, partition: i32, cause: String) {
        self.unended.lock().entry(partition).or_insert(cause);
    }

    /// Reports the offsets that damage has taken from a backup's partition before this one.
    pub fn end_damage(&self, target: &Target<'_>, offset: i64) -> Result {
        let lost = target.end.max(target.partition.start)..offset;
        let cause = self.unended.lock().remove(&target.index).filter(|_| !lost.is_empty());
        cause.map_or(Ok(()), |cause| self.add_unreadable(target.index, lost, &cause))
    }

    pub fn add_those_of(&self, backup: &Manifest) -> Result {
        backup.gaps().try_for_each(|gap| self.add_doubt(format!("backup {} lacks {gap}", backup.number)))
    }

    pub fn add_doubt(&self, sentence: String) -> Result {
        if !self.are_accepted {
            return Err(refused(sentence, "correct that if you can, or add --force to restore the rest"));
        }
        self.sentences.lock().push(format!("warning: {sentence}"));
        Ok(())
    }

    pub fn warnings(&self) -> Vec<String> {
        self.sentences.lock().clone()
    }
}
