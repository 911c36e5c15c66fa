//! A sorted map whose rows are compressed in blocks.
//!
//! Neighbouring rows of the registry differ in little but an id and a hash, so they shrink to a third. A block also spares
//! each row its own allocations, which would double its size.

use std::{
    cell::RefCell,
    collections::{BTreeMap, VecDeque},
    iter,
    ops::Bound::{Excluded, Included, Unbounded},
    sync::Arc,
};

use bytes::Bytes;
use tidemark_client::{RowChanges, RowMap};

/// A larger block is split. Larger ones would compress a little better, but each lookup decompresses one.
const BLOCK_BYTES: usize = 8 << 10;
/// A thread keeps so many blocks decompressed. Most work looks up neighbouring rows of a few kinds.
const RECENT_BLOCKS: usize = 6;
/// A row begins with the lengths of its key and its value.
const HEAD_BYTES: usize = 8;

type Block = Arc<[u8]>;

thread_local! {
    static RECENT: RefCell<VecDeque<(Block, Bytes)>> = const { RefCell::new(VecDeque::new()) };
}

/// The blocks by their first keys. None is empty.
#[derive(Debug, Default)]
pub(crate) struct PackedRows(BTreeMap<String, Block>);

#[expect(clippy::expect_used, reason = "the block never leaves the memory")]
fn unpack(block: &Block) -> Bytes {
    RECENT.with_borrow_mut(|recent| {
        let known = recent.iter().position(|(packed, _)| Arc::ptr_eq(packed, block));
        let (packed, plain) = known.and_then(|place| recent.remove(place)).unwrap_or_else(|| {
            let plain =
                lz4_flex::block::decompress_size_prepended(block).expect("this module has compressed the block");
            (block.clone(), plain.into())
        });
        recent.truncate(RECENT_BLOCKS - 1);
        recent.push_front((packed, plain.clone()));
        plain
    })
}

/// Splits a decompressed block into its first row and the rest.
fn first_row(plain: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let (key_len, rest) = plain.split_first_chunk()?;
    let (value_len, rest) = rest.split_first_chunk()?;
    let (key, rest) = rest.split_at(u32::from_le_bytes(*key_len) as usize);
    let (value, rest) = rest.split_at(u32::from_le_bytes(*value_len) as usize);
    Some((key, value, rest))
}

fn rows_in(mut plain: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    iter::from_fn(move || {
        let (key, value, rest) = first_row(plain)?;
        plain = rest;
        Some((key, value))
    })
}

/// The values are copies, because a slice would keep its whole block in memory.
fn owned_rows(mut plain: Bytes) -> impl Iterator<Item = (String, Bytes)> {
    iter::from_fn(move || {
        let (key, value, rest) = first_row(&plain)?;
        let row = (String::from_utf8_lossy(key).into_owned(), Bytes::copy_from_slice(value));
        plain = plain.slice(plain.len() - rest.len()..);
        Some(row)
    })
}

impl PackedRows {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, key: &str) -> Option<Bytes> {
        let plain = unpack(self.block_of(key)?.1);
        rows_in(&plain).find(|(own, _)| *own == key.as_bytes()).map(|(_, value)| Bytes::copy_from_slice(value))
    }

    pub fn contains_key(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    pub fn keys(&self) -> impl Iterator<Item = String> {
        self.under("").map(|(key, _)| key)
    }

    /// Returns the rows whose keys have a prefix, with the rest of each key.
    pub fn under<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (String, Bytes)> {
        let first = self.block_of(prefix).map_or("", |(first, _)| first);
        let rows =
            self.0.range::<str, _>((Included(first), Unbounded)).flat_map(|(_, block)| owned_rows(unpack(block)));
        rows.skip_while(move |(key, _)| key.as_str() < prefix)
            .map_while(move |(key, value)| Some((key.strip_prefix(prefix)?.to_owned(), value)))
    }

    /// Returns the block into which a key belongs.
    fn block_of(&self, key: &str) -> Option<(&String, &Block)> {
        self.0.range::<str, _>((Unbounded, Included(key))).next_back().or_else(|| self.0.first_key_value())
    }

    /// Stores sorted rows in blocks of about the same size.
    fn pack(&mut self, rows: &[(&[u8], &[u8])]) {
        let bytes: usize = rows.iter().map(|(key, value)| HEAD_BYTES + key.len() + value.len()).sum();
        let bytes_each = bytes.div_ceil(bytes.div_ceil(BLOCK_BYTES).max(1));
        let (mut rows, mut plain) = (rows.iter().peekable(), Vec::with_capacity(2 * bytes_each));
        while let Some((first, _)) = rows.peek() {
            let first = String::from_utf8_lossy(first).into_owned();
            plain.clear();
            while let Some((key, value)) = rows.next_if(|_| plain.len() < bytes_each) {
                let [key_len, value_len] = [key, value].map(|part| (part.len() as u32).to_le_bytes());
                [&key_len[..], &value_len, key, value].iter().for_each(|part| plain.extend_from_slice(part));
            }
            self.0.insert(first, lz4_flex::block::compress_prepend_size(&plain).into());
        }
    }
}

