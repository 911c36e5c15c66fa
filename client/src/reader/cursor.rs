//! A reader's position in one partition, and in a whole topic. The text of a cursor is a format that clients store.
//!
//! ```text
//! plain    0:15,1:7     the last offset that was received from each partition, or -1
//! compact  Base64url of: version 1, topic id (16 bytes, zero if unknown), count, and three columns: the differences
//!                        between the partition numbers, the next offsets, and the leader epochs (-1 if unknown)
//! ```
//!
//! Numbers are Kafka's signed varints. A column has each value's difference from the previous one, and a zero is
//! followed by the number of further zeros. A partition thus takes up to three bytes if its offset is within a million
//! of its neighbour's, and unused partitions take none.

use std::{collections::BTreeMap, fmt, str::FromStr};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use tidemark_record::varint;
use uuid::Uuid;

const VERSION: u8 = 1;
/// A short text can describe many partitions, so their number has its own limit.
const PARTITIONS_MAX: usize = 100_000;

/// Where reading continues in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Position {
    /// The topic to which the offset refers. With `None`, it refers to whichever topic has the name.
    pub topic_id: Option<Uuid>,
    /// The next offset to read.
    pub offset: i64,
    /// A leader epoch in which the log reached the offset. It reveals a log that has lost its end since.
    pub leader_epoch: Option<i32>,
}

impl Position {
    /// Creates a position without a topic id and a leader epoch.
    pub fn at(offset: i64) -> Self {
        Self { offset, ..Self::default() }
    }
}

/// Where reading continues in the partitions of a topic. It converts to and from text that is safe in a URL.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cursor(BTreeMap<i32, Position>);

/// A text that is not a cursor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the text is not a complete cursor")]
pub struct InvalidCursor;

impl Cursor {
    /// Returns the id of the topic, unless the cursor is in the plain form or the cluster has no topic ids.
    pub fn topic_id(&self) -> Option<Uuid> {
        self.0.values().next()?.topic_id
    }

    /// Returns the position in a partition. A reader starts at offset 0 in a partition that its cursor does not have.
    pub fn position(&self, partition: i32) -> Option<Position> {
        self.0.get(&partition).copied()
    }

    /// Returns the partitions in ascending order.
    pub fn partitions(&self) -> impl DoubleEndedIterator<Item = i32> {
        self.0.keys().copied()
    }

    /// Returns the plain form, which people can edit. It has neither the topic id nor the leader epochs.
    pub fn to_plain(&self) -> String {
        let places = self.0.iter().map(|(partition, position)| format!("{partition}:{}", position.offset - 1));
        places.collect::<Vec<_>>().join(",")
    }

    fn from_plain(text: &str) -> Option<Self> {
        let mut positions = BTreeMap::new();
        for place in text.split(',') {
            let (partition, offset) = place.trim().split_once(':')?;
            let partition = partition.parse().ok().filter(|partition: &i32| *partition >= 0)?;
            let offset: i64 = offset.parse().ok().filter(|offset| (-1..i64::MAX).contains(offset))?;
            if positions.insert(partition, Position::at(offset + 1)).is_some() {
                return None;
            }
        }
        Some(Self(positions))
    }

    fn from_compact(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text.trim()).ok()?;
        let (id, mut rest) = bytes.strip_prefix(&[VERSION])?.split_first_chunk()?;
        let topic_id = Some(Uuid::from_bytes(*id)).filter(|id| !id.is_nil());
        let count = usize::try_from(varint::read_i64(&mut rest)?).ok().filter(|count| *count <= PARTITIONS_MAX)?;
        let mut column = || read_column(&mut rest, count);
        let (steps, offsets, epochs) = (column()?, column()?, column()?);
        let (mut positions, mut partition) = (Vec::with_capacity(count), -1_i32);
        for ((step, offset), epoch) in steps.into_iter().zip(offsets).zip(epochs) {
            partition = partition.checked_add(i32::try_from(step).ok().filter(|step| *step > 0)?)?;
            let leader_epoch = Some(i32::try_from(epoch).ok()?).filter(|epoch| *epoch >= 0);
            positions.push((partition, (offset >= 0).then_some(Position { topic_id, offset, leader_epoch })?));
        }
        rest.is_empty().then(|| positions.into_iter().collect())
    }
}

impl FromIterator<(i32, Position)> for Cursor {
    /// Takes the positions of partitions of one topic.
    fn from_iter<I: IntoIterator<Item = (i32, Position)>>(positions: I) -> Self {
        Self(positions.into_iter().collect())
    }
}

