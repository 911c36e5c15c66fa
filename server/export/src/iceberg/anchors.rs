//! Finds out whether a log still has the records that the table has read, and if not, from where on they may differ.
//!
//! Leader epochs cannot tell that, because two starts from one disk image use the same epoch for different records. The state
//! therefore has the offsets and checksums of a few records, at growing distances from the end.

use tidemark_client::{
    Bound, Client, Cursor, Event, Position, ReadError, TopicReader, TopicReaderConfig, admin::OffsetSpec,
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
        if let Ok(Some(checksum)) = checksum_at(client, part, offset).await {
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
async fn has(client: &Client, part: &Part, (offset, checksum): (i64, u32)) -> Result<bool, ReadError> {
    if offset >= part.end {
        return Ok(false);
    }
    match checksum_at(client, part, offset).await {
        // The table has read a record here, so this is another batch.
        Err(ReadError::Damaged { .. }) => Ok(false),
        found => Ok(found?.is_none_or(|found| found == checksum)),
    }
}

/// It covers the record as it is stored, which no setting and no schema changes.
async fn checksum_at(client: &Client, part: &Part, offset: i64) -> Result<Option<u32>, ReadError> {
    let [from, to] = [offset, offset + 1].map(|offset| {
        let position = Position { topic_id: part.start.topic_id, ..Position::at(offset) };
        Bound::Cursor(Cursor::from_iter([(part.partition, position)]))
    });
    let partitions = Some(vec![part.partition]);
    let config = TopicReaderConfig { partitions, from, to, fetch_bytes: 1, reads_ahead: false, ..Default::default() };
    let Some(Event::Record(_, record)) = TopicReader::open(client.clone(), &part.topic, config).await?.next().await?
    else {
        return Ok(None);
    };
    let [key, value] = [&record.key, &record.value].map(|bytes| bytes.as_deref().unwrap_or_default());
    Ok(Some([&record.timestamp_ms.to_be_bytes()[..], key, value].into_iter().fold(0, extend_checksum)))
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
