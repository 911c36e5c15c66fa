//! Finds out whether a log still has the records that the table has read, and if not, from where on they may differ.
//!
//! Leader epochs cannot tell that, because two starts from one disk image use the same epoch for different records. The state
//! therefore has the offsets and timestamps of a few records, at growing distances from the end.

use tidemark_client::{Bound, Client, Event, ReadError, TopicReader, TopicReaderConfig, admin::OffsetSpec};
use tidemark_table::Part;

use super::state::{Place, Topic};

/// The table reads at most about this many times the offsets again that a log has lost.
const SPREAD: i64 = 4;

impl Topic {
    /// A restore needs no anchors, because the cluster knows where its backup has ended.
    pub fn return_to_backup(&mut self, epoch: i32, ends: &[i64]) {
        self.restored_epoch = epoch;
        for (partition, place) in &mut self.partitions {
            place.offset = place.offset.min(ends.get(*partition as usize).copied().unwrap_or(0));
            place.epoch = None;
            place.anchors.retain(|(offset, _)| *offset < place.offset);
        }
    }
}

impl Place {
    /// Notes the last record that a step has read.
    pub fn note_row(&mut self, offset: i64, timestamp_ms: i64) {
        self.rows_end = self.rows_end.max(offset + 1);
        self.anchors.retain(|(known, _)| *known < offset);
        self.anchors.push((offset, timestamp_ms));
        for index in (1..self.anchors.len() - 1).rev() {
            let [older, newer] = [index - 1, index + 1].map(|index| offset - self.anchors[index].0);
            if older <= newer.saturating_mul(SPREAD) {
                self.anchors.remove(index);
            }
        }
    }

    /// Moves the position back behind the newest anchor that the log has, unless that is the last one.
    pub async fn check(&mut self, client: &Client, part: &Part) -> Result<(), ReadError> {
        let mut kept = self.anchors.len();
        while kept > 0 && !has(client, part, self.anchors[kept - 1]).await? {
            kept -= 1;
        }
        if kept == self.anchors.len() && self.offset <= part.end {
            return Ok(());
        }
        let earliest = client.list_offset(&part.topic, part.partition, OffsetSpec::Earliest).await?.offset;
        self.anchors.truncate(kept);
        let after_anchor = self.anchors.last().map(|(offset, _)| offset + 1);
        self.offset = after_anchor.max(earliest).unwrap_or(0).min(self.offset);
        self.epoch = None;
        Ok(())
    }
}

/// A record that retention or compaction has removed counts as present.
async fn has(client: &Client, part: &Part, (offset, timestamp_ms): (i64, i64)) -> Result<bool, ReadError> {
    if offset >= part.end {
        return Ok(false);
    }
    let config = TopicReaderConfig {
        partitions: Some(vec![part.partition]),
        from: Bound::Offset(offset),
        to: Bound::Offset(offset + 1),
        fetch_bytes: 1,
        reads_ahead: false,
        ..TopicReaderConfig::default()
    };
    Ok(match TopicReader::open(client.clone(), &part.topic, config).await?.next().await {
        Ok(Some(Event::Record(_, record))) => record.timestamp_ms == timestamp_ms,
        // The table has read a record here, so this is another batch.
        Err(ReadError::Damaged { .. }) => false,
        other => other.map(|_| true)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_anchors_lie_close_behind_every_offset() {
        let mut place = Place::default();
        (0..100_000).for_each(|round| place.note_row(round * 100, 0));
        assert!(place.anchors.len() < 24, "{:?}", place.anchors);
        for lost in [1, 10, 100, 1000, 10_000].map(|rounds| rounds * 100) {
            let behind =
                place.anchors.iter().map(|(offset, _)| place.rows_end - offset).filter(|back| *back > lost).min();
            assert!(behind.unwrap() <= SPREAD * lost + 1, "{lost} {:?}", place.anchors);
        }
    }
}