impl RowMap for PackedRows {
    fn value(&self, key: &str) -> Option<Bytes> {
        self.get(key)
    }

    fn keys_beyond(&self, other: &Self) -> Vec<String> {
        self.keys().filter(|key| !other.contains_key(key)).collect()
    }

    /// Each block is compressed once for all its changes. Only the last change of a key is reported.
    fn apply(&mut self, changes: RowChanges, report: impl Fn(&str, Option<&Bytes>, Option<&Bytes>)) {
        let mut changes = BTreeMap::from_iter(changes).into_iter().peekable();
        while let Some((key, _)) = changes.peek() {
            let first = self.block_of(key).map(|(first, _)| first.clone()).unwrap_or_default();
            let plain = self.0.remove(&first).map(|block| unpack(&block)).unwrap_or_default();
            let next = self.0.range::<str, _>((Excluded(first.as_str()), Unbounded)).next().map(|(next, _)| next);
            let own = Vec::from_iter(iter::from_fn(|| changes.next_if(|(key, _)| next.is_none_or(|next| key < next))));
            let (mut old, mut new) = (rows_in(&plain).peekable(), Vec::new());
            for (key, value) in &own {
                new.extend(iter::from_fn(|| old.next_if(|(known, _)| *known < key.as_bytes())));
                let before = old.next_if(|(known, _)| *known == key.as_bytes());
                report(key, before.map(|(_, value)| plain.slice_ref(value)).as_ref(), value.as_ref());
                new.extend(value.as_deref().map(|value| (key.as_bytes(), value)));
            }
            new.extend(old);
            self.pack(&new);
        }
    }

    fn into_rows(self) -> impl Iterator<Item = (String, Bytes)> {
        self.0.into_values().flat_map(|block| owned_rows(unpack(&block)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, option, prelude::*};
    use tidemark_client::Rows;

    use super::*;

    fn change() -> impl Strategy<Value = (String, Option<Bytes>)> {
        let value = prop_oneof![8 => 0..600_usize, 1 => 5000..20_000_usize].prop_map(|len| vec![len as u8; len].into());
        ("[aé/]{0,5}", option::weighted(0.7, value))
    }

    proptest! {
        #[test]
        fn the_rows_are_those_of_a_plain_map(rounds in vec(vec(change(), 0..60), 1..6), prefix in "[aé/]{0,2}") {
            let (mut packed, mut plain) = (PackedRows::default(), Rows::new());
            for changes in rounds {
                let reported = RefCell::new(plain.clone());
                packed.apply(changes.clone(), |key, old, new| {
                    assert_eq!(old, plain.get(key));
                    reported.borrow_mut().apply(vec![(key.to_owned(), new.cloned())], |_, _, _| {});
                });
                plain.apply(changes.clone(), |_, _, _| {});
                prop_assert_eq!(&reported.into_inner(), &plain);
                prop_assert!(changes.iter().all(|(key, _)| packed.get(key).as_ref() == plain.get(key)));
                let expected = plain.iter().filter_map(|(key, row)| Some((key.strip_prefix(&prefix)?.to_owned(), row.clone())));
                prop_assert!(packed.under(&prefix).eq(expected));
                prop_assert_eq!(packed.is_empty(), plain.is_empty());
            }
            prop_assert!(packed.into_rows().eq(plain));
        }
    }
}
