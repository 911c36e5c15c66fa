//! How far a run has copied one partition. The next run applies such steps to the last backup, and continues from there.
//!
//! `journal` stores them in format 1, and `bucket/resume` in format 2.

use serde::{Deserialize, Serialize};

use super::{
    Manifest,
    copy::Place,
    data_file::DataFile,
    manifest::{Partition, Topic},
};

#[derive(Serialize, Deserialize)]
pub(super) struct Step {
    pub topic: String,
    pub id: String,
    pub index: u16,
    /// The number and the size of the file before `file`.
    after: Option<(u64, u64)>,
    pub file: DataFile,
    /// The partition without its files.
    pub rest: Partition,
}

impl Step {
    /// Describes a partition whose files will be followed by `file`.
    pub fn new(((topic, id), index): Place<'_>, partition: &Partition, file: DataFile) -> Self {
        let rest = Partition {
            start: partition.start,
            end: partition.end,
            unreadable: partition.unreadable.clone(),
            periods: partition.periods.clone(),
            ..Partition::default()
        };
        let after = partition.files.last().map(|last| (last.number, last.bytes));
        Self { topic: topic.to_owned(), id: id.to_string(), index: index as u16, after, file, rest }
    }

    /// Does nothing unless the manifest has the whole file that this step follows.
    pub fn apply(self, manifest: &mut Manifest) {
        let partition = self.partition_in(manifest);
        let before = partition.files.iter().rposition(|file| Some((file.number, file.bytes)) == self.after);
        if before.is_none() && self.after.is_some() {
            return;
        }
        let mut files = std::mem::take(&mut partition.files);
        files.truncate(before.map_or(0, |place| place + 1));
        files.push(self.file);
        *partition = Partition { files, ..self.rest };
    }

    /// Returns the step's partition, after adding it if it is new.
    pub fn partition_in<'a>(&self, manifest: &'a mut Manifest) -> &'a mut Partition {
        let topics = &mut manifest.topics;
        let empty = Topic { name: self.topic.clone(), id: self.id.clone(), is_volatile: false, partitions: Vec::new() };
        let place = topics.partition_point(|topic| topic.name < self.topic);
        match topics.get_mut(place).filter(|topic| topic.name == self.topic) {
            Some(topic) if topic.id == self.id => {}
            Some(topic) => *topic = empty,
            None => topics.insert(place, empty),
        }
        let partitions = &mut topics[place].partitions;
        let index = usize::from(self.index);
        partitions.resize(partitions.len().max(index + 1), Partition::default());
        &mut partitions[index]
    }
}
