//! Writes, reverts and loads the records of a streams group. Like those of share groups, they have keys that Kafka does not use.

use std::sync::Arc;

use tidemark_wire::streams::stored::{decode, encode};

use super::group::{Group, Step};
use crate::{
    coordinator::{Reader, RecordBytes, RecordError, Writer},
    group::GroupError,
};

const EPOCHS: i16 = 30_010;
const TOPOLOGY: i16 = 30_011;
const MEMBER: i16 = 30_012;
/// After a failed step, the deadlines are checked again this much later.
const RETRY_MS: i32 = 1000;

/// The part of a group that a record holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamsKey {
    Epochs,
    Topology,
    Member(String),
}

impl StreamsKey {
    /// Returns the group and the key, or `None` if the version belongs to another type of group.
    pub fn decode(version: i16, reader: &mut Reader<'_>) -> Result<Option<(String, Self)>, RecordError> {
        Ok(match version {
            EPOCHS => Some((reader.string()?, Self::Epochs)),
            TOPOLOGY => Some((reader.string()?, Self::Topology)),
            MEMBER => Some((reader.string()?, Self::Member(reader.string()?))),
            _ => None,
        })
    }
}

impl Group {
    fn key(&self, version: i16, member_id: Option<&str>) -> Result<Vec<u8>, RecordError> {
        let mut writer = Writer::new(version, false);
        writer.string(Some(&self.id), "the group id")?;
        member_id.into_iter().try_for_each(|id| writer.string(Some(id), "the member id"))?;
        Ok(writer.out)
    }

    /// Runs a step and passes its records to `write`, if it has any. If either fails, the group is as it was.
    pub(super) fn change<R, E: From<GroupError>>(
        &mut self,
        step: &Step<'_>,
        act: impl FnOnce(&mut Self, &Step<'_>) -> Result<R, E>,
        write: impl FnOnce(Vec<RecordBytes>) -> Result<(), GroupError>,
    ) -> Result<R, E> {
        let (epochs, topology) = (self.epochs.clone(), self.topology.clone());
        let result = act(self, step).and_then(|result| {
            let records = self.records(!Arc::ptr_eq(&topology, &self.topology), epochs != self.epochs);
            let records = records.map_err(|_| GroupError::Unknown)?;
            if !records.is_empty() {
                write(records)?;
            }
            Ok(result)
        });
        if result.is_err() {
            std::mem::take(&mut self.former).into_iter().for_each(|(id, member)| self.put(&id, member));
            if epochs != self.epochs || !Arc::ptr_eq(&topology, &self.topology) {
                (self.epochs, self.topology, self.checked) = (epochs, topology, None);
            }
            self.wakes_ms = self.wakes_ms.min(step.after(RETRY_MS));
        }
        self.former.clear();
        result
    }

    fn records(&self, with_topology: bool, with_epochs: bool) -> Result<Vec<RecordBytes>, RecordError> {
        let mut records = Vec::new();
        if with_topology {
            records.push((self.key(TOPOLOGY, None)?, Some(encode(&*self.topology)?)));
        }
        for id in self.former.keys() {
            records.push((self.key(MEMBER, Some(id))?, self.members.get(id).map(encode).transpose()?));
        }
        if with_epochs {
            records.push((self.key(EPOCHS, None)?, Some(encode(&self.epochs)?)));
        }
        Ok(records)
    }

    /// Returns the tombstones of an empty group.
    pub fn tombstones(&self) -> Result<Vec<RecordBytes>, RecordError> {
        [TOPOLOGY, EPOCHS].into_iter().map(|version| Ok((self.key(version, None)?, None))).collect()
    }

    /// Applies a stored record, and returns whether anything of the group remains.
    pub fn load(&mut self, key: StreamsKey, value: Option<&[u8]>) -> Result<bool, RecordError> {
        let unwritten = Self::new("");
        match (key, value) {
            (StreamsKey::Epochs, Some(value)) => self.epochs = decode(value)?,
            (StreamsKey::Epochs, None) => self.epochs = unwritten.epochs.clone(),
            (StreamsKey::Topology, value) => {
                self.topology = Arc::new(value.map(decode).transpose()?.unwrap_or_default())
            }
            (StreamsKey::Member(id), Some(value)) => drop(self.members.insert(id, decode(value)?)),
            (StreamsKey::Member(id), None) => drop(self.members.remove(&id)),
        }
        Ok(self.epochs != unwritten.epochs || self.topology != unwritten.topology || !self.members.is_empty())
    }
}
