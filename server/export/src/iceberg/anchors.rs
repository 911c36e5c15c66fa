//! Finds out whether a log still has the records that the table has read, and if not, from where on they may differ.
//!
//! Leader epochs cannot tell that, because two starts from one disk image use the same epoch for different records. The state
//! therefore has the offsets and checksums of a few records, at growing distances from the end.

use std::ops::Range;

use tidemark_client::{
    Bound, Client, Cursor, Event, Isolation, Position, ReadError, TopicReader, TopicReaderConfig, admin::OffsetSpec,
};
use tidemark_record::batch::extend_checksum;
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
    /// Notes the last record that a step has read. It gets no anchor if it cannot be read again.
    pub async fn note_row(&mut self, client: &Client, part: &Part, offset: i64) {
        self.rows_end = self.rows_end.max(offset + 1);
        if let Ok(Some(checksum)) = first_checksum(client, part, offset..offset + 1).await {
            self.add_anchor(offset, checksum);
        }
    }

    fn add_anchor(&mut self, offset: i64, checksum: u32) {
        self.anchors.retain(|(known, _)| *known < offset);
        self.anchors.push((offset, checksum));
        for index in (1..self.anchors.len() - 1).rev() {
            let [older, newer] = [index - 1, index + 1].map(|index| offset - self.anchors[index].0);
            if older <= newer.saturating_mul(SPREAD) {
                self.anchors.remove(index);
            }
        }
    }

    /// Moves the position back if the log differs from what the table has read. `restored_end` is the end of the partition in
    /// the backup from which it comes, or 0.
    pub async fn check(&mut self, client: &Client, part: &Part, restored_end: i64) -> Result<(), ReadError> {
        if self.offset == 0 {
            return Ok(());
        }
        let earliest = client.list_offset(&part.topic, part.partition, OffsetSpec::Earliest).await?.offset.unwrap_or(0);
        let mut kept = self.anchors.len();
        while kept > 0 && !has(client, part, earliest, self.anchors[kept - 1]).await? {
            kept -= 1;
        }
        let after_anchor = self.anchors[..kept].last().map_or(0, |(offset, _)| offset + 1).max(earliest);
        // Behind the last row, the table has passed only markers and aborted records.
        let passed = after_anchor.max(restored_end)..self.offset;
        if kept < self.anchors.len() || self.offset > part.end || first_checksum(client, part, passed).await?.is_some()
        {
            self.anchors.truncate(kept);
            self.offset = self.offset.min(after_anchor);
            self.epoch = None;
        }
        Ok(())
    }
}

/// A record below the start of the log counts as present, because nothing before it can be read again. One that compaction
/// has removed does not, because it cannot vouch for those before it.
async fn has(client: &Client, part: &Part, earliest: i64, (offset, checksum): (i64, u32)) -> Result<bool, ReadError> {
    Ok(offset < earliest
        || offset < part.end && first_checksum(client, part, offset..offset + 1).await? == Some(checksum))
}

/// Returns the checksum of the first committed record in a range, unless its batch is damaged. It covers the record as it is
/// stored, which no setting and no schema changes.
async fn first_checksum(client: &Client, part: &Part, offsets: Range<i64>) -> Result<Option<u32>, ReadError> {
    if offsets.is_empty() {
        return Ok(None);
    }
    let [from, to] = [offsets.start, offsets.end].map(|offset| {
        let position = Position { topic_id: part.start.topic_id, ..Position::at(offset) };
        Bound::Cursor(Cursor::from_iter([(part.partition, position)]))
    });
    let config = TopicReaderConfig {
        partitions: Some(vec![part.partition]),
        from,
        to,
        isolation: Isolation::ReadCommitted,
        fetch_bytes: 1,
        reads_ahead: false,
        ..TopicReaderConfig::default()
    };
    let mut reader = TopicReader::open(client.clone(), &part.topic, config).await?;
    loop {
        match reader.next().await {
            Ok(Some(Event::Record(_, record))) => {
                let [key, value] = [&record.key, &record.value].map(|bytes| bytes.as_deref().unwrap_or_default());
                let parts = [&record.timestamp_ms.to_be_bytes()[..], key, value];
                return Ok(Some(parts.into_iter().fold(0, extend_checksum)));
            }
            Ok(Some(Event::Missed(_))) => {}
            Ok(None) | Err(ReadError::Damaged { .. }) => return Ok(None),
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_anchors_lie_close_behind_every_offset() {
        let mut place = Place::default();
        (0..100_000).for_each(|round| place.add_anchor(round * 100, 0));
        let end = place.anchors.last().unwrap().0 + 1;
        assert!(place.anchors.len() < 24, "{:?}", place.anchors);
        for lost in [1, 10, 100, 1000, 10_000].map(|rounds| rounds * 100) {
            let behind = place.anchors.iter().map(|(offset, _)| end - offset).filter(|back| *back > lost).min();
            assert!(behind.unwrap() <= SPREAD * lost + 1, "{lost} {:?}", place.anchors);
        }
    }
}
