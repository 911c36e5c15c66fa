//! The producer snapshot file: all producers, their open transactions, and transactions whose marker may be
//! uncommitted. One checksum covers the file, and a corrupt snapshot is ignored.

use std::{collections::VecDeque, io::IoSlice, path::Path};

use tidemark_record::FieldReader;

use super::{
    super::error::{LogError, at},
    Batch, Producer, ProducerStates,
};
use crate::os::{
    checksum,
    disk::{Disk, OpenMode, SharedFile},
};

const MAGIC: [u8; 8] = *b"TIDEPRO2";

impl ProducerStates {
    /// Writes a snapshot; the caller syncs it.
    pub fn write(&self, disk: &dyn Disk, path: &Path) -> Result<SharedFile, LogError> {
        let mut body = (self.transactions.ended().len() as u64).to_le_bytes().to_vec();
        for (first_offset, marker_offset) in self.transactions.ended() {
            body.extend_from_slice(&first_offset.to_le_bytes());
            body.extend_from_slice(&marker_offset.to_le_bytes());
        }
        let mut ids: Vec<&i64> = self.producers.keys().collect();
        ids.sort();
        for id in ids {
            self.producers[id].encode(*id, &mut body);
        }
        let crc = checksum::crc32c(&body).to_le_bytes();
        let file = at(path, disk.open(path, OpenMode::Create))?;
        at(path, file.write_all_at(&[IoSlice::new(&MAGIC), IoSlice::new(&crc), IoSlice::new(&body)], 0))?;
        Ok(file)
    }

    /// Reads a snapshot; `None` if it is missing or bad.
    pub fn read(disk: &dyn Disk, path: &Path) -> Option<Self> {
        let file = disk.open(path, OpenMode::Read).ok()?;
        let mut bytes = vec![0; usize::try_from(file.size().ok()?).ok()?];
        file.read_exact_at(&mut bytes, 0).ok()?;
        let mut body = FieldReader::new(bytes.strip_prefix(&MAGIC)?);
        if body.le::<u32>()? != checksum::crc32c(body.rest()) {
            return None;
        }
        let mut states = Self::default();
        for _ in 0..body.le::<u64>()? {
            let first_offset = body.le()?;
            states.transactions.note_end(first_offset, body.le()?);
        }
        while !body.is_empty() {
            let id = body.le()?;
            let producer = Producer::decode(&mut body)?;
            states.transactions.change(id, None, producer.txn_start_offset);
            states.producers.insert(id, producer);
        }
        Some(states)
    }
}

impl Producer {
    fn encode(&self, id: i64, body: &mut Vec<u8>) {
        body.extend_from_slice(&id.to_le_bytes());
        body.extend_from_slice(&self.epoch.to_le_bytes());
        body.extend_from_slice(&self.last_timestamp.to_le_bytes());
        body.extend_from_slice(&self.txn_start_offset.unwrap_or(-1).to_le_bytes());
        body.extend_from_slice(&self.coordinator_epoch.to_le_bytes());
        body.extend_from_slice(&self.last_marker_offset.to_le_bytes());
        body.push(self.batches.len() as u8);
        for batch in &self.batches {
            body.extend_from_slice(&batch.base_sequence.to_le_bytes());
            body.extend_from_slice(&batch.last_sequence.to_le_bytes());
            body.extend_from_slice(&batch.base_offset.to_le_bytes());
            body.extend_from_slice(&batch.last_offset.to_le_bytes());
            body.extend_from_slice(&batch.timestamp.to_le_bytes());
        }
    }

    fn decode(body: &mut FieldReader<'_>) -> Option<Self> {
        let epoch = body.le()?;
        let last_timestamp = body.le()?;
        let txn_start: i64 = body.le()?;
        let coordinator_epoch = body.le()?;
        let last_marker_offset = body.le()?;
        let count = body.byte()?;
        let batches: Option<VecDeque<Batch>> = (0..count).map(|_| read_batch(body)).collect();
        let txn_start_offset = (txn_start >= 0).then_some(txn_start);
        let batches = batches?;
        Some(Self {
            last_timestamp,
            txn_start_offset,
            coordinator_epoch,
            last_marker_offset,
            batches,
            ..Self::new(epoch)
        })
    }
}

fn read_batch(body: &mut FieldReader<'_>) -> Option<Batch> {
    Some(Batch {
        base_sequence: body.le()?,
        last_sequence: body.le()?,
        base_offset: body.le()?,
        last_offset: body.le()?,
        timestamp: body.le()?,
    })
}
