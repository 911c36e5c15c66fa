//! A reader's position in a topic: the last offset that it has received from each partition, as in `0:15,1:7`. For a
//! single partition this equals the record's position. The client stores the cursor, and the bridge keeps no state.

use std::{collections::BTreeMap, fmt};

/// The last received offset by partition. It is -1 or absent if the reader has received nothing from a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Cursor(BTreeMap<i32, i64>);

impl Cursor {
    /// Returns `None` if the text is not a cursor.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut seen = BTreeMap::new();
        for place in text.split(',') {
            let (partition, offset) = place.trim().split_once(':')?;
            let partition = partition.parse().ok().filter(|partition: &i32| *partition >= 0)?;
            let offset = offset.parse().ok().filter(|offset| (-1..i64::MAX).contains(offset))?;
            if seen.insert(partition, offset).is_some() {
                return None;
            }
        }
        Some(Self(seen))
    }

    /// The offset at which to continue, or `None` if the cursor does not have the partition.
    pub(crate) fn next_offset(&self, partition: i32) -> Option<i64> {
        self.0.get(&partition).map(|seen| seen + 1)
    }

    /// The highest partition in it.
    pub(crate) fn partition_max(&self) -> Option<i32> {
        self.0.last_key_value().map(|(partition, _)| *partition)
    }
}

impl FromIterator<(i32, i64)> for Cursor {
    /// Takes partitions with the offsets at which to continue.
    fn from_iter<I: IntoIterator<Item = (i32, i64)>>(next_offsets: I) -> Self {
        Self(next_offsets.into_iter().map(|(partition, next)| (partition, next - 1)).collect())
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Unread partitions are omitted, but a cursor needs at least one entry.
        let begun = self.0.iter().filter(|(_, seen)| **seen >= 0);
        let first = self.0.iter().take(usize::from(self.0.values().all(|seen| *seen < 0)));
        for (at, (partition, seen)) in first.chain(begun).enumerate() {
            write!(f, "{}{partition}:{seen}", if at == 0 { "" } else { "," })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_round_trip() {
        let cursor: Cursor = [(0, 16), (1, 0), (7, 8)].into_iter().collect();
        assert_eq!(cursor.to_string(), "0:15,7:7");
        let read = Cursor::parse("0:15, 7:7").unwrap();
        assert_eq!([0, 1, 7].map(|partition| read.next_offset(partition)), [Some(16), None, Some(8)]);
        assert_eq!(read.partition_max(), Some(7));
        let new: Cursor = [(0, 0), (1, 0)].into_iter().collect();
        assert_eq!((new.to_string().as_str(), Cursor::parse("0:-1").unwrap().next_offset(0)), ("0:-1", Some(0)));
    }

    #[test]
    fn invalid_cursors_are_rejected() {
        for text in ["", "0", "0:", ":1", "0:1,", "0:1,0:2", "-1:0", "0:-2", "x:1", "0:9223372036854775807", "0:1;1:2"]
        {
            assert_eq!(Cursor::parse(text), None, "{text}");
        }
    }
}
