//! Which objects in the store belong to this cluster.
//!
//! A restored or copied cluster has the ids and perhaps the leader epochs of its original. Each therefore writes into
//! the folder of its own generation, and deletes in another only after an operator has adopted that.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::{FieldReader, FieldWriter};

/// The generations that a cluster knows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Generations {
    /// The one into which it writes, or 0 until the controller has drawn one.
    pub current: u64,
    /// Those that it comes from, the oldest first.
    pub earlier: Vec<u64>,
    /// When an operator has adopted them, or 0.
    pub adopted_ms: i64,
    /// The data directories that have used the current generation, each with what tells it from a copy.
    pub directories: BTreeMap<Uuid, String>,
}

impl Generations {
    /// Returns the state of a copy of this cluster.
    pub fn of_copy(&self) -> Self {
        Self { earlier: self.all().collect(), ..Self::default() }
    }

    /// Returns all generations, the oldest first.
    pub fn all(&self) -> impl DoubleEndedIterator<Item = u64> {
        self.earlier.iter().copied().chain((self.current != 0).then_some(self.current))
    }

    /// Returns the earlier generations, unless they are adopted.
    pub fn foreign(&self) -> &[u64] {
        if self.adopted_ms == 0 { &self.earlier } else { &[] }
    }

    /// Returns those in which the cluster may delete.
    pub fn owned(&self) -> impl Iterator<Item = u64> {
        self.all().skip(self.foreign().len())
    }
}

/// A change of [`Remote`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RemoteRecord {
    /// Replaces the generations.
    Generations(Generations),
    /// Notes a deleted topic that may have objects, with the time from which their delay counts, or 0 before that is known.
    DeletedTopic(Uuid, i64),
    /// The objects of a deleted topic are gone.
    EmptiedTopic(Uuid),
}

/// What the metadata knows about the store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Remote {
    /// The generations.
    pub generations: Generations,
    /// See [`RemoteRecord::DeletedTopic`].
    pub deleted_topics: rpds::RedBlackTreeMapSync<Uuid, i64>,
}

impl Remote {
    /// Whether this cluster or its original has had a store.
    pub fn is_used(&self) -> bool {
        self.generations.all().next().is_some()
    }

    pub(super) fn apply(&mut self, record: &RemoteRecord) {
        match record {
            RemoteRecord::Generations(generations) => self.generations.clone_from(generations),
            RemoteRecord::DeletedTopic(id, since_ms) => self.deleted_topics.insert_mut(*id, *since_ms),
            RemoteRecord::EmptiedTopic(id) => _ = self.deleted_topics.remove_mut(id),
        }
    }

    pub(super) fn to_records(&self) -> impl Iterator<Item = RemoteRecord> {
        let generations =
            (self.generations != Generations::default()).then(|| RemoteRecord::Generations(self.generations.clone()));
        generations
            .into_iter()
            .chain(self.deleted_topics.iter().map(|(id, since_ms)| RemoteRecord::DeletedTopic(*id, *since_ms)))
    }
}

impl RemoteRecord {
    pub(super) fn write(&self, out: &mut FieldWriter) {
        match self {
            Self::Generations(Generations { current, earlier, adopted_ms, directories }) => {
                out.byte(0);
                out.long(*current as i64);
                out.list(earlier, |out, generation| out.long(*generation as i64));
                out.long(*adopted_ms);
                out.list(&Vec::from_iter(directories), |out, (id, identity)| {
                    out.uuid(id);
                    out.text(identity);
                });
            }
            Self::DeletedTopic(id, since_ms) => {
                out.byte(1);
                out.uuid(id);
                out.long(*since_ms);
            }
            Self::EmptiedTopic(id) => {
                out.byte(2);
                out.uuid(id);
            }
        }
    }

    pub(super) fn read(body: &mut FieldReader) -> Option<Self> {
        Some(match body.byte()? {
            0 => Self::Generations(Generations {
                current: body.be()?,
                earlier: body.list(8, FieldReader::be)?,
                adopted_ms: body.long()?,
                directories: body.list(18, |body| Some((body.uuid()?, body.text()?)))?.into_iter().collect(),
            }),
            1 => Self::DeletedTopic(body.uuid()?, body.long()?),
            2 => Self::EmptiedTopic(body.uuid()?),
            _ => return None,
        })
    }
}