impl FromStr for Cursor {
    type Err = InvalidCursor;

    /// Reads either form.
    fn from_str(text: &str) -> Result<Self, InvalidCursor> {
        if text.contains(':') { Self::from_plain(text) } else { Self::from_compact(text) }.ok_or(InvalidCursor)
    }
}

impl fmt::Display for Cursor {
    /// Writes the compact form.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = [&[VERSION][..], self.topic_id().unwrap_or_default().as_bytes()].concat();
        varint::write_i64(&mut bytes, self.0.len() as i64);
        let steps = self.partitions().map(i64::from).scan(-1, |last, next| Some(next - std::mem::replace(last, next)));
        write_column(&mut bytes, steps);
        write_column(&mut bytes, self.0.values().map(|position| position.offset));
        write_column(&mut bytes, self.0.values().map(|position| position.leader_epoch.unwrap_or(-1).into()));
        f.write_str(&URL_SAFE_NO_PAD.encode(bytes))
    }
}

fn write_column(out: &mut Vec<u8>, values: impl Iterator<Item = i64>) {
    let (mut values, mut previous) = (values.peekable(), 0_i64);
    while let Some(value) = values.next() {
        varint::write_i64(out, value.wrapping_sub(previous));
        if value == previous {
            varint::write_i64(out, std::iter::from_fn(|| values.next_if_eq(&value)).count() as i64);
        }
        previous = value;
    }
}

fn read_column(bytes: &mut &[u8], count: usize) -> Option<Vec<i64>> {
    let (mut values, mut value) = (Vec::new(), 0_i64);
    while values.len() < count {
        let difference = varint::read_i64(bytes)?;
        let more = if difference == 0 { usize::try_from(varint::read_i64(bytes)?).ok()? } else { 0 };
        value = value.wrapping_add(difference);
        values.resize(values.len().checked_add(more).filter(|len| *len < count)? + 1, value);
    }
    Some(values)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn cursor(places: impl IntoIterator<Item = (i32, (i64, Option<i32>))>) -> Cursor {
        let position = |(offset, leader_epoch)| Position { topic_id: Some(Uuid::from_u128(7)), offset, leader_epoch };
        places.into_iter().map(|(partition, place)| (partition, position(place))).collect()
    }

    proptest! {
        #[test]
        fn cursors_round_trip_and_a_part_of_one_is_refused(
            places in prop::collection::btree_map(
                prop_oneof![0..20, 0..i32::MAX],
                (prop_oneof![0..3_i64, 0..=i64::MAX], prop::option::of(prop_oneof![0..2, 0..i32::MAX])),
                1..30,
            ),
            cut: usize,
        ) {
            let (cursor, text) = (cursor(places.clone()), cursor(places).to_string());
            prop_assert_eq!(text[..cut % text.len()].parse::<Cursor>(), Err(InvalidCursor));
            prop_assert_eq!(text.parse(), Ok(cursor));
        }

        #[test]
        fn no_bytes_cause_a_panic(tail in prop::collection::vec(prop_oneof![0..8_u8, any::<u8>()], 0..40)) {
            let _ = URL_SAFE_NO_PAD.encode([&[VERSION; 17][..], &tail].concat()).parse::<Cursor>();
        }
    }

    #[test]
    fn the_compact_form_is_stable_and_short() {
        let text = "AQAAAAAAAAAAAAAAAAAAAAcEAgAAIA8GBw";
        assert_eq!(cursor([(0, (16, Some(3))), (1, (8, None))]).to_string(), text);
        assert!(cursor((0..10_000).map(|partition| (partition, (0, None)))).to_string().len() < 50);
        let busy =
            (0..1000).map(|partition| (partition, (5_000_000_000 + i64::from(partition % 2) * 999_999, Some(4))));
        assert!(cursor(busy).to_string().len() < 4100);
    }

    #[test]
    fn the_plain_form_names_the_last_received_offsets() {
        let read: Cursor = "0:15, 7:-1".parse().unwrap();
        assert_eq!([0, 1, 7].map(|at| read.position(at)), [Some(Position::at(16)), None, Some(Position::at(0))]);
        assert_eq!((read.topic_id(), read.to_plain().as_str()), (None, "0:15,7:-1"));
        for text in ["", "0", "0:", ":1", "0:1,", "0:1,0:2", "-1:0", "0:-2", "x:1", "0:9223372036854775807", "0:1;1:2"]
        {
            assert_eq!(text.parse::<Cursor>(), Err(InvalidCursor), "{text}");
        }
    }
}
